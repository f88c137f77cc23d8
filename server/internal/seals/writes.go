package seals

import (
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Era returns the era that a seal has given to batch n and the batches after it, up to the one that it returns, which
// is at most last. The era is 0 if no seal has come after batch n.
func (m *Memory) Era(e *execution.Engine, n, last uint64) (feed.Era, uint64) {
	if seal, sealed := m.latest(e, n); sealed {
		return seal.Era, min(last, seal.Last)
	}
	return 0, last
}
