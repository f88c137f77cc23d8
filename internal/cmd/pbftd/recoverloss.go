package pbftd

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/replica/offline"
)

// A verdict says what finishing with the state of a quorum would cost.
type verdict struct {
	losses   []string // losses lists the evidence that answered requests would be lost.
	warnings []string // warnings lists what cannot be ruled out.
}

func (v *verdict) lose(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); !slices.Contains(v.losses, line) {
		v.losses = append(v.losses, line)
	}
}

// checkLoss reports what finishing with won would drop. Unless the operator accepts that, it is an error for a seal.
func (r *recovery) checkLoss(all []*ballot, won, mine *ballot) error {
	voters := votersOf(all, won)
	for _, i := range slices.Sorted(maps.Keys(voters)) {
		fmt.Fprintf(r.stderr, "  replica %d: %v\n", i, voters[i])
	}

	v := r.judge(all, won, mine)
	r.warnAll(v.warnings)
	if len(v.losses) == 0 {
		return nil
	}

	loss := "requests that may have been answered would be lost:\n  " + strings.Join(v.losses, "\n  ")
	if r.acceptLoss || won.plan.restores() {
		fmt.Fprintln(r.stderr, "warning:", loss)
		return nil
	}
	return fmt.Errorf("%s\nNothing was changed. %s\nTo drop those requests instead, or if you do not believe a vote, "+
		"add --accept-loss (see \"If requests would be lost\" in docs/recovery.md)", loss, r.adviseKeeping(all, won, mine))
}

// judge compares the state of won with all ballots, which include mine unless that is nil, and with this host's data.
//
// One claim to have more is enough, even against a quorum that denies it: the quorum may have begun again from nothing,
// or from old snapshots. A liar can therefore make the operators add a flag, but cannot hide another member's claim.
func (r *recovery) judge(all []*ballot, won, mine *ballot) (v verdict) {
	voters := votersOf(all, won)

	// This host's operator need not be asked about the batches up to settled.
	settled, exact := lastBatch(voters, won)
	agrees := mine != nil && mine.matches(won) && mine.reach.origin != unknownOrigin
	if agrees {
		settled = mine.reach.committed
		exact = true
	}

	for _, b := range all {
		x := b.reach
		switch {
		case !r.concerns(b, won):
		case b.committed() > settled && (!b.matches(won) || x.committed > x.executed):
			v.lose("replica %d says that the cluster had committed batch %d", b.replica, b.committed())
		case b.plan.restores() || b.matches(won) || (exact && x.origin != unknownOrigin):
		case b.state.N > won.state.N || (b.state.N == won.state.N && b.plan == won.plan):
			v.lose("replica %d has another state, and the votes do not tell which is the later one", b.replica)
		}
	}
	if r.held.Cluster == won.plan.Of && r.held.Committed > settled {
		v.lose("this host's own data goes on to batch %d", r.held.Committed)
	}
	if won.plan.restores() {
		return v
	}

	if agrees {
		r.judgeAccepted(&v, all, mine, mine.log(), settled) // The operator has seen what its own seal drops.
	} else {
		for _, b := range all { // Any of the voters may be lying about the state, so each account of it must pass.
			if b.matches(won) && b.tail != nil {
				r.judgeAccepted(&v, all, b, b.kept(), settled)
			}
		}
		if !slices.ContainsFunc(all, func(b *ballot) bool { return b.matches(won) && b.tail != nil }) {
			r.judgeAccepted(&v, all, won, &offline.Tail{Committed: settled}, settled)
		}
	}

	r.judgeOrigins(&v, voters)
	return v
}

// judgeAccepted looks for losses that the numbers of committed batches do not show. kept describes the state of won.
func (r *recovery) judgeAccepted(v *verdict, all []*ballot, won *ballot, kept *offline.Tail, settled uint64) {
	for _, b := range all {
		nothingDropped := b.matches(won) && b.reach.accepted <= b.reach.executed
		alreadyAsked := won.heldTail != nil && b.replica == won.replica && b.matches(won)
		if !r.concerns(b, won) || b.committed() > settled || nothingDropped || alreadyAsked {
			continue
		}
		if n, exceeds := b.exceeds(kept); exceeds {
			v.lose("replica %d says that it had accepted a batch %d, which this state may lack", b.replica, n)
		}
	}

	if r.held.Cluster != won.plan.Of || r.heldTail == nil || bytes.Equal(won.heldTail, r.heldTail.Append(nil)) {
		return // If the data is the same as at the vote, the seal has already asked about it.
	}
	if lines := offline.NameRequests(kept.Lacks(r.heldTail)); len(lines) > 0 {
		v.lose("this host's own data has:\n    %s", strings.Join(lines, "\n    "))
	}
}

// judgeOrigins checks how many of the voters speak from data of their own.
func (r *recovery) judgeOrigins(v *verdict, voters map[int]reach) {
	origins := map[origin]int{}
	for _, x := range voters {
		origins[x.origin]++
	}

	switch {
	case origins[importedData] == len(voters): // The cluster has not answered anything yet.
	case origins[fetchedData] == len(voters):
		v.lose("every vote for this state rests on a replica that lost its data, and no survivor confirms it")
	case origins[ownData] < protocol.Quorum(r.own.NumReplicas()):
		v.warnings = append(v.warnings, fmt.Sprintf("only %d of these votes can be traced to a replica's own data; "+
			"if the other replicas had got further, the state lacks their last answers", origins[ownData]))
	}
}

// votersOf returns the reach of each replica whose ballot matches won.
func votersOf(all []*ballot, won *ballot) map[int]reach {
	voters := map[int]reach{}
	for _, b := range all {
		if b.matches(won) {
			voters[b.replica] = cmp.Or(b.reach, voters[b.replica])
		}
	}
	return voters
}

// lastBatch returns the last batch in the state of won according to its voters, of which f may exaggerate. If none of
// them says, the result is an upper bound, and exact is false.
func lastBatch(voters map[int]reach, won *ballot) (last uint64, exact bool) {
	var claims []uint64
	for _, x := range voters {
		if x.origin != unknownOrigin {
			claims = append(claims, x.executed)
		}
	}
	if len(claims) == 0 {
		return won.state.N - 1, false
	}
	slices.Sort(claims)
	return claims[max(0, len(claims)-1-won.next.F())], true
}

// concerns reports whether b comes from a member, and is about the same cluster and the same outage as won.
func (r *recovery) concerns(b, won *ballot) bool {
	current := b.plan.Epoch > r.own.Epoch || b.plan.Epoch >= won.plan.Epoch
	return b.plan.Of == won.plan.Of && current && (b.isFromMemberOf(r.own) || b.isFromMemberOf(won.next))
}
