package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// enterEpoch forgets what a replica promised in the previous epoch, since those promises no longer bind it.
func (s *replicaState) enterEpoch(m *message.EpochStart) {
	s.epoch = m.Number()
	s.boundary = m.State.N
	s.sentViewChange = 0
	s.currentView = 0
	s.status.View = 0
	s.status.VCView = 0
	s.certified = max(s.certified, m.State.N)
	s.proposed = map[[2]uint64]crypto.Digest{}
	s.newViews = map[uint64]*message.NewView{}
}

// beganEpoch checks an epoch that a replica enters (I21): it must be later than the replica's previous epoch,
// and begin with the same state everywhere. A replica that lost its votes counts as correct again if it
// rejoins with this epoch.
func (k *checker) beganEpoch(h *host, m *message.EpochStart) {
	k.w.cover.add("epochs entered")
	if h.liar != nil {
		return
	}
	s := &k.replicas[h.id]
	if m.Number() <= s.epoch {
		k.fail("I21", "replica %d entered epoch %d after epoch %d", h.id, m.Number(), s.epoch)
	}
	s.enterEpoch(m)
	if known := k.w.epochs.starts[m.Number()-1]; known.State != m.State {
		k.fail("I21", "epoch %d begins with two different states", m.Number())
	}
	if d := m.Certificate.Votes[0].Digest; firstAt(k.certifiedStates, m.State.N, d) != d {
		k.fail("I11", "epoch %d begins with state %s at batch %d, but a different state is certified",
			m.Number(), d, m.State.N)
	}
	k.rejoined(h, m)
}

// rejoined counts a replica as correct again if it rejoined with the epoch that m begins. Whatever it forgot
// concerned only sequence numbers up to the boundary.
func (k *checker) rejoined(h *host, m *message.EpochStart) {
	s := &k.replicas[h.id]
	nonce := m.Epoch.Incarnation(h.id).Nonce
	if nonce == s.nonce || h.liar != nil || h.core.Info().Status == message.Learner {
		return
	}

	s.nonce = nonce
	k.w.cover.add("replicas rejoined")
	k.faulty &^= 1 << h.id
	h.lostAll = false
	h.lostPart = false
	s.voteSeenBy = 0
	s.barred = false
	s.barredAtStart = false
	s.mustNotVote = false

	for n, votes := range k.votes { //maporder: each entry is updated independently
		if n > s.boundary {
			continue
		}
		for i := range votes {
			votes[i].prepared &^= 1 << h.id
			votes[i].commits &^= 1 << h.id
			votes[i].durable &^= 1 << h.id
			votes[i].accepted &^= 1 << h.id
		}
	}
}

// joined checks that a replica considers itself new only in its first incarnation, and only if it has not
// signed the proof of its epoch (I20). The votes that its peers have seen are checked by checkVote.
func (k *checker) joined(h *host) {
	s := &k.replicas[h.id]
	m := s.durableState.epoch
	if m == nil {
		return
	}
	k.w.cover.add("replicas joined after the first epoch")
	signed := slices.ContainsFunc(m.Certificate.Votes, func(v message.Checkpoint) bool { return int(v.Replica) == h.id })
	if x := m.Epoch.Incarnation(h.id); signed || x.Nonce != 0 || s.lostVotes {
		k.fail("I20",
			"replica %d considers itself new in epoch %d (signed the proof: %t, recorded a loss: %t, nonce: %d)",
			h.id, m.Number(), signed, s.lostVotes, x.Nonce)
	}
	s.barred = s.barred && s.mustNotVote
	s.barredAtStart = s.barredAtStart && s.mustNotVote
}

// isOver reports whether a message belongs to an epoch whose end the replica has recorded.
func (s *replicaState) isOver(m message.Message) bool {
	now := numberOf(s.durableState.epoch)
	switch m := m.(type) {
	case *message.PrePrepare:
		return m.Batch.Header.Epoch < now
	case *message.ViewChange:
		return m.Epoch < now
	case *message.NewView:
		return m.Epoch < now
	}
	return false
}

// ordered checks that the end of an epoch never changes, and that nobody voted above it (I21).
func (k *checker) ordered(h *host, next *message.Epoch) {
	if i := int(next.Number) - 1; i < len(k.boundaries) {
		if k.boundaries[i] != next.Boundary {
			k.fail("I21", "replica %d ended epoch %d at batch %d, but other replicas ended it at batch %d",
				h.id, i, next.Boundary, k.boundaries[i])
		}
		return
	}
	k.boundaries = append(k.boundaries, next.Boundary)
	// Any vote above the boundary is a violation, and the first failure is enough.
	for n, votes := range k.votes { //maporder: any failing entry will do
		if n > next.Boundary && len(votes) > 0 {
			k.fail("I21", "there are votes for batch %d, although epoch %d ends at batch %d", n, next.Number-1, next.Boundary)
			return
		}
	}
}

// checkEpoch checks that a replica votes only for numbers of its epoch (I21).
func (k *checker) checkEpoch(h *host, n uint64, m message.Message) {
	s := &k.replicas[h.id]
	if n <= s.boundary || (s.epoch < uint64(len(k.boundaries)) && n > k.boundaries[s.epoch]) {
		k.fail("I21", "replica %d is in epoch %d, which began after batch %d, but sent: %s",
			h.id, s.epoch, s.boundary, describe(m))
	}
}
