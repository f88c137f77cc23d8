//go:build liar

package replica

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// The lie "reads" takes two replicas out of every read's quorum. The liar answers no reads itself, and raises the read
// floor of one backup to a batch that will not be executed for a long time.
const lieReads = "reads"

// A lyingEnv keeps the core from replacing the floor that blockReads has published.
type lyingEnv struct{ driver.Env }

func (e lyingEnv) ReadFrom(floor consensus.ReadFloor) {
	if testLie() != lieReads {
		e.Env.ReadFrom(floor)
	}
}

// blockReads proposes an empty batch to the next replica alone, at the end of its window, whenever that has moved.
func (l *liar) blockReads() {
	r := l.replica
	r.readFrom.Store(new(consensus.ReadFloor)) // This floor refuses every read.

	info := r.core.Info()
	to := (l.self + 1) % l.n
	last := info.Peers[to].H + uint64(r.cfg.Window())
	if !r.leads() || last <= l.raised {
		return
	}
	l.raised = last

	batch := message.NewBatch(l.cluster, message.Header{N: last, WallUS: time.Now().UnixMicro()}, nil)
	r.transport.Load().Send(message.ReplicaID(to), &message.PrePrepare{View: info.View, Batch: batch})
	r.log.Warn("blocking reads, as this replica was told to", "backup", to, "floor", last)
}
