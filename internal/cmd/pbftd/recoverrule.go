package pbftd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/replica/offline"
	"github.com/pbft-go/pbft/internal/replica/setup"
)

// This file holds the rule of a seal (docs/internals/recovery.md): a state must contain every batch that a member
// claims, unless the testimonies show that the batch was never committed. recoverloss.go applies the rule to the state
// that a quorum has voted for, and recoveradvice.go to the states that it could vote for.

// A survey is what the votes say about the end of the old epoch.
type survey struct {
	voters    []int // voters lists the old epoch's voters, as far as this host knows them.
	claims    []*claim
	latest    []*ballot                  // latest holds each member's last ballot, in the order of their indexes.
	witnesses map[int]*offline.Testimony // witnesses holds the testimonies of the members with intact logs.
}

// A claim is a member's statement that some batches may have been answered.
type claim struct {
	*ballot
	open     *offline.Tail // open is the member's log without the batches that the witnesses refute.
	borrowed bool          // borrowed is set if that log is a copy of another member's.
}

// survey evaluates the ballots that concern the same outage as about.
func (r *recovery) survey(all []*ballot, about *ballot) *survey {
	s := &survey{voters: setup.Members(r.own, nil), witnesses: map[int]*offline.Testimony{}}
	if w := r.ownTestimony(about.plan); w != nil {
		s.voters = w.Voters
	}

	all = slices.DeleteFunc(slices.Clone(all), func(b *ballot) bool { return !r.concerns(b, about) })
	latest := map[int]*ballot{}
	for _, b := range all {
		// This host's file may list a key that has been retired since. Its holder must not speak for the successor.
		i := b.replica
		leaves := i >= len(about.next.Nodes) || about.next.Nodes[i].Removed
		if b.plan.restores() || (!leaves && !b.isFromMemberOf(about.next)) {
			continue
		}

		// A replica may have run again between two votes, so testimonies that differ cancel each other.
		if w := b.witness(); w != nil && (latest[i] == nil || w.Equal(s.witnesses[i])) {
			s.witnesses[i] = w
		} else {
			delete(s.witnesses, i)
		}
		latest[i] = b
	}

	s.latest = slices.SortedFunc(maps.Values(latest), func(a, b *ballot) int { return cmp.Compare(a.replica, b.replica) })
	for _, b := range all {
		c := s.weigh(b)
		c.borrowed = b.reach.origin == copiedData
		s.claims = append(s.claims, c)
		if c.borrowed && b.testimony != nil {
			s.claims = append(s.claims, s.weigh(b.forOwnLog()))
		}
	}
	return s
}

// concerns reports whether b comes from a member, and is about the same cluster and the same outage as won.
func (r *recovery) concerns(b, won *ballot) bool {
	current := b.plan.Epoch > r.own.Epoch || b.plan.Epoch >= won.plan.Epoch
	return b.plan.Of == won.plan.Of && current && (b.isFromMemberOf(r.own) || b.isFromMemberOf(won.next))
}

// ownTestimony returns this host's testimony about the cluster that a plan continues, or nil if it has none.
func (r *recovery) ownTestimony(p plan) *offline.Testimony {
	if r.heldLog == nil || r.heldLog.Lost || r.held.Cluster != p.Of || r.held.Replica != r.Index {
		return nil
	}
	return r.heldLog
}

// weigh returns the claim that a ballot makes.
func (s *survey) weigh(b *ballot) *claim {
	// The claimant knows best who the voters were. By lying about that, it affects only its own claim.
	voters := s.voters
	if w := b.testimony; w != nil && w.Log.Epoch == b.log().Epoch {
		voters = w.Voters
	}

	open := *b.log()
	open.Batches = slices.DeleteFunc(slices.Clone(open.Batches), func(batch offline.TailBatch) bool {
		return batch.N > open.Committed && offline.Refutes(s.witnesses, voters, batch)
	})
	return &claim{ballot: b, open: &open}
}

// f returns the number of voters that may be lying.
func (s *survey) f() int { return protocol.MaxFaulty(len(s.voters)) }

// intact returns the number of members that still have their own data.
func (s *survey) intact() (count int) {
	for _, b := range s.latest {
		if b.reach.origin == ownData || b.testimony != nil {
			count++
		}
	}
	return count
}

// isIntact reports whether a quorum still has its own data.
func (s *survey) isIntact() bool { return s.intact() >= protocol.Quorum(len(s.voters)) }

// missing returns the voters from which there is no ballot.
func (s *survey) missing() []int {
	return slices.DeleteFunc(slices.Clone(s.voters), func(i int) bool {
		return slices.ContainsFunc(s.latest, func(b *ballot) bool { return b.replica == i })
	})
}

// isCredible reports whether operators may be advised to adopt a target. If all its holders could be liars, the other
// members with intact data must be fewer than a quorum. Any quorum has a correct holder of each answered batch.
func (s *survey) isCredible(t *target) bool {
	owners := len(ownersOf(t.holders))
	return owners > s.f() || (owners > 0 && s.intact()-owners < protocol.Quorum(len(s.voters)))
}

// objection says why a state does not satisfy a claim, or returns "" if it does. accounts holds the state's log as each
// of its voters describes it. f of them may be false, so f+1 must satisfy the claim, or all if there are fewer.
func (s *survey) objection(c *claim, accounts []*offline.Tail) (why string) {
	satisfied := 0
	for _, kept := range accounts {
		lack := c.lackIn(kept)
		if lack == "" {
			satisfied++
		}
		if satisfied > s.f() {
			return ""
		}
		why = cmp.Or(why, lack)
	}
	return why
}

// lackIn says what a state with the log kept lacks of the claim, or returns "" if it lacks nothing.
func (c *claim) lackIn(kept *offline.Tail) string {
	if why := c.divergenceFrom(kept); why != "" {
		return why
	}
	if c.committed() > kept.Last() {
		return fmt.Sprintf("the cluster had committed batch %d", c.committed())
	}

	const accepted = "it had accepted a batch %d, which this state may lack"
	if lacking := kept.Lacks(c.open); len(lacking) > 0 {
		return fmt.Sprintf(accepted, lacking[0].N)
	}

	// The reach goes beyond the tail in a vote of release 0.5, and in that of a borrower with release 0.6.
	if c.reach.accepted > max(c.log().Last(), kept.Last()) {
		return fmt.Sprintf(accepted, c.reach.accepted)
	}
	if c.reach.origin == ownData && c.testimony != nil && c.testimony.Halted && !kept.Confirms(c.open) {
		return "it has halted, so the cluster may have two histories"
	}
	return ""
}

// divergenceFrom says where the claimant's history differs from the log kept, or returns "" if no digest shows that.
func (c *claim) divergenceFrom(kept *offline.Tail) string {
	if n, found := kept.Diverges(c.open); found {
		return fmt.Sprintf("it had committed another batch %d, so the cluster has two histories", n)
	}
	return ""
}

// ownersOf returns the replicas that have cast the ballots from their own data.
func ownersOf(ballots []*ballot) (replicas []int) {
	for _, b := range ballots {
		if b.reach.origin == ownData {
			replicas = append(replicas, b.replica)
		}
	}
	return replicas
}
