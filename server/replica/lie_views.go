//go:build liar

package replica

import (
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// bait is the state of a liar that proposes to a single replica. That replica then waits for batches that are never
// ordered, suspects every primary, and has no room left for new batches.
type bait struct {
	led   uint64 // led is the last view in which the liar sent such proposals, plus one.
	asked uint64 // asked is the highest view that the liar has asked for.
}

// orders reports whether a message is part of ordering batches. A replica that ignores these messages sends view
// changes with empty sets.
func orders(m message.Message) bool {
	switch m.(type) {
	case *message.PrePrepare, *message.Prepare, *message.Commit, *message.Checkpoint, *message.Relay:
		return true
	}
	return false
}

// proposeToOne proposes to one replica while the liar is the primary, and joins every view change.
func (l *liar) proposeToOne(in *consensus.Input) {
	if in.Kind == consensus.InTick {
		l.fill()
	}
	if m, ok := in.Msg.(*message.ViewChange); ok && in.Kind == consensus.InMessage {
		l.join(m.NewView)
	}
}

// fill sends the next replica, and no other, a proposal for every sequence number in the window. It does so once in
// each view in which this replica is the primary. The lie "far" proposes just one batch, at the last number.
func (l *liar) fill() {
	info := l.replica.core.Info()
	to := (l.self + 1) % l.n
	there := &info.Peers[to]
	leads := info.Status == message.Normal && protocol.Primary(info.View, l.n) == l.self
	if !leads || l.bait.led > info.View || there.View != info.View || there.Status != message.Normal {
		return
	}

	last := there.H + uint64(l.replica.cfg.Window())
	first := max(info.LastCommitted, there.LastCommitted) + 1
	if testLie() == "far" {
		if l.bait.led > 0 {
			return
		}
		first = last
	}
	l.bait.led = info.View + 1

	// Use almost the oldest acceptable time, so that replicas refuse the batch if another primary proposes it again.
	at := time.Now().Add(-l.replica.cfg.MaxDrift * 9 / 10).UnixMicro()
	for n := first; n <= last; n++ {
		b := message.NewBatch(l.cluster, message.Header{N: n, WallUS: at}, []request.GroupView{l.invent(n)})
		l.replica.transport.Load().Send(message.ReplicaID(to), &message.PrePrepare{View: info.View, Batch: b})
	}
	l.replica.log.Warn("proposed to one replica alone", "view", info.View, "to", to, "first", first, "last", last)
}

// join sends a view change as soon as one other replica does. In a cluster of four that makes f+1, so all the others
// follow. The message bypasses the core, which would send one only for a valid reason.
func (l *liar) join(view uint64) {
	if view <= l.bait.asked {
		return
	}
	l.bait.asked = view

	m := &message.ViewChange{Replica: message.ReplicaID(l.self), Epoch: l.replica.epochNumber(),
		Incarnation: l.replica.incarnation(), NewView: view}
	m.Signature = l.replica.signer().Sign(l.cluster, crypto.TagViewChange, m.AppendSigned(nil))
	l.replica.transport.Load().Broadcast(m)
}
