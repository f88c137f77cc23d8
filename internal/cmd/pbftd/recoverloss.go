package pbftd

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/replica/offline"
)

// A verdict says what finishing with the state of a quorum would cost.
type verdict struct {
	losses   []string // losses lists the evidence that answered requests would be lost.
	warnings []string // warnings lists what rests on somebody's word.
}

func (v *verdict) lose(format string, args ...any) { addOnce(&v.losses, fmt.Sprintf(format, args...)) }

func (v *verdict) warn(format string, args ...any) {
	addOnce(&v.warnings, fmt.Sprintf(format, args...))
}

func addOnce[T comparable](list *[]T, item T) {
	if !slices.Contains(*list, item) {
		*list = append(*list, item)
	}
}

// describeLosses returns the losses as a message.
func (v *verdict) describeLosses() string {
	return "requests that may have been answered would be lost:\n  " + strings.Join(v.losses, "\n  ")
}

// checkLoss reports what finishing with won would drop. Unless the operator accepts that, it is an error for a seal.
func (r *recovery) checkLoss(all []*ballot, won, mine *ballot) error {
	for _, b := range votersOf(all, won) {
		fmt.Fprintf(r.stderr, "  replica %d: %v\n", b.replica, b.reach)
	}

	v := r.judge(all, won, mine)
	if len(v.losses) > 0 && !r.acceptLoss && !won.plan.restores() {
		return fmt.Errorf("%s\nNothing was changed. %s", v.describeLosses(), r.adviseKeeping(all, won, mine))
	}

	r.warnAll(v.warnings)
	if len(v.losses) > 0 {
		fmt.Fprintln(r.stderr, "warning:", v.describeLosses())
	}
	return nil
}

// judge compares the state of won with all ballots, which include mine unless that is nil, and with this host's data.
func (r *recovery) judge(all []*ballot, won, mine *ballot) (v verdict) {
	s := r.survey(all, won)
	voters := votersOf(all, won)
	accounts, exact := accountsOf(voters)

	// A host that has the state need not rely on the others' accounts of it.
	var own *offline.Tail
	if mine != nil && mine.matches(won) && mine.reach.origin != unknownOrigin {
		own = r.ownAccount(&v, s, mine)
	}
	objection := func(c *claim) string {
		if own == nil {
			return s.objection(c, accounts)
		}
		if len(accounts) > s.f() && s.objection(c, accounts) == "" {
			return c.divergenceFrom(own) // Only this host's account has been extended from the history.
		}
		return c.lackIn(own)
	}

	for _, c := range s.claims {
		x := c.reach
		if c.matches(won) && max(x.committed, x.accepted) <= x.executed {
			continue
		}

		measurable := c.plan.restores() || c.matches(won) || (exact && x.origin != unknownOrigin)
		mayBeLater := c.state.N > won.state.N || (c.state.N == won.state.N && c.plan == won.plan)
		if why := objection(c); why != "" {
			v.lose("replica %d says that %s", c.replica, why)
		} else if !measurable && mayBeLater {
			v.lose("replica %d has another state, and the votes do not tell which is the later one", c.replica)
		} else if left := omitted(c, accounts); len(left) > 0 {
			v.warn("the state lacks what replica %d has accepted from batch %d on; if the other votes are true and from the "+
				"latest data, none of it was answered", c.replica, left[0].N)
		}
	}

	// If this host's data is the same as at its vote, the seal has already asked about it.
	asked := own != nil && !mine.provisional && bytes.Equal(mine.heldTail, r.encodeHeldTail())
	if r.held.Cluster == won.plan.Of && !asked {
		held := s.weigh(r.heldAsBallot(&v, accounts))
		v.judgeHeld(held, objection(held), accounts)

		confirmed := slices.ContainsFunc(accounts, func(kept *offline.Tail) bool { return kept.Confirms(held.open) })
		if own == nil && !confirmed && len(v.losses) == 0 && !won.plan.restores() {
			v.warn("you are trusting the quorum that its state continues this host's history, which ends with batch %d; "+
				"the votes do not list that batch", held.committed())
		}
	}

	if !won.plan.restores() {
		v.judgeOrigins(s, voters)
	}
	return v
}

// ownAccount returns the log of this host's prepared state. That includes the batches whose loss the operator has
// accepted when voting, so that nobody is asked twice.
func (r *recovery) ownAccount(v *verdict, s *survey, mine *ballot) *offline.Tail {
	var others []*offline.Tail
	for _, b := range s.latest {
		if !b.matches(mine) {
			others = append(others, b.log())
		}
	}
	kept, err := mine.kept().Extended(r.staged, others...)
	if err != nil {
		v.lose("the prepared state cannot be compared with the other votes: %v", err)
	}
	if mine.provisional {
		return kept
	}

	account := kept.Continued(mine.log())
	account.Committed = mine.committed()
	return account
}

// encodeHeldTail returns the encoded tail of this host's own log, or nil if it has none.
func (r *recovery) encodeHeldTail() []byte {
	if r.heldLog == nil {
		return nil
	}
	return r.heldLog.Log.Trimmed(0).Append(nil)
}

// heldAsBallot describes this host's own data as a vote would, so that it counts even if the host has not voted for it.
func (r *recovery) heldAsBallot(v *verdict, accounts []*offline.Tail) *ballot {
	b := &ballot{replica: r.Index, reach: reach{origin: ownData, committed: r.held.Committed}, testimony: r.heldLog}
	if r.heldLog == nil {
		return b
	}

	var err error
	if b.tail, err = r.heldLog.Log.Trimmed(0).Extended(r.live, accounts...); err != nil {
		v.warn("this host's own history cannot be compared with the votes: %v", err)
	}
	return b
}

// judgeHeld reports what the state lacks of this host's own data, whose requests it can name.
func (v *verdict) judgeHeld(held *claim, objection string, accounts []*offline.Tail) {
	requests := offline.NameRequests(omitted(held, accounts))
	if objection != "" {
		// A tail lists only a sample of the committed batches.
		requests = append(requests, `More may be lost than is named here; the command "dump" prints all committed requests.`)
		v.lose("this host's own data goes on to batch %d, and shows that %s",
			max(held.committed(), held.log().Last()), strings.Join(append([]string{objection}, requests...), "\n    "))
		return
	}

	for _, line := range requests {
		v.warn("the state lacks this host's own %s", line)
	}
}

// omitted returns the batches of a claimant's log that an account of the state does not have.
func omitted(c *claim, accounts []*offline.Tail) (most []offline.TailBatch) {
	for _, kept := range accounts {
		if batches := kept.Omits(c.log()); len(batches) > len(most) {
			most = batches
		}
	}
	return most
}

// judgeOrigins says on whose data the state rests.
func (v *verdict) judgeOrigins(s *survey, voters []*ballot) {
	allFrom := func(o origin) bool {
		return !slices.ContainsFunc(voters, func(b *ballot) bool { return b.reach.origin != o })
	}
	if allFrom(importedData) {
		return // The cluster has not answered anything yet.
	}
	if allFrom(fetchedData) {
		v.lose("every vote for this state rests on a replica that lost its data, and no survivor confirms it")
		return
	}

	owners := ownersOf(voters)
	if !s.isIntact() {
		v.warn("only %d of these votes can be traced to a replica's own data; "+
			"if the other replicas had got further, the state lacks their last answers", len(owners))
	}

	copied := slices.ContainsFunc(voters, func(b *ballot) bool { return b.reach.origin == copiedData })
	if copied && len(owners) <= s.f() {
		who := "the supplier of the copy"
		if len(owners) > 0 {
			who = nameReplicas(owners, "and")
		}
		v.warn(`you are trusting %s with all that "recover seal --borrowed" could not verify, `+
			"because fewer than %d replicas confirm this state from their own data", who, s.f()+1)
	}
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

// accountsOf returns the log of a state according to each of its voters. If none of them says, the only account is an
// upper bound, and exact is false.
func accountsOf(voters []*ballot) (accounts []*offline.Tail, exact bool) {
	for _, b := range voters {
		if b.reach.origin != unknownOrigin {
			accounts = append(accounts, b.kept())
		}
	}
	if len(accounts) == 0 {
		return []*offline.Tail{{Committed: voters[0].state.N - 1}}, false
	}
	return accounts, true
}
