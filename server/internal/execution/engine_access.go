package execution

import (
	"iter"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/keytable"
)

// Keys returns the table of idempotency keys. It is valid until the engine is next used.
func (e *Engine) Keys() *keytable.Table { return e.keys }

// ServiceIDs returns the client ids among which the processes of a name spread out.
func (e *Engine) ServiceIDs(name string) clienttable.ServiceIDs {
	return e.clients.ServiceIDs(name, e.TimeUS())
}

// Items yields the requests of batch n with their results, if the history has it. Unlike a walk through Records, it
// does not hash the batch again.
func (e *Engine) Items(n uint64) iter.Seq[*archive.Item] {
	return func(yield func(*archive.Item) bool) {
		for x := range e.batchesIn(n, n, true) {
			e.record(x).Items(x.batch)(yield)
		}
	}
}
