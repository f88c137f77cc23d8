package health

import (
	"cmp"
	"fmt"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// An operator who has only a replica's key cannot ask the other replicas, but can ask that one what it knows of them.

// OwnProblems is like Problems, but goes by the word of replica r alone. If it returns only warnings, the replica is
// ready or merely low on disk space. It also has a link to every other voter, each of which has told it that it votes,
// and has executed the batch goal (see [Pace]). By their own word, stopping r would not stop the writes.
func (c *Cluster) OwnProblems(r *Replica, goal uint64) (all []Problem) {
	found := []Problem{unheard(c, r)}
	if c.Claim(r.Index) != nil {
		found[0] = cmp.Or(missedRecovery(c, r), unreadyToRestart(c, r), short(r, goal), otherVoters(c, r))
		for peer := range c.Voters.All() {
			found = append(found, missingVoter(c, r, peer, goal))
		}
		found = append(found, lacksHistory(r), lowVoters(c, r), clockBehind(c, r), clockAhead(c, r), staleFile(c, r))
		found = append(found, tooOld(c, r))
	}

	if p := staleAddresses(c); p != none {
		all = append(all, p.about(-1, ""))
	}
	if p := c.OwnWaits(r.Index); p != none {
		all = append(all, p)
	}
	for _, p := range found {
		if p != none {
			all = append(all, p.about(r.Index, c.view.Found.Owners().Replica(r.Index)+" "))
		}
	}
	return append(all, c.gapsAround(r)...)
}

// unreadyToRestart is like unready, but overlooks a low disk, for which a restart may be the remedy. The reason that
// such a replica gives is only a text, so the other signs of trouble decide.
func unreadyToRestart(c *Cluster, r *Replica) Problem {
	x := r.Claim
	works := r.State() == Normal && x.GetInstalling() == 0 && !x.GetStalled()
	if works && lowIn(c, x).Has(r.Index) {
		return none
	}
	return unready(c, r)
}

// short reports that replica r has not caught up itself.
func short(r *Replica, goal uint64) Problem {
	if own := r.Claim.GetLastExecuted(); own < goal {
		return problem("behind", "is catching up: it has executed up to batch %d, and the others at least up to batch %d",
			own, goal)
	}
	return none
}

// otherVoters reports a replica whose peers are not the voters that the client knows.
func otherVoters(c *Cluster, r *Replica) Problem {
	epoch := c.view.Known.Epoch()
	if r.Claim.GetEpoch() >= epoch && int(r.Claim.GetReplicas()) == c.Voters.Len() {
		return none
	}
	return problem("other_epoch", "is in epoch %d with %d voters, while the cluster is known to be in epoch %d with %d",
		r.Claim.GetEpoch(), r.Claim.GetReplicas(), epoch, c.Voters.Len())
}

// missingVoter reports a voter on which replica r could not count if another one stopped.
func missingVoter(c *Cluster, r *Replica, peer int, goal uint64) Problem {
	if peer == r.Index {
		return none
	}

	link := c.about(r.Claim, peer)
	name := c.view.Found.Owners().Replica(peer)
	switch status := link.GetStatus(); {
	case !link.GetConnected():
		p := problem("disconnected", "has no link to %s at %s", name,
			cmp.Or(link.GetAddress(), c.view.Known.Replicas()[peer].PeerAddr))
		p.Quote = link.GetLastError()
		return p
	case link.GetStalled():
		return problem("not_ready", "cannot count on %s, which votes but executes nothing", name)
	case status == 0:
		return problem("not_ready", "has not heard from %s yet", name)
	case status != pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL:
		word := strings.ToLower(strings.TrimPrefix(fmt.Sprint(status), "REPLICA_STATUS_"))
		return problem("not_ready", "cannot count on the vote of %s, which reports the status %s", name, word)
	case link.GetLastExecuted() < goal:
		// Its votes are not enough, because signed answers and checkpoints need a quorum that has executed the batch.
		return problem("behind", "cannot count on %s, which is catching up: it reports batch %d, and the cluster has "+
			"executed at least up to batch %d", name, link.GetLastExecuted(), goal)
	}
	return none
}

// lowVoters applies the rule for low disks to the time in which replica r would be stopped. If its own disk is low, the
// rule does not count on it anyway.
func lowVoters(c *Cluster, r *Replica) Problem {
	low := lowIn(c, r.Claim)
	const page = " (see docs/operations.md#a-full-disk)"

	switch {
	case low == 0:
		return none
	case low.Has(r.Index):
		p := warning("low_disks", "is low on disk space"+page)
		if r.Claim.GetWritesRefused() {
			p = warning("low_disks", "refuses new writes, because disk space is low at %s"+page, quorum.Names(low))
		}
		p.Quote = c.Reason(r.Index)
		return p
	case !c.Voters.Decide(^low.With(r.Index)):
		return problem("low_disks", "is needed for writes, because disk space is low at %s: while it is stopped, all "+
			"writes pause, and locks and leases may end"+page, quorum.Names(low))
	default:
		return warning("low_disks", "has heard that disk space is low at %s"+page, quorum.Names(low))
	}
}

// lacksHistory is only a warning, because one replica cannot tell whether waiting would close the gap.
func lacksHistory(r *Replica) Problem {
	missing := expected.of(r.Claim).Minus(batches.of(r.Claim))
	if len(missing) == 0 {
		return none
	}
	return warning("refilling", "lacks batches %s of its history; replace no other disk until "+
		"\"pbft status --wait\" succeeds with an administrator's key", missing)
}
