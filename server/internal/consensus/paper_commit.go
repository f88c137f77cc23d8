package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file decides when a batch is committed (protocol.md section 4.4). A replica need not be voting to learn that a
// batch is committed, so Commit and Committed messages count in any view, during a view change, and at a learner.

// onCommit stores a Commit for any view, and checks whether it completes a quorum.
func (r *Replica) onCommit(from message.ReplicaID, m *message.Commit) {
	v := vote{gen: m.View + 1, digest: m.Digest}
	if s := r.addVote(from, m.N, v, func(s *slot) []vote { return s.commits }); s != nil {
		r.tryCommitted(s, v)
	}
}

// tryCommitted applies rule (a): a quorum sent Commit for one digest in one view. This replica need not be prepared
// itself.
func (r *Replica) tryCommitted(s *slot, v vote) {
	if countEqual(s.commits, v) >= r.q {
		r.markCommitted(s, v.digest, v.gen-1)
	}
}

// commitsEarly reports whether this replica applies rule (d).
func (r *Replica) commitsEarly() bool { return r.c.allowsEarlyCommit() && !r.c.ClassicCommit }

// isUnanimous reports whether every voter has sent the Prepare v.
func (r *Replica) isUnanimous(s *slot, v vote) bool {
	return countEqual(s.prepares, v) >= len(r.members)
}

// tryEarlyCommit applies rule (d): all voters sent Prepare for one digest in one view. Every correct replica then has
// the digest in Q, so every later view selects it (protocol.md section 15). A possible survivor ignores this proof,
// just as it ignores Commits. [differs]
func (r *Replica) tryEarlyCommit(s *slot, v vote) {
	if r.commitsEarly() && r.isUnanimous(s, v) && !r.mayBeSurvivor() {
		r.markCommitted(s, v.digest, v.gen-1)
	}
}

// onCommitted applies rule (b): f+1 replicas report that a digest is committed. One of them is correct, and the
// first correct replica to report it must have applied rule (a) or (d).
func (r *Replica) onCommitted(from message.ReplicaID, m *message.Committed) {
	if len(m.Entries) > message.MaxCommitted {
		r.reject(from, TooLarge, 0)
		return
	}

	for _, entry := range m.Entries {
		if !r.inLog(entry.N) || entry.Digest.IsZero() {
			continue // The batch was already executed here, or is too far ahead to keep.
		}

		s := r.slot(entry.N)
		s.reportedCommitted[from] = entry.Digest
		if countEqual(s.reportedCommitted, entry.Digest) >= r.f+1 {
			// A report does not say in which view the batch was committed, so the current one stands in for it.
			r.markCommitted(s, entry.Digest, r.view)
		}
	}
}

// markCommitted marks the batch at s as committed and hands every batch that is ready to execution.
func (r *Replica) markCommitted(s *slot, d crypto.Digest, view uint64) {
	// Further proofs for the same digest are normal. A proof for another one means that agreement has failed, and
	// carrying on would only widen the fork.
	if s.committed {
		if s.committedDigest != d {
			r.halt(fmt.Sprintf("agreement violated at batch %d: %s was committed in view %d, and %s in view %d; more than %d "+
				"replicas are faulty",
				s.n, s.committedDigest.Hex(), s.committedView, d.Hex(), view, r.f))
		}
		return
	}

	s.committed = true
	s.committedDigest = d
	s.committedView = view
	s.dropOthers()
	r.highest = max(r.highest, s.n)
	r.awaited = max(r.awaited, s.n)

	// Nothing waits for this record. The votes that committed the batch are durable, so every later view keeps it even
	// if all replicas forget that it was committed (storage.md section 5.3).
	r.record(Record{Kind: RecCommitted, N: s.n, View: view, Digest: d})

	// The proof names only a digest, and this replica may never have received the proposal.
	r.requireBody(s, d)
	r.advanceCommitted()
	r.tryExecute()
}

// advanceCommitted moves lastCommitted up to the first gap.
func (r *Replica) advanceCommitted() {
	for s := r.peek(r.lastCommitted + 1); s != nil && s.committed; s = r.peek(r.lastCommitted + 1) {
		r.lastCommitted++
	}
}

func (r *Replica) nullDigest(n uint64) crypto.Digest {
	return r.c.Cluster.NullDigest(r.epochOf(n), n)
}
