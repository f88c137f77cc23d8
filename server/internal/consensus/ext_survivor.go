package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file protects a replica that kept its data while a quorum lost theirs and began again from nothing
// (docs/recovery.md). Their certificates are valid, so the survivor would take its own state to be wrong or outdated,
// and replace the only good copy. The order of batches tells the cases apart: a replica that lags, or whose application
// has diverged, has still executed the batches that the others committed. Whenever a peer may have a different past,
// the replica therefore asks it about the last executed batch before it learns anything more from it. [differs]

// A peer that has passed the batch but no longer has it does not answer. It is believed after this many queries, or a
// replica that was down for long could never catch up.
const (
	pastQueries     = 10
	strangerQueries = 50 // strangerQueries applies if the peer has never seen this replica vote.
)

// past is the state of the comparison with the peers. It is kept across epochs, and its sets have a bit for each peer.
type past struct {
	guarded   bool            // guarded is set by GuardPast.
	last      message.NDigest // last is the last executed batch, or zero if it is not known.
	unchecked uint64          // unchecked is the set of peers that have yet to confirm last.
	differing uint64          // differing is the set of peers that have contradicted a committed batch.
}

// doubts reports whether peer i has yet to confirm the last executed batch.
func (p *past) doubts(i int) bool { return p.unchecked>>i&1 != 0 }

// peerPast is the progress of the comparison with one peer.
type peerPast struct {
	link       uint64 // link is the value of peer.linkedAt at the peer's last Status.
	askedAt    uint64 // askedAt is the tick of the last query.
	unanswered int    // unanswered counts the queries since the peer claimed to have passed the batch.
}

// GuardPast makes the replica halt rather than follow peers whose committed batches differ from those that it has
// executed. A host whose data outlasts a halt calls it before InStart. saved holds the last batch of the state on disk,
// unless the history lacks it.
func (r *Replica) GuardPast(saved []message.NDigest) {
	r.ckpt.past.guarded = true
	for _, batch := range saved {
		r.extendPast(batch)
	}
}

// extendPast notes the last executed batch. Only peers with the same past can have led to it, so it ends all doubt.
func (r *Replica) extendPast(batch message.NDigest) {
	if r.ckpt.past.guarded {
		r.ckpt.past = past{guarded: true, last: batch}
	}
}

// doubtPeer requires peer i to confirm the last executed batch. If the peer is in doubt already, the queries so far
// still count. Otherwise a faulty replica that begins epoch after epoch could keep this one from catching up.
func (r *Replica) doubtPeer(i int) {
	if r.ckpt.past.last.N > 0 && i != int(r.c.Self) && !r.ckpt.past.doubts(i) {
		r.ckpt.past.unchecked |= 1 << i
		r.ckpt.queried[i].unanswered = 0
	}
}

// doubtPeers requires every peer to confirm the last executed batch.
func (r *Replica) doubtPeers() {
	for i := range r.peers {
		r.doubtPeer(i)
	}
}

// believePeer ends the doubt about peer i. The Status makes the peer resend what was ignored in the meantime.
func (r *Replica) believePeer(i int) {
	r.ckpt.past.unchecked &^= 1 << i
	r.ckpt.past.differing &^= 1 << i
	r.sendStatusTo(i, true)
}

// countVoters returns the number of voters in a set of peers.
func (r *Replica) countVoters(set uint64) (count int) {
	for _, i := range r.members {
		count += int(set >> i & 1)
	}
	return count
}

// mayBeSurvivor reports whether at most f other voters are known to share this replica's past. The replica then keeps
// its state as it is. It still votes, because peers that merely lag may need its votes to reach the batch.
func (r *Replica) mayBeSurvivor() bool {
	unchecked := r.ckpt.past.unchecked
	believedPeers := ^unchecked &^ (1 << r.c.Self)
	return unchecked != 0 && r.countVoters(believedPeers) <= r.f
}

// askAboutPast queries the peers that are in doubt and able to answer. The query also covers the earlier batches in the
// log, so that a different past shows even if it is shorter.
func (r *Replica) askAboutPast() {
	own := &r.ckpt.past
	for _, i := range r.members {
		p := &r.peers[i]
		queries := &r.ckpt.queried[i]

		// A query is repeated only if the peer has been heard from since. Otherwise a peer would come to be believed
		// merely by being down.
		due := queries.askedAt == 0 || (r.tick >= queries.askedAt+r.retryAfter() && p.heardAt >= queries.askedAt)
		if !own.doubts(i) || !due || !p.takesPart() {
			continue
		}

		if queries.unanswered >= strangerQueries || (queries.unanswered >= pastQueries && p.status.SeenYou) {
			r.believePeer(i)
			continue
		}

		// Silence suggests that the peer has discarded the batch only if it claims to have got that far, and has
		// contradicted nothing.
		if p.status.LastCommitted >= own.last.N && own.differing>>i&1 == 0 {
			queries.unanswered++
		}

		queries.askedAt = r.tick
		first := max(r.h, own.last.N-min(own.last.N, message.MaxCommitted)) + 1
		r.send(i, &message.FetchCommitted{From: min(first, own.last.N), To: own.last.N})
		r.sendStatusTo(i, true)
	}
}

// screen looks at a message for signs of the sender's past, and reports whether the replica may act on it.
func (r *Replica) screen(from message.ReplicaID, m message.Message) bool {
	own := &r.ckpt.past
	p := &r.peers[from]
	queries := &r.ckpt.queried[from]

	// A peer that has restarted needs a new link, so the first Status on each link is examined. A peer that does not
	// remember this replica's votes, or lacks its last batch, may have lost its data.
	if s, ok := m.(*message.Status); ok && queries.link != p.linkedAt {
		queries.link = p.linkedAt
		if !s.SeenYou || s.LastCommitted < own.last.N {
			r.doubtPeer(int(from))
		}
		if s.LastCommitted < own.last.N { // The peer may have begun again since it left those queries unanswered.
			queries.unanswered = 0
		}
	}

	if own.unchecked == 0 {
		return true
	}

	// The dangerous messages are those that could make this replica execute another history's batches on top of its
	// state, or give that state up for another history's certificate. All others pass, so that it can still vote.
	believed := func() bool { return !own.doubts(int(from)) && !r.mayBeSurvivor() }
	switch m := m.(type) {
	case *message.Commit:
		return m.N <= own.last.N || !r.mayBeSurvivor()
	case *message.Checkpoint:
		return r.sharesCheckpoint(m) || !r.mayBeSurvivor()
	case *message.Committed:
		r.comparePast(from, m.Entries[:min(len(m.Entries), message.MaxCommitted)])
		return !own.doubts(int(from))
	case *message.StableCertificate:
		r.checkOwnSignature(&m.Certificate) // This evidence holds no matter who delivers it.
		return believed() || r.isHarmless(&m.Certificate)
	case *message.ViewChange:
		return believed() || r.isHarmless(&m.Certificate)
	}
	return true
}

// sharesCheckpoint reports whether m is a vote for a state in the window that this replica has had too.
func (r *Replica) sharesCheckpoint(m *message.Checkpoint) bool {
	if !r.inWindow(m.N) || m.N%r.c.Interval != 0 {
		return false
	}

	own := r.ckpt.at(m.N).own
	return own != nil && own.Digest == m.Digest
}

// isHarmless reports whether the replica can adopt c without giving up its state.
func (r *Replica) isHarmless(c *message.Certificate) bool {
	return c.N() <= r.ckpt.stable.N() || r.sharesCheckpoint(&c.Votes[0])
}

// comparePast compares the batches that a peer in doubt has committed with this replica's own. The replica halts only
// if f+1 voters contradict it, so faulty peers alone cannot stop it.
func (r *Replica) comparePast(from message.ReplicaID, committed []message.NDigest) {
	own := &r.ckpt.past
	if !own.doubts(int(from)) {
		return
	}

	for _, batch := range committed {
		if batch == own.last {
			r.believePeer(int(from))
			return
		}

		// The last executed batch may have left the log. A match returned above, so the same number means a different
		// digest.
		s := r.peek(batch.N)
		contradictsLog := s != nil && s.committed && s.committedDigest != batch.Digest
		if batch.N == own.last.N || contradictsLog {
			own.differing |= 1 << from
			r.ckpt.queried[from].unanswered = 0
		}
	}

	if count := r.countVoters(own.differing); count > r.f {
		r.haltAsSurvivor(fmt.Sprintf("%d replicas have committed different batches", count))
	}
}

// admitEpoch reports whether the proof of a later epoch can follow this replica's past, and halts the replica if not.
// Peers can be asked only within their epoch, so a replica that has not reached the proof's state asks them there.
func (r *Replica) admitEpoch(m *message.EpochStart) bool {
	// Nothing is ordered beyond an epoch's boundary, so within one history, no later epoch can begin below a batch that
	// this replica has executed.
	own := &r.ckpt.past
	if m.State.N < own.last.N {
		r.haltAsSurvivor(fmt.Sprintf("the others began epoch %d after batch %d", m.Number(), m.State.N))
		return false
	}

	if own.guarded && r.epoch.start == nil && r.takesPart() {
		r.checkOwnSignature(&m.Certificate) // This replica may itself be one of those that began again.
	}

	if m.State.N > r.highest {
		r.doubtPeers()
	}
	return true
}

func (r *Replica) haltAsSurvivor(evidence string) {
	r.halt(fmt.Sprintf("this replica has executed the batches up to %d, but %s. The cluster has two histories, probably "+
		"because a quorum lost their data and began again from nothing. Keep this data directory, which may be the only "+
		"good copy, stop all replicas, and see \"Two histories\" in docs/recovery.md", r.ckpt.past.last.N, evidence))
}
