package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A condition returns the problem that it has found, or none. The text about a replica continues a sentence that begins
// with the replica's name and address. Each kind of problem is also listed in docs/reference/scripting.md.
var (
	clusterConditions = []func(*Cluster) Problem{
		noQuorum, unconfirmed, noPrimary, noExecution, lowDisks, longWaits,
		stateLimit, clientLimit, idLimit, idempotencyLimit, mixedVersions, scarceHistory, lostHistory, timeAhead,
		quotaNearlyFull, mixedHistoryKeep, unsharedHistory, mixedAddresses, staleAddresses,
		timersFailing, timersDue, timersSuspended, quorumOfOne,
	}
	replicaConditions = []func(*Cluster, *Replica) Problem{
		unfit, diverged, equivocated, dissented, accuses, clockBehind, clockAhead, staleFile, tooOld,
	}

	none Problem
)

func problem(kind, format string, args ...any) Problem {
	return Problem{Kind: kind, Text: fmt.Sprintf(format, args...)}
}

// warning is for a condition that waiting would not end, and that does not make it unsafe to restart a replica.
func warning(kind, format string, args ...any) Problem {
	return Problem{Kind: kind, Text: fmt.Sprintf(format, args...), Warning: true}
}

func noQuorum(c *Cluster) Problem {
	if c.Voters.Decide(c.InState(Normal, Changing, Connecting)) || c.Voters.Decide(c.InState(Refuses)) {
		return none
	}
	p := problem("no_quorum", "only %d of %d voters are known to take part, and ordering requests takes %d",
		c.Voters.Count(c.InState(Normal, Changing)), c.Voters.Len(), c.Voters.Quorum())
	if lost := c.InState(Learner); c.Voters.Vouch(lost) {
		p.Text += fmt.Sprintf("; %d voters say that they have no data to vote with, so run \"pbft found\" if the cluster "+
			"has never run, and otherwise see \"Too many lost disks\" in docs/recovery.md", c.Voters.Count(lost))
	}
	return p
}

func unconfirmed(c *Cluster) Problem {
	const text = "no quorum confirms the list of members, so it may be out of date"
	err := c.view.Unconfirmed
	active := c.InState(Normal, Changing)

	switch {
	case errors.Is(err, membership.ErrConflict):
		return problem("unconfirmed", "%v", err)
	case err == nil, !c.view.CanChange(), !c.Voters.Vouch(active):
		return none
	case c.Voters.Decide(active): // No other problem explains it.
		return Problem{Kind: "unconfirmed", Text: text, Quote: err.Error()}
	}
	return problem("unconfirmed", text)
}

func noPrimary(c *Cluster) Problem {
	if !c.Voters.Decide(c.InState(Normal, Changing)) || c.settled() {
		return none
	}
	return problem("no_primary", "the replicas do not agree on who the primary is")
}

// noExecution needs the word of f+1 voters, and is silent if as many others are ready, since those can answer clients.
// It is also silent without a quorum, which is then the cause.
func noExecution(c *Cluster) Problem {
	if noQuorum(c) != none || !c.Voters.Vouch(c.saying((*Claim).GetStalled)) || c.Voters.Vouch(c.saying(isReady)) {
		return none
	}
	return problem("no_execution",
		"the replicas vote, but execute nothing (see docs/troubleshooting.md#nothing-is-executed)")
}

// isReady reports whether a replica claims to be ready.
func isReady(x *Claim) bool {
	return x.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL && x.GetStatusReason() == ""
}

// lowDisks names the replicas that f+1 voters have heard to be low, if that many refuse writes.
func lowDisks(c *Cluster) Problem {
	refusing := c.saying((*Claim).GetWritesRefused)
	if !c.Voters.Vouch(refusing) {
		return none
	}

	low := c.Voters.Where(func(i int) bool {
		return c.Voters.Vouch(c.saying(func(x *Claim) bool { return slices.Contains(x.GetLowDisks(), uint32(i)) }))
	})
	return problem("low_disks", "new writes are refused until a quorum of replicas is running and has disk space; it is "+
		"reported to be low at %s (see docs/operations.md#a-full-disk)", quorum.Names(low))
}

// lowIn returns the voters whose disks are low according to a claim.
func lowIn(c *Cluster, x *Claim) quorum.Set {
	return c.Voters.Where(func(i int) bool { return slices.Contains(x.GetLowDisks(), uint32(i)) })
}

// settled reports whether exactly one position has the support of f+1 voters. If two have, a liar may have decided
// which of them has more support, so neither side can be blamed.
func (c *Cluster) settled() bool {
	return c.Position != nil && c.saying(func(x *Claim) bool {
		at := PositionOf(x)
		return at != *c.Position && c.Voters.Vouch(c.saying(func(y *Claim) bool { return PositionOf(y) == at }))
	}) == 0
}

// unfit returns only the first reason why a replica is not doing its work, because the later ones follow from it.
func unfit(c *Cluster, r *Replica) Problem {
	if c.Claim(r.Index) == nil {
		return unheard(c, r)
	}

	// Without its links, a replica is unready, gives up on its primary, or cannot start. That hides the cause.
	state := unready(c, r)
	links := disconnected(c, r)
	if links != none && slices.Contains([]string{"not_ready", "changing", "starting"}, state.Kind) {
		links.Quote = state.Quote
		state = links
	}
	return cmp.Or(missedRecovery(c, r), state, elsewhere(c, r), adrift(c, r), links, refilling(c, r))
}

func unheard(c *Cluster, r *Replica) Problem {
	id, _ := c.view.Known.ID()
	switch state := c.State(r); {
	case state == Refuses:
		return Problem{Kind: "refuses", Text: "refuses this client's key", Quote: r.Err.Error()}
	case state == Unreachable:
		p := Problem{Kind: "unreachable", Text: "does not answer", plural: "do not answer", Quote: r.Err.Error()}
		if linked := c.reporters(r.Index, (*pbftv1.PeerInfo).GetConnected); c.Voters.Vouch(linked) {
			const causes = "may be stuck, or cut off only from this machine"
			p.Text += ", but is connected to " + quorum.Names(linked) + ", so it " + causes
			p.plural += ", but are connected to " + quorum.Names(linked) + ", so they " + causes
		}
		return p
	case state != Stranger:
		return none
	case int(r.Claim.GetIndex()) != r.Index:
		return problem("misconfigured", "says that it is replica %d", r.Claim.GetIndex())
	}
	return problem("misconfigured", "belongs to cluster %.8x…, not %.8x…; if a backup was restored without it, %s",
		r.Claim.GetClusterId(), id[:], missedAdvice)
}

func unready(c *Cluster, r *Replica) (p Problem) {
	switch state := r.State(); {
	case state == Halted:
		p = problem("halted", "has halted, and needs its operator")
	case r.Claim.GetInstalling() != 0:
		p = problem("fetching", "is fetching the state at batch %d from the others", r.Claim.GetInstalling())
	case state == Learner, !c.Voters.Has(r.Index):
		p = problem("learner", "is a learner, and has no vote until it has caught up and joined")
	case state == Starting:
		p = problem("starting", "is still starting")
	case state == Changing:
		p = problem("changing", "has given up on its primary, and is waiting for a new view")
	case state != Normal:
		p = problem("not_ready", "reports a status that this client does not know")
	case r.Claim.GetStatusReason() != "":
		p = problem("not_ready", "says that it is not ready")
	}
	p.Quote = c.Reason(r.Index) // It is empty unless one of the cases applies.
	return p
}

func elsewhere(c *Cluster, r *Replica) Problem {
	own := PositionOf(r.Claim)
	at := c.Position
	epoch := c.view.Known.Epoch()

	switch {
	case c.view.Unconfirmed == nil && own.Epoch < epoch:
		return problem("other_epoch", "is still in epoch %d, while the cluster is in epoch %d", own.Epoch, epoch)
	case at == nil || own == *at || !c.settled():
		return none
	case own.Epoch != at.Epoch:
		return problem("other_epoch", "is in epoch %d, while the cluster is in epoch %d", own.Epoch, at.Epoch)
	default:
		return problem("other_view", "is in view %d with replica %d as the primary, "+
			"while the cluster is in view %d with replica %d", own.View, own.Primary, at.View, at.Primary)
	}
}

// maxLead is the number of batches by which a replica may claim to be ahead of f+1 voters.
const maxLead = 1024

// Progress holds the last batch that a replica has executed, and the last one that f+1 voters have executed.
type Progress struct{ Own, Agreed uint64 }

// Progress returns the progress of replica i.
func (c *Cluster) Progress(i int) Progress {
	return Progress{Own: c.Claim(i).GetLastExecuted(), Agreed: c.Executed()}
}

// Lag returns the number of batches by which the replica trails the voters.
func (p Progress) Lag() uint64 { return p.Agreed - min(p.Agreed, p.Own) }

// Adrift reports whether a gap between a replica and the voters has outlasted the pause between two answers. Under
// load, a single answer shows nothing, because the replicas do not answer at the same instant.
func Adrift(before, after Progress) bool {
	return after.Own < before.Agreed || before.Own-min(before.Own, after.Agreed) > maxLead
}

func adrift(c *Cluster, r *Replica) Problem {
	own := r.Claim.GetLastExecuted()
	agreed := c.Executed()

	switch {
	case r.Adrift && own < agreed:
		return problem("behind", "is behind: it has executed up to batch %d, and the cluster up to batch %d", own, agreed)
	case r.Adrift && own-agreed > maxLead && c.Voters.Decide(c.InState(Normal)):
		return problem("ahead", "claims to have executed batch %d, but the others confirm only batch %d", own, agreed)
	}
	return none
}

// disconnected reports a replica that is cut off, rather than each of the peers that miss it.
func disconnected(c *Cluster, r *Replica) Problem {
	down := func(p *pbftv1.PeerInfo) bool { return !p.GetConnected() }
	if who := c.reporters(r.Index, down); c.Voters.Vouch(who) {
		return problem("disconnected", "has no link to %s, according to them", quorum.Names(who))
	}
	if peers := c.unsupported(r, down) &^ c.InState(Connecting, Unreachable, Refuses, Stranger); peers != 0 {
		return problem("disconnected", "says that it is not connected to %s", quorum.Names(peers))
	}
	return none
}

func staleFile(c *Cluster, r *Replica) Problem {
	why := c.Claim(r.Index).GetStaleFile()
	if why == "" {
		return none
	}
	p := warning("stale_file", "needs \"pbft member list --write\" on its host, "+
		"because its configuration file is not safe for a start after a lost disk")
	p.Quote = why
	return p
}

func diverged(c *Cluster, r *Replica) Problem {
	own := c.Claim(r.Index)
	n := own.GetCheckpoint().GetN()
	digest := string(own.GetCheckpoint().GetDigest())
	var others quorum.Tally[string]
	for i := range c.Voters.All() {
		x := c.Claim(i)
		d := string(x.GetCheckpoint().GetDigest())
		if x.GetEpoch() == own.GetEpoch() && x.GetCheckpoint().GetN() == n && d != "" && d != digest {
			others.Add(i, d)
		}
	}
	if d, ok := others.Agreed(c.Voters); ok && digest != "" {
		return problem("diverged", "reports a state at checkpoint %d that differs from that of %s",
			n, quorum.Names(others.Saying(d)))
	}
	return none
}

func hasEquivocated(p *pbftv1.PeerInfo) bool { return p.GetEquivocations() > 0 }

// equivocated is only a warning, because each replica remembers an equivocation until it is restarted.
func equivocated(c *Cluster, r *Replica) Problem {
	if who := c.reporters(r.Index, hasEquivocated); c.Voters.Vouch(who) {
		return warning("equivocation", "has sent contradictory messages, according to %s", quorum.Names(who))
	}
	return none
}

func accuses(c *Cluster, r *Replica) Problem {
	peers := c.unsupported(r, hasDissented)
	for i := range peers.All() {
		if c.Dissent(i).Named {
			peers = peers.Without(i)
		}
	}
	if peers != 0 {
		return warning("accuses", "says that it has received false or contradictory messages from %s, "+
			"which too few others confirm to tell who is at fault; pbft evidence exports any signed proof",
			quorum.Names(peers))
	}
	return none
}

// about returns what a claim says about a peer, or nil. A replica that lags may still mean the peer's predecessor.
func (c *Cluster) about(x *Claim, peer int) *pbftv1.PeerInfo {
	for _, p := range x.GetPeers()[:min(len(x.GetPeers()), protocol.MaxReplicas)] { // Only a liar lists more.
		if int(p.GetIndex()) == peer && int(x.GetIndex()) != peer && (p.GetKey() == "" || p.GetKey() == c.keyOf(peer)) {
			return p
		}
	}
	return nil
}

// says reports whether a claim says something about a peer.
func (c *Cluster) says(x *Claim, peer int, holds func(*pbftv1.PeerInfo) bool) bool {
	p := c.about(x, peer)
	return p != nil && holds(p)
}

// reporters returns the voters that say something about a peer.
func (c *Cluster) reporters(peer int, holds func(*pbftv1.PeerInfo) bool) quorum.Set {
	return c.saying(func(x *Claim) bool { return c.says(x, peer, holds) })
}

// unsupported returns the members about which r says something that fewer than f+1 voters say.
func (c *Cluster) unsupported(r *Replica, holds func(*pbftv1.PeerInfo) bool) (peers quorum.Set) {
	for _, peer := range c.Replicas {
		if c.says(c.Claim(r.Index), peer.Index, holds) && !c.Voters.Vouch(c.reporters(peer.Index, holds)) {
			peers = peers.With(peer.Index)
		}
	}
	return peers
}
