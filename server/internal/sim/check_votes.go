package sim

import (
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// votesAt holds the votes of correct replicas at one sequence number, with an entry for each view and digest.
type votesAt []voteCount

type voteCount struct {
	view   uint64
	digest crypto.Digest
	// prepared, commits and durable have a bit for each replica that has sent a Prepare, sent a Commit, or
	// durably recorded the batch as prepared, respectively.
	prepared, commits, durable uint64
	accepted                   uint64 // accepted has a bit for each replica that has durably recorded its Prepare.
}

// sent checks a message before the first of its receivers gets it.
func (k *checker) sent(h *host, m message.Message) {
	if h.liar != nil || relayed(h.id, m) {
		return
	}
	switch m.(type) {
	case *message.PrePrepare, *message.Prepare, *message.Commit, *message.ViewChange, *message.NewView:
		h.votedAfterLoss = h.votedAfterLoss || !h.correct()
	}
	s := &k.replicas[h.id]
	if s.isOver(m) {
		return // This is a retransmission from the iteration in which the epoch ended.
	}
	switch m := m.(type) {
	case *message.PrePrepare:
		k.checkDurable(h, m, recordKey{kind: consensus.RecStarted}, crypto.Digest{})
		k.onProposal(h, m)
	case *message.Prepare:
		k.checkDurable(h, m, recordKey{kind: consensus.RecAccept, view: m.View, n: m.N}, m.Digest)
		k.onPrepare(h, m)
		k.checkFloor(h, m)
	case *message.Commit:
		k.checkDurable(h, m, recordKey{kind: consensus.RecPrepared, view: m.View, n: m.N}, m.Digest)
		k.onCommit(h, m)
	case *message.Checkpoint:
		k.checkDurable(h, m, recordKey{kind: consensus.RecCheckpoint, n: m.N}, m.Digest)
		k.checkRestorable(h, m.N)
		k.checkState(h, m.N, m.Digest)
	case *message.ViewChange:
		// A new view may refer to the view change before any replica receives it.
		_, _ = k.w.open(m, m.Epoch)
		// A replica that lost records may resend an old view change because a new view refers to it.
		if m.NewView > h.core.View() || !h.lostPart {
			k.checkDurable(h, m, recordKey{kind: consensus.RecViewChange, view: m.NewView}, crypto.Digest{})
		}
		k.checkViewChange(h, m)
		s.sentViewChange = max(s.sentViewChange, m.NewView)
	case *message.NewView:
		k.checkDurable(h, m, recordKey{kind: consensus.RecNewView, view: m.View}, m.DecisionDigest)
	case *message.Committed:
		// A replica that has only just been barred from voting may still be answering an earlier query.
		if !s.barred || s.barredAtStart {
			k.checkVote(h, m)
		}
		for _, e := range m.Entries {
			k.checkAgreement(h, e.N, e.Digest, "states")
		}
	case *message.Status:
		k.checkStatus(h, m)
	}
}

// crossedEpoch reports whether m is a Committed message about an earlier epoch. Its sender may be waiting for
// the first state of the current epoch. Such a sender still has the right to vote, or it would be a learner.
func (k *checker) crossedEpoch(h *host, m message.Message) bool {
	c, ok := m.(*message.Committed)
	return ok && k.w.epochOf(c.Entries[len(c.Entries)-1].N) < k.replicas[h.id].epoch
}

// relayed reports whether the sender of a message is merely forwarding another replica's vote.
func relayed(from int, m message.Message) bool {
	switch m := m.(type) {
	case *message.Checkpoint:
		return int(m.Replica) != from
	case *message.ViewChange:
		return int(m.Replica) != from
	case *message.NewView:
		return int(m.Replica) != from
	}
	return false
}

// checkVote checks that a replica that lost its data sends no vote (I20). A replica without data cannot know
// whether it has voted before, so it asks its peers, and may vote only if a quorum, including itself, has
// never seen it vote. A replica that has recorded a partial loss must not vote either.
func (k *checker) checkVote(h *host, m message.Message) {
	s := &k.replicas[h.id]
	if s.barred && !s.isJoining(m) {
		k.fail("I20", "replica %d has recorded that it must not vote, but sent: %s", h.id, describe(m))
	}
	if !slices.Contains(k.w.members(s.epoch), h.id) {
		k.fail("I20", "replica %d has no vote in epoch %d, but sent: %s", h.id, s.epoch, describe(m))
		return
	}
	if !h.lostAll {
		return
	}
	seen := k.w.countMembers(s.epoch, s.voteSeenBy) > len(k.w.members(s.epoch))-k.w.quorum(s.epoch)
	status := h.core.Info().Status
	starting := status == message.Starting
	if starting && k.crossedEpoch(h, m) {
		k.w.cover.add("queries answered in the next epoch")
		starting = false
	}
	if status == message.Learner || starting || (seen && !k.w.plan.Exceeds()) {
		k.fail("I20", "replica %d lost its data and has status %s, but sent: %s", h.id, status, describe(m))
	}
}

// isJoining reports whether m is a Committed message from a replica that has just found out that it is new.
// Unlike a vote, this message need not wait for the record of joining, which checker.joined checks once it is
// durable.
func (s *replicaState) isJoining(m message.Message) bool {
	_, states := m.(*message.Committed)
	return states && !s.lostVotes && slices.ContainsFunc(s.notDurable, func(b recordBatch) bool {
		return slices.ContainsFunc(b.records, func(r consensus.Record) bool { return r.Kind == consensus.RecJoined })
	})
}

// checkDurable checks that a replica may vote, and that the vote's record is durable before the vote is sent
// (I7). A replica that lost part of its data may repeat votes whose records it lost.
func (k *checker) checkDurable(h *host, m message.Message, key recordKey, d crypto.Digest) {
	k.checkVote(h, m)
	if got, ok := k.replicas[h.id].records[key]; !h.lostPart && (!ok || got != d) {
		k.fail("I7", "replica %d sent a message before its record was durable: %s", h.id, describe(m))
	}
}

// persisted tracks the records that a replica writes, and checks that it has the body of each accepted batch (I25).
func (k *checker) persisted(h *host, id consensus.PersistID, records []consensus.Record) {
	if h.liar != nil {
		return
	}
	s := &k.replicas[h.id]
	s.notDurable = append(s.notDurable, recordBatch{k: id, records: slices.Clone(records)})
	for i := range records {
		r := &records[i]
		if r.Batch != nil {
			s.bodies[r.Batch.Digest] = true
		}
		switch r.Kind {
		case consensus.RecAccept:
			if !s.bodies[r.Digest] && r.Digest != k.w.nullDigest(r.N) {
				k.fail("I25", "replica %d accepted %s as batch %d in view %d without having its body", h.id, r.Digest, r.N, r.View)
			}
		case consensus.RecCommitted:
			k.checkAgreement(h, r.N, r.Digest, "learns")
		case consensus.RecStable:
			k.certified(h, r.N, r.Certificate)
		case consensus.RecNewView:
			s.newViews[r.View] = r.Msg.(*message.NewView)
		}
	}
}

// durable records that all batches of records up to id are durable.
func (k *checker) durable(h *host, id consensus.PersistID) {
	s := &k.replicas[h.id]
	for len(s.notDurable) > 0 && s.notDurable[0].k <= id {
		for i := range s.notDurable[0].records {
			r := &s.notDurable[0].records[i]
			_, again := s.records[recordKey{kind: r.Kind, view: r.View}]
			if again && r.Kind == consensus.RecNewView && k.correct(h.id) {
				k.fail("I5", "replica %d recorded two new views for view %d", h.id, r.View)
			}
			k.addRecord(h, r)
		}
		s.notDurable = s.notDurable[1:]
	}
}

// onProposal checks that a primary proposes only one digest per view and sequence number (I27), and none in a view
// that it has left (I6).
func (k *checker) onProposal(h *host, m *message.PrePrepare) {
	s := &k.replicas[h.id]
	at := [2]uint64{m.View, m.Batch.Header.N}
	if d, ok := s.proposed[at]; ok && d != m.Batch.Digest {
		k.fail("I27", "replica %d proposed both %s and %s as batch %d in view %d", h.id, d, m.Batch.Digest, at[1], at[0])
	}
	s.proposed[at] = m.Batch.Digest
	if len(m.Batch.Groups) >= 16 {
		k.w.cover.add("proposals of 16 groups or more")
	}
	k.checkViewNotLeft(h, m.View, m)
}

// checkViewNotLeft checks that a replica does not vote in a view below one that it has asked for (I6).
func (k *checker) checkViewNotLeft(h *host, view uint64, m message.Message) {
	if asked := k.replicas[h.id].sentViewChange; view < asked {
		k.fail("I6", "replica %d asked for view %d, but then sent: %s", h.id, asked, describe(m))
	}
}

// onPrepare checks that a replica prepares only one digest per view and sequence number (I5), and none that
// contradicts what may have been committed in a lower view (I9).
func (k *checker) onPrepare(h *host, m *message.Prepare) {
	if !k.correct(h.id) {
		return
	}
	k.checkViewNotLeft(h, m.View, m)
	k.checkEpoch(h, m.N, m)
	e := k.votesFor(m.N, m.View, m.Digest)
	if e.prepared&(1<<h.id) != 0 {
		return // This is a retransmission.
	}
	e.prepared |= 1 << h.id
	for _, o := range k.votes[m.N] {
		switch {
		case o.digest == m.Digest:
		case o.view == m.View && o.prepared&(1<<h.id) != 0:
			k.fail("I5", "replica %d prepared both %s and %s as batch %d in view %d", h.id, o.digest, m.Digest, m.N, m.View)
		case o.view < m.View && k.mayBeCommitted(m.N, &o):
			k.fail("I9", "%s may have been committed at batch %d in view %d, but replica %d prepared %s in view %d",
				o.digest, m.N, o.view, h.id, m.Digest, m.View)
		}
	}
}

// onCommit checks that a replica commits only one digest per view and sequence number (I5), and that all correct
// replicas commit the same digest (I8).
func (k *checker) onCommit(h *host, m *message.Commit) {
	if !k.correct(h.id) {
		return
	}
	k.checkViewNotLeft(h, m.View, m)
	k.checkEpoch(h, m.N, m)
	e := k.votesFor(m.N, m.View, m.Digest)
	if e.commits&(1<<h.id) != 0 {
		return // This is a retransmission.
	}
	e.commits |= 1 << h.id
	for _, o := range k.votes[m.N] {
		switch {
		case o.view != m.View || o.digest == m.Digest || o.commits&^k.faulty == 0:
		case o.commits&(1<<h.id) != 0:
			k.fail("I5", "replica %d committed both %s and %s as batch %d in view %d", h.id, o.digest, m.Digest, m.N, m.View)
		default:
			k.fail("I8", "both %s and %s are prepared as batch %d in view %d", o.digest, m.Digest, m.N, m.View)
		}
	}
}

// votesFor returns the entry for a digest at a number in a view, and creates it if needed.
func (k *checker) votesFor(n, view uint64, d crypto.Digest) *voteCount {
	i := slices.IndexFunc(k.votes[n], func(e voteCount) bool { return e.view == view && e.digest == d })
	if i < 0 {
		i = len(k.votes[n])
		k.votes[n] = append(k.votes[n], voteCount{view: view, digest: d})
	}
	return &k.votes[n][i]
}

// mayBeCommitted reports whether so many correct replicas have sent Commits that, together with the faulty
// ones, they could form a quorum, or whether the batch may have been committed early.
func (k *checker) mayBeCommitted(n uint64, e *voteCount) bool {
	epoch := k.w.epochOf(n)
	return bits.OnesCount64(e.commits&^k.faulty) >= k.w.quorum(epoch)-k.w.tolerated(epoch) || k.isUnanimous(n, e)
}

// isUnanimous reports whether a batch may be committed early, because every correct voter has durably accepted it.
func (k *checker) isUnanimous(n uint64, e *voteCount) bool {
	epoch := k.w.epochOf(n)
	return k.w.countMembers(epoch, e.accepted|k.faulty) == len(k.w.members(epoch)) && k.w.planOf(epoch).allowsEarlyCommit()
}

// checkStatus checks that no number in a replica's status decreases (I14), and that its h is durable (I7).
func (k *checker) checkStatus(h *host, m *message.Status) {
	s := &k.replicas[h.id]
	o := &s.status
	if m.View < o.View || m.VCView < o.VCView || m.H < o.H ||
		m.LastExecuted < o.LastExecuted || m.LastCommitted < o.LastCommitted {
		k.fail("I14", "the status of replica %d went backwards: it is %s, and was %s", h.id, describe(m), describe(o))
	}
	if m.H > s.stable {
		k.fail("I7", "replica %d reported h=%d, but its durable certificate is for checkpoint %d", h.id, m.H, s.stable)
	}
	*o = *m
}

// received records whose votes a replica received.
func (k *checker) received(h *host, from int, m message.Message) {
	switch m.(type) {
	case *message.Prepare, *message.Commit, *message.Checkpoint, *message.ViewChange:
		if !relayed(from, m) {
			k.replicas[h.id].sawVotesOf |= 1 << from
		}
	}
}
