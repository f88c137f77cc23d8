package etcd

import "github.com/pbft-go/pbft/internal/etcd/op"

// This file decides which writes a full batch still executes from version 3 of the rules on. A change needs a new
// version, or old logs would replay to a different state.

// A batch that has reached its limits on work admits up to batchSimpleWrites extended simple writes, and at most
// nameSimpleWrites per name. Each is limited to simpleWriteBytes. The callers behind a proxy share a name, so a put
// that follows another caller's large deletion would otherwise have to be ordered again.
const (
	nameSimpleWrites  = 128
	batchSimpleWrites = 1024
	simpleWriteBytes  = 1 << 10
)

// simpleWrites counts the simple writes that the current batch has admitted beyond its limits on work.
type simpleWrites struct {
	total  int
	byName map[string]int
}

// admitSimpleWrite reports whether an operation that admit has refused may run anyway, and if so counts it.
func (a *App) admitSimpleWrite(data []byte) bool {
	s := &a.simple
	hasRoom := a.mayExceedBudget() && s.total < batchSimpleWrites && s.byName[a.account] < nameSimpleWrites
	if !hasRoom || len(data) > simpleWriteBytes || op.KindOf(data)&op.ExtendedBit == 0 || !op.IsSimpleWrite(data) {
		return false
	}

	if s.byName == nil {
		s.byName = make(map[string]int)
	}
	s.total++
	s.byName[a.account]++
	return true
}
