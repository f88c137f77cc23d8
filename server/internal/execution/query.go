package execution

import "github.com/pbft-go/pbft/internal/protocol/message"

// CheckpointState returns the state of the checkpoint at n, or nil if that checkpoint is not retained. The engine
// retains the last stable checkpoint, all later ones, and any that a peer is fetching.
func (e *Engine) CheckpointState(n uint64) *message.State {
	if c := e.checkpointAt(n); c != nil {
		return c.state
	}
	return nil
}

// LastExecuted returns the sequence number of the last batch executed.
func (e *Engine) LastExecuted() uint64 { return e.lastN }

// StateBytes returns the total size of the application's keys and values, which is limited by MaxStateBytes.
func (e *Engine) StateBytes() int { return e.store.Size() }

// ExecutedRequests returns the number of operations executed, not counting duplicates.
func (e *Engine) ExecutedRequests() uint64 { return e.executed }
