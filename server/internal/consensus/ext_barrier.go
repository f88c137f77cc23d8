package consensus

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file keeps reads going when the read floor is out of reach (extensions.md section 10). A faulty primary can
// raise a backup's floor with a proposal that never commits. The backup then has a barrier ordered: a new request of
// its own that changes nothing. No batch that was committed earlier can contain it, so the state that follows the
// barrier is recent enough for every read that had arrived before the barrier was sent. [differs]

// barrierIncarnation marks a request to rejoin as a barrier. Such a request has no effect, because incarnations are
// granted in sequence, with a pause that puts this one centuries away.
const barrierIncarnation = math.MaxUint32

// barriers is the state of this process's barriers, which are numbered from 1.
type barriers struct {
	sent   uint64 // sent is the number of the latest barrier.
	latest *group // latest is that barrier, or nil if there has been none.
	passed uint64 // passed is the last barrier that was handed to execution.
	wanted uint64 // wanted is the highest barrier that a read has asked for since the latest one was sent, or 0.
	pauses flow.Throttle
}

// nextBarrier returns the number of the first barrier that would serve a read that arrives now. It returns 0 if this
// replica should rather refuse a late read: nobody can mislead the primary in this way, and a replica that lags or is
// cut off would not get to execute its barrier.
func (r *Replica) nextBarrier() uint64 {
	able := r.takesPart() && !r.stopping && r.c.Nonce != 0
	current := r.lastExec >= r.h && r.timers.cutOff != r.tick
	if !able || !current || r.isPrimary() {
		return 0
	}
	return r.barriers.sent + 1
}

// sendBarrier sends a barrier if a read needs one. However many reads there are, only one barrier is pending at a time,
// and at most ten are sent in a second.
func (r *Replica) sendBarrier() {
	b := &r.barriers
	if b.wanted <= b.passed || r.epoch.start != nil || r.nextBarrier() == 0 {
		return
	}

	pending := b.latest != nil && b.latest.open > 0
	if pending || !b.pauses.Allow(r.tick, r.c.RetryFirst) {
		return
	}

	b.sent++
	b.wanted = 0
	view := r.signBarrier(b.sent)
	client := r.pend.client(request.PendingID(&view))
	b.latest = r.pend.addGroup(client, view, []uint64{barrierIncarnation}, -1)

	// All replicas watch the barrier from the start, so the primary must either order it or lose its view.
	b.latest.urgent = true
	b.latest.urgentAt = r.tick
	r.announce(b.latest)
}

// signBarrier returns the barrier with the given number. Its nonce depends on that of the process, so a barrier from
// before a restart cannot pass for it.
func (r *Replica) signBarrier(number uint64) request.GroupView {
	digest := r.c.Cluster.ValueDigest(crypto.AppendU64(crypto.AppendU64(nil, r.c.Nonce), number))
	nonce := binary.BigEndian.Uint64(digest[:]) | 1

	barrier := request.Rejoin{Replica: int(r.c.Self), Incarnation: barrierIncarnation, Nonce: nonce}
	g, err := barrier.Group(r.c.SignGroup)
	assertf(err == nil, "barrier: %v", err)
	return g
}

// passBarrier returns the number of the awaited barrier if a batch that is about to be executed contains it, and
// otherwise 0.
func (r *Replica) passBarrier(batch *message.Batch) uint64 {
	b := &r.barriers
	if b.passed == b.sent || batch == nil {
		return 0
	}

	// The signature is compared too, because nobody has verified it in the batch.
	isLatest := func(g request.GroupView) bool { return bytes.Equal(g.Raw, b.latest.view.Raw) }
	if !slices.ContainsFunc(batch.Groups, isLatest) {
		return 0
	}

	b.passed = b.sent
	return b.passed
}

// dropBarriers removes the pending barriers of all replicas when an epoch begins. A barrier's signer may have lost its
// key, in which case the barrier could no longer be relayed to a primary that lacks it.
func (r *Replica) dropBarriers() {
	for e := r.pend.all.Front(); e != nil; {
		g := e.Value.(*group)
		e = e.Next() // g may be removed from the list below.

		if ask, ok := g.view.Rejoin(); ok && ask.Incarnation == barrierIncarnation {
			r.removePending(g.client, barrierIncarnation)
			r.pend.removeIdle(g.client)
		}
	}
}
