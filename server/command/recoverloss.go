package command

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// This file puts the ballots and this host's data before the rules in package offline, and reports what would be lost.

// tally returns what the rules need to know. won is the ballot of a quorum. Either that or mine may be nil.
func (r *recovery) tally(all []*ballot, won, mine *ballot) (*offline.Count, error) {
	about := cmp.Or(won, mine)
	c := &offline.Count{
		Voters:     r.voters(),
		Quorum:     protocol.Quorum(about.next.NumReplicas()),
		Record:     &r.record.VoteRecord,
		AcceptLoss: r.acceptLoss || about.plan.restores(), // Everybody knows that a restore goes back.
	}

	for _, b := range r.latestOfMembers(all, about, mine) {
		c.Votes = append(c.Votes, b.asVote(about))
		if b == mine {
			c.Mine = c.Votes[len(c.Votes)-1]
		}
	}
	if won == nil {
		return c, nil
	}

	var states []*offline.Tail
	for _, b := range votersOf(all, won) {
		v := b.asVote(about)
		v.Newcomer = !slices.Contains(r.oldVoters(), b.replica)
		c.Won = append(c.Won, v)
		states = append(states, b.log())
	}

	// A recovery that an earlier release has begun is finished by that release's rules.
	isImport := !slices.ContainsFunc(votersOf(all, won), func(b *ballot) bool { return b.reach.origin != importedData })
	isInherited := mine != nil && mine.matches(won) && !mine.pending.KnowsRollbacks
	c.Ordinary = !won.plan.rollsBack() && !won.plan.restores() && !isImport && !isInherited

	// Tails list only some of the committed batches, but this host can look up the others.
	var err error
	if mine != nil && mine.matches(won) {
		c.Waived = mine.pending.AcceptedLoss
		var others []*offline.Tail
		for _, v := range c.Votes {
			others = append(others, v.Log)
		}
		if c.Mine.Log, err = c.Mine.Log.Extended(r.staged, others...); err != nil {
			return nil, fmt.Errorf("%w: %w", errUnusableState, err)
		}
	}

	asked := c.Waived && slices.Equal(mine.pending.HeldTail, r.encodeHeldTail())
	if !asked {
		c.Held = r.ownLog(won.plan.Of, states...)
	}
	return c, nil
}

// oldVoters returns the voters in the old epoch, as far as this host knows.
func (r *recovery) oldVoters() []int {
	if len(r.held.Voters) > 0 {
		return r.held.Voters
	}
	return setup.Members(r.own, nil)
}

func (r *recovery) voters() int { return len(r.oldVoters()) }

// ownLog returns the log that this host answers for in a cluster, or nil. It lists the batches that it takes to compare
// it with some others.
func (r *recovery) ownLog(cluster crypto.ClusterID, others ...*offline.Tail) *offline.Tail {
	var log *offline.Tail
	if r.held.Cluster == cluster {
		var err error
		log = cmp.Or(r.heldLog, &offline.Tail{Epoch: r.held.Epoch, Committed: r.held.Committed})
		if log, err = log.Extended(r.live, others...); err != nil {
			r.warnAll([]string{"cannot compare this host's own history: " + offline.DescribeDamage(err)})
		}
	}
	if r.own.ClusterID != cluster {
		return log
	}
	return r.past.Complete(log)
}

// warnOfOwnDamage says how far damage to this host's own data limits the comparison of a new state with it.
func (r *recovery) warnOfOwnDamage() {
	switch agreed, _ := storage.Agreed(r.live); {
	case agreed == nil || r.damaged == nil:
	case r.mayBeHalfCreated():
		r.warnAll([]string{"this host's own data is incomplete, so the new state was not compared with this host's log. " +
			"That is harmless if its replica was killed while creating the directory. If the files were deleted, " +
			"the state may lack requests that this host has answered"})
	case r.heldLog == nil:
		r.warnAll([]string{"this host's own data is damaged, so the new state was not compared with this host's log, " +
			"and may lack requests that this host has answered"})
	default:
		r.warnAll([]string{"this host's own data is damaged, so the state was compared only with what is readable of it"})
	}
}

// mayBeHalfCreated reports whether this host's directory has neither a log nor a saved state. A replica that is killed
// during its first start leaves it so.
func (r *recovery) mayBeHalfCreated() bool {
	if logged, err := wal.Exists(file.ReadOnly(), filepath.Join(r.live, "log")); logged || err != nil {
		return false
	}
	return r.lacksState() || (r.heldLog != nil && r.held.Saved == 0)
}

// encodeHeldTail returns the encoded tail of this host's own log, or nil if it has none.
func (r *recovery) encodeHeldTail() []byte {
	if r.heldLog == nil {
		return nil
	}
	return r.heldLog.Append(nil)
}

// latestOfMembers returns each member's last ballot about the same outage as about, in the order of their indexes.
func (r *recovery) latestOfMembers(all []*ballot, about, mine *ballot) (latest []*ballot) {
	for _, b := range all {
		current := b.plan.Epoch > r.own.Epoch || b.plan.Epoch >= about.plan.Epoch
		member := b.isFromMemberOf(r.own) || b.isFromMemberOf(about.next)
		if b != mine && (b.plan.Of != about.plan.Of || !current || !member) {
			continue
		}

		// A retired key does not speak for its successor, so each key has its own last word.
		i := slices.IndexFunc(latest, func(o *ballot) bool { return o.replica == b.replica && slices.Equal(o.key, b.key) })
		switch {
		case i < 0:
			latest = append(latest, b)
		case b == mine || (latest[i] != mine && b.plan.Epoch >= latest[i].plan.Epoch):
			latest[i] = b
		}
	}
	slices.SortStableFunc(latest, func(a, b *ballot) int { return cmp.Compare(a.replica, b.replica) })
	return latest
}

// votersOf returns one ballot for each replica that has voted like won, in the order of their indexes.
func votersOf(all []*ballot, won *ballot) []*ballot {
	voters := map[int]*ballot{}
	for _, b := range all {
		if b.matches(won) && (voters[b.replica] == nil || b.reach.origin != unknownOrigin) {
			voters[b.replica] = b
		}
	}
	return slices.SortedFunc(maps.Values(voters), func(a, b *ballot) int { return cmp.Compare(a.replica, b.replica) })
}

// asVote describes a ballot for the rules. Its epoch counts only if it is for the same cluster as about.
func (b *ballot) asVote(about *ballot) *offline.Vote {
	values, _ := config.DecodeValues([]byte(b.plan.Settings)) // readBallot has decoded them before.
	values = slices.DeleteFunc(values, func(v config.Value) bool { return v.Name == "epoch" })
	v := &offline.Vote{
		Replica:  b.replica,
		State:    fmt.Sprint(b.plan, b.state.State),
		Changes:  fmt.Sprint(b.plan.Cluster, values),
		Rollback: fmt.Sprint(b.plan.rollbackPlan),
		Own:      b.reach.origin == ownData,
		Log:      b.log(),
		Executed: b.reach.executed,
	}
	if b.plan.Cluster == about.plan.Cluster {
		v.Epoch = b.plan.Epoch
	}
	v.Reaches = max(b.reach.committed, b.reach.accepted)

	// A vote of release 0.4 shows only that its last batch lies within a checkpoint interval of the state's.
	if b.reach.origin == unknownOrigin {
		v.Executed = b.state.N - min(b.state.N, uint64(b.next.CheckpointInterval))
		v.Log = &offline.Tail{Committed: v.Executed}
		if !b.matches(about) {
			v.Reaches = max(b.state.N, 1) - 1
		}
	}
	return v
}

// describeLosses returns a message that lists what a state lacks.
func describeLosses(losses []offline.Loss) string {
	lines := []string{"requests that may have been answered would be lost:"}
	for _, loss := range losses {
		lines = append(lines, describeLoss(loss))
	}
	return strings.Join(lines, "\n  ")
}

func describeLoss(loss offline.Loss) string {
	first := loss.Batches[0].N
	last := loss.Batches[len(loss.Batches)-1].N
	switch v := loss.Of; {
	case v != nil && loss.Forked:
		return fmt.Sprintf("replica %d says that it had committed another batch %d, so the cluster has two histories",
			v.Replica, first)
	case v != nil && first <= v.Log.Committed:
		return fmt.Sprintf("replica %d says that the cluster had committed batch %d", v.Replica, v.Log.Committed)
	case v != nil:
		return fmt.Sprintf("replica %d says that it had accepted a batch %d, which this state may lack", v.Replica, first)
	}

	text := fmt.Sprintf("this host's own data goes on to batch %d or further, and the state may lack batch %d",
		last, first)
	if loss.Forked {
		text = fmt.Sprintf("this host's own batch %d is not in the state: either the state has been altered, or the "+
			"cluster has two histories", first)
	}

	// A tail lists only a sample of the committed batches.
	lines := append([]string{text}, offline.NameRequests(loss.Batches)...)
	lines = append(lines, `More may be lost than is named here; the command "dump" prints all committed requests.`)
	return strings.Join(lines, "\n    ")
}

// isUnconfirmed reports whether this host cannot tell that the quorum's state continues its own history.
func isUnconfirmed(c *offline.Count) bool {
	hasState := c.Mine != nil && c.Mine.State == c.Won[0].State
	confirms := func(v *offline.Vote) bool { return v.Log.Confirms(c.Held) }
	return c.Held != nil && !hasState && !slices.ContainsFunc(c.Won, confirms)
}

// reportTrust says on whose word the state of a quorum's seal rests.
func (r *recovery) reportTrust(c *offline.Count, voters []*ballot) {
	if voters[0].plan.restores() || voters[0].reach.origin == importedData {
		return
	}

	if isUnconfirmed(c) {
		r.warnAll([]string{fmt.Sprintf("you are trusting the quorum that its state continues this host's history, which "+
			"ends with batch %d; the votes do not list that batch", c.Held.Committed)})
	}

	if intact := len(ownersOf(c.Votes)); intact < protocol.Quorum(c.Voters) {
		r.warnAll([]string{fmt.Sprintf("only %d of these votes can be traced to a replica's own data; if the other "+
			"replicas had got further, the state lacks their last answers", intact)})
	}

	owners := ownersOf(c.Won)
	copied := slices.ContainsFunc(voters, func(b *ballot) bool { return b.reach.origin == copiedData })
	if copied && len(owners) < protocol.WeakQuorum(c.Voters) {
		who := "the supplier of the copy"
		if len(owners) > 0 {
			who = quorum.Names(quorum.SetOf(owners...))
		}
		r.warnAll([]string{fmt.Sprintf(`you are trusting %s with all that "recover seal" could not verify, because fewer `+
			"than %d replicas confirm this state from their own data", who, protocol.WeakQuorum(c.Voters))})
	}
}

// warnOfMissingRollback warns if a recovery may lose writes, but was voted for by a server that knows no rollbacks.
func (r *recovery) warnOfMissingRollback(c *offline.Count, won *ballot, losses []offline.Loss) {
	if won.plan.rollsBack() || won.reach.origin == importedData {
		return
	}

	asOrdinary := *c
	asOrdinary.Ordinary = true
	if won.plan.restores() || asOrdinary.NeedsRollback(losses) {
		r.warnAll([]string{fmt.Sprintf("these votes set no floor and bar no keys, so numbers may repeat, and revoked keys "+
			"may work again. To mend that, everybody finishes, leaves the replica stopped, and seals once more. One "+
			"organisation begins with:\n  %s recover seal --rollback now%s >NAME.vote", r.names.Self, r.here)})
	}
}

// ownersOf returns the replicas that have voted for their own data.
func ownersOf(votes []*offline.Vote) (replicas []int) {
	for _, v := range votes {
		if v.Own {
			replicas = append(replicas, v.Replica)
		}
	}
	return replicas
}
