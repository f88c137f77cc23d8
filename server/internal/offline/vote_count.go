package offline

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
)

// This file holds the second rule of a seal (docs/internals/recovery.md): a host finishes only with a state that
// contains its own log. It also chooses the remedy for a host that cannot finish. It does no I/O, so that the model in
// model_test.go can run it.

// A Vote is what the rules need to know of a member's vote. A faulty member can claim anything in it.
type Vote struct {
	Replica int
	Epoch   uint64
	State   string // State is equal in votes that match.
	Changes string // Changes is equal in votes for the same configuration, whatever their epochs.
	// Rollback is equal in votes for the same rollback, and in those that are not for one.
	Rollback string

	Own      bool   // Own is set if the state comes from the voter's own data.
	Newcomer bool   // Newcomer is set if the voter had no vote in the old epoch.
	Log      *Tail  // Log is the log that the voter has sealed.
	Executed uint64 // Executed is the last batch of that log in the state.
	Reaches  uint64 // Reaches is the last batch that may have been answered, which Log may not list.
}

// isAlike reports whether two votes match, or would if they were for the same epoch.
func (v *Vote) isAlike(o *Vote) bool {
	if v.Epoch == o.Epoch {
		return v.State == o.State
	}
	return v.hasPlanOf(o) && v.Executed == o.Executed && v.Log.UpTo(v.Executed).agrees(o.Log.UpTo(o.Executed))
}

func (v *Vote) hasPlanOf(o *Vote) bool { return v.Changes == o.Changes && v.Rollback == o.Rollback }

// lacks returns the batches that another vote shows, and that the state of v does not contain.
func (v *Vote) lacks(o *Vote) []TailBatch {
	lacking := v.Log.Lacks(v.Executed, o.Log)
	if len(lacking) == 0 && o.Reaches > max(v.Executed, o.Log.Last()) {
		return []TailBatch{{N: o.Reaches}}
	}
	return lacking
}

// A Count is all that a host knows when its operator wants to finish.
type Count struct {
	Voters int // Voters is the number of voters in the old epoch.
	Quorum int // Quorum is the number of votes that the new epoch needs.

	Record *VoteRecord
	Held   *Tail // Held is the log that the host answers for, or nil.

	Mine  *Vote   // Mine is the host's pending vote, which may be nil only if there is a quorum.
	Votes []*Vote // Votes holds the latest vote of each member, including Mine.
	Won   []*Vote // Won holds the matching votes of a quorum, if there is one.

	// Ordinary is set if Won is for a seal that is not a rollback, and must therefore show that it is complete.
	Ordinary bool

	Fetch      bool
	AcceptLoss bool
	Waived     bool // Waived is set if the operator has already given up the batches that Mine leaves out of its log.
}

// A Remedy is what the operators must do before a host can finish.
type Remedy int

// These are all the answers of Decide.
const (
	Finish   Remedy = iota // Nothing is left to do.
	Fetch                  // This host follows the quorum, and fetches its state.
	Collect                // Votes are missing.
	Agree                  // Everybody votes again, with the same changes.
	Raise                  // Those who have voted for an earlier epoch repeat their votes in a later one.
	Restart                // The cluster runs until the logs are equal. If it cannot run, the remedy is Borrow.
	Borrow                 // Everybody votes for a rollback to the data of the member that got furthest.
	RollBack               // Everybody repeats the vote as a rollback.
)

// A Loss holds batches that may have been answered, and that the quorum's state lacks.
type Loss struct {
	Of      *Vote // Of is the vote that shows them, or nil for the host's own log.
	Batches []TailBatch
	Forked  bool // Forked is set if the two logs belong to different histories, or may do so.
}

// A Ruling is the result of Decide.
type Ruling struct {
	Remedy Remedy
	Losses []Loss
	Epoch  uint64 // Epoch is the epoch of the next votes, if the remedy needs any.
	Lender *Vote  // Lender is the vote of the member that got furthest, or nil if nobody has voted for its own data.
	Keep   *Tail  // Keep is the log that the host answers for once it has finished.
}

// Decide says whether a host may finish, and otherwise what to do.
func (c *Count) Decide() Ruling {
	if c.Won == nil {
		return c.withoutQuorum()
	}

	// If the others have finished, they compare nothing any more, so only this host can still report a loss.
	won := c.Won[0]
	losses := c.losses()
	if won.Epoch < c.Record.Epoch {
		return Ruling{Remedy: Raise, Losses: losses, Epoch: c.highestEpoch()}
	}

	if len(losses) > 0 && !c.AcceptLoss {
		return c.converge(losses)
	}
	if c.NeedsRollback(losses) {
		return Ruling{Remedy: RollBack, Losses: losses, Epoch: c.highestEpoch() + 1}
	}
	if !c.hasState() && !c.Fetch {
		return Ruling{Remedy: Fetch, Losses: losses}
	}

	// A member that wants the same changes in a later epoch could not follow. Even a first vote can be such a vote,
	// because its epoch depends on where the log ends. The vote can be left out, so it only delays.
	highest := c.highestEpoch()
	strands := func(v *Vote) bool { return v.Epoch > won.Epoch && v.Epoch <= highest && v.Changes == won.Changes }
	if !c.Fetch && slices.ContainsFunc(c.Votes, strands) {
		return Ruling{Remedy: Raise, Epoch: highest}
	}
	return Ruling{Remedy: Finish, Losses: losses, Keep: c.keep()}
}

// NeedsRollback reports whether it takes a rollback for this host to finish with the quorum's state and its losses.
func (c *Count) NeedsRollback(losses []Loss) bool {
	if !c.Ordinary {
		return false
	}

	// A quorum that runs without this host has every answered write, so a batch that was only accepted is not one. The
	// operator has to confirm that it runs, but a commit would contradict that.
	if !c.hasState() {
		return slices.ContainsFunc(losses, c.isCommitted)
	}

	// An answered write is in the logs of a quorum, which shares a correct host with these witnesses.
	witnesses := 0
	for _, v := range c.Won {
		if v.Own && !v.Newcomer && v.Reaches <= v.Executed {
			witnesses++
		}
	}
	return len(losses) > 0 || witnesses < protocol.Quorum(c.Voters)
}

// isCommitted reports whether a loss includes a batch that its log shows as committed.
func (c *Count) isCommitted(loss Loss) bool {
	log := c.Held
	if loss.Of != nil {
		log = loss.Of.Log
	}
	return loss.Forked || loss.Batches[0].N <= log.Committed
}

// hasState reports whether the host has prepared the quorum's state itself.
func (c *Count) hasState() bool { return c.Mine != nil && c.Mine.State == c.Won[0].State }

// highestEpoch returns the highest epoch of a vote, leaving out those that this host could not follow.
func (c *Count) highestEpoch() uint64 {
	known := c.Record.Epoch
	if c.Won != nil {
		known = max(known, c.Won[0].Epoch)
	}

	highest := known
	for _, v := range c.Votes {
		if v.Epoch < known+MaxJump {
			highest = max(highest, v.Epoch)
		}
	}
	return highest
}

// losses compares the quorum's state with the host's own log, and with the log in every vote.
func (c *Count) losses() (losses []Loss) {
	if c.Held != nil {
		lacks := func(state *Vote) []TailBatch {
			lacking := state.Log.LacksOwn(state.Executed, c.Held)
			if len(lacking) == 0 && c.Held.Halted && !state.Log.Confirms(c.Held) {
				return []TailBatch{{N: c.Held.Committed}} // The replica may have halted because of two histories.
			}
			return lacking
		}
		if loss, found := c.compare(c.Held, lacks); found {
			loss.Forked = loss.Forked || c.Held.Halted
			losses = append(losses, loss)
		}
	}

	for _, v := range c.Votes {
		if v.State == c.Won[0].State && (v == c.Mine || max(v.Reaches, v.Log.Last()) <= v.Executed) {
			continue
		}
		if loss, found := c.compare(v.Log, func(state *Vote) []TailBatch { return state.lacks(v) }); found {
			loss.Of = v
			losses = append(losses, loss)
		}
	}
	return losses
}

// compare returns what the quorum's state lacks of a log. A host can rely on its own vote for that state. Otherwise it
// takes f+1 of the votes to show that nothing is lacking, because f of them may be false.
func (c *Count) compare(log *Tail, lacks func(state *Vote) []TailBatch) (loss Loss, found bool) {
	if c.hasState() {
		own := *c.Mine
		if c.Waived {
			own.Executed = max(own.Executed, own.Reaches)
		}

		loss.Batches = lacks(&own)
		_, loss.Forked = own.Log.Diverges(log)
		if len(loss.Batches) == 0 || loss.Forked {
			return loss, loss.Forked
		}
	}

	satisfied := 0
	for _, state := range c.Won {
		lacking := lacks(state)
		if len(lacking) == 0 {
			satisfied++
		} else if loss.Batches == nil {
			loss.Batches = lacking
			_, loss.Forked = state.Log.Diverges(log)
		}
	}
	return loss, satisfied < min(protocol.WeakQuorum(c.Voters), len(c.Won))
}

// keep returns the batches that the host knows to be in the quorum's state.
func (c *Count) keep() *Tail {
	if c.hasState() {
		return c.Mine.Log.UpTo(c.Mine.Executed)
	}
	if c.Held == nil {
		return &Tail{}
	}

	kept := c.Held.UpTo(c.Held.Last())
	kept.Batches = slices.DeleteFunc(slices.Clone(kept.Batches), func(b TailBatch) bool {
		omitted := 0
		for _, state := range c.Won {
			if b.N > state.Executed || state.Log.excludes(b) {
				omitted++
			}
		}
		if omitted < protocol.WeakQuorum(c.Voters) {
			return false
		}
		kept.Committed = min(kept.Committed, b.N-1)
		return true
	})
	return kept
}

// withoutQuorum returns the remedy if too few votes match.
func (c *Count) withoutQuorum() Ruling {
	highest := c.highestEpoch()
	var alike, otherChanges, otherData int
	for _, v := range c.Votes {
		switch {
		case v.Epoch > highest:
		case v.isAlike(c.Mine):
			alike++
		case !v.hasPlanOf(c.Mine) && v.Executed == c.Mine.Executed:
			otherChanges++
		default:
			otherData++
		}
	}

	switch {
	case alike >= c.Quorum:
		return Ruling{Remedy: Raise, Epoch: highest}
	case otherData > 0:
		return c.converge(nil)
	case otherChanges > 0:
		return Ruling{Remedy: Agree, Epoch: highest + 1}
	}
	return Ruling{Remedy: Collect}
}

// converge returns the remedy if the members' logs differ. It rests on their word, and so decides nothing: the commands
// that it leads to apply the rules again.
func (c *Count) converge(losses []Loss) Ruling {
	ruling := Ruling{Remedy: Borrow, Losses: losses, Epoch: c.highestEpoch() + 1}

	owners := slices.DeleteFunc(slices.Clone(c.Votes), func(v *Vote) bool { return !v.Own })
	if len(owners) >= protocol.Quorum(c.Voters) {
		ruling.Remedy = Restart
	}
	if len(owners) == 0 {
		return ruling
	}

	objections := func(lender *Vote) (count int) {
		for _, v := range owners {
			if len(lender.lacks(v)) > 0 {
				count++
			}
		}
		return count
	}

	// A log that ends before its state is that of a host which has finished already. The others cannot verify its copy.
	unlisted := func(v *Vote) uint64 { return v.Executed - min(v.Executed, v.Log.Last()) }
	ruling.Lender = slices.MinFunc(owners, func(a, b *Vote) int {
		return cmp.Or(
			cmp.Compare(objections(a), objections(b)),
			cmp.Compare(unlisted(a), unlisted(b)),
			cmp.Compare(b.Executed, a.Executed),
			cmp.Compare(a.Replica, b.Replica),
		)
	})
	return ruling
}
