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
// ready, and has a link to every other voter, each of which has told it that it votes and executes. By their own
// word, those voters could also carry on without it.
func (c *Cluster) OwnProblems(r *Replica) (all []Problem) {
	found := []Problem{unheard(c, r)}
	if c.Claim(r.Index) != nil {
		found[0] = cmp.Or(missedRecovery(c, r), unready(c, r), otherVoters(c, r))
		for peer := range c.Voters.All() {
			found = append(found, missingVoter(c, r, peer))
		}
		found = append(found, lacksHistory(r), lowPeers(c, r), clockBehind(c, r), clockAhead(c, r), staleFile(c, r))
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
func missingVoter(c *Cluster, r *Replica, peer int) Problem {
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
	case status == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL:
		return none
	case status == 0:
		return problem("not_ready", "has not heard from %s yet", name)
	default:
		word := strings.ToLower(strings.TrimPrefix(fmt.Sprint(status), "REPLICA_STATUS_"))
		return problem("not_ready", "cannot count on the vote of %s, which reports the status %s", name, word)
	}
}

// lowPeers is only a warning, because the remedy for a low disk may be a restart with a smaller history_keep.
func lowPeers(c *Cluster, r *Replica) Problem {
	low := lowIn(c, r.Claim)
	const page = " (see docs/disks.md#a-full-disk)"

	switch {
	case r.Claim.GetWritesRefused():
		return warning("low_disks", "refuses new writes, because disk space is low at %s"+page, quorum.Names(low))
	case low.Without(r.Index) == 0:
		return none
	case !c.Voters.Decide(^low.With(r.Index)):
		return warning("low_disks", "is needed for writes, because disk space is low at %s: while it is stopped, all "+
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
