package execution

import (
	"iter"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/replica/clienttable"
	"github.com/pbft-go/pbft/internal/replica/keytable"
)

// privatePart gives the embedded field an unexported name.
type privatePart = private.Part[privateEngine]

// privateEngine has the methods of an engine that only this module may call.
type privateEngine struct{ e *Engine }

// Keys returns the table of idempotency keys. It is valid until the engine is next used.
func (p privateEngine) Keys() *keytable.Table { return p.e.keys }

// ServiceIDs returns the client ids among which the processes of a name spread out.
func (p privateEngine) ServiceIDs(name string) clienttable.ServiceIDs {
	return p.e.clients.ServiceIDs(name, p.e.TimeUS())
}

// Items yields the requests of batch n with their results, if the history has it. Unlike a walk through Records, it
// does not hash the batch again.
func (p privateEngine) Items(n uint64) iter.Seq[*archive.Item] {
	return func(yield func(*archive.Item) bool) {
		for x := range p.e.batchesIn(n, n, true) {
			p.e.record(x).Items(x.batch)(yield)
		}
	}
}
