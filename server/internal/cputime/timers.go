package cputime

import (
	"cmp"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file gives the application's timers a budget, as if they were one more client
// (docs/internals/flow-control.md#limits-on-timers). Nothing here is replicated: each replica measures for itself, and
// the primary acts on its own measurements. All times are in microseconds.

const second = 1_000_000

// These are the budgets for execution time and for the history, which docs/production.md#clocks promises. The history
// is charged with the events and stored changes of those timers that set further timers.
const (
	timeShare = 2
	timeBurst = 200_000

	bytesPerSecond = 64 << 10
	bytesBurst     = 2 << 20
	// batchBytes is charged for a batch that only the timers needed. It bounds the rate of timers that do nothing.
	batchBytes = 1 << 10
)

// These constants determine the size of a turn.
const (
	// turnBytes is the output that a turn aims for. A rest of the default timeout pays for it.
	turnBytes = 2 * bytesPerSecond
	// tolerance is the factor by which a batch must exceed a turn before the number of timers is limited.
	tolerance = 3
	// maxGrowth is the factor by which that limit can rise from one turn to the next.
	maxGrowth = 4
	// slack is how many times faster than the primary a backup can be, and still be satisfied by each of its turns.
	slack = 8
)

// TimerUsage describes the timers of one batch.
type TimerUsage struct {
	// Fired is the number of timers that were passed to the application.
	Fired int
	// Took is the time that they took, and Bytes is the size of the events of those that set further timers.
	Took, Bytes int64
	// Mixed is set if the batch also had operations. Took and Bytes may then include some of their work.
	Mixed bool
	// Cut is set if the primary's limit was reached.
	Cut bool
	// Behind is set if the batch has left a backlog, and Due if it has left any timer due.
	Behind, Due bool
	// MayWait is set unless an administrative change needs the next batch.
	MayWait bool
}

// TimerTerms holds the limits that depend on the network and the settings.
type TimerTerms struct {
	Turn    int64 // Turn is the time that one turn should take.
	MaxRest int64
}

// A TimerAccount records what the timers have used. The zero value is ready to use.
type TimerAccount struct {
	own       budgets // own pays for batches without operations.
	mixed     budgets // mixed pays for the others.
	suspected bool    // suspected is set from when mixed is overdrawn until the timers have been measured alone.
	restUntil int64
	limit     int // limit is the number of timers that fit into a turn, or 0 if a full batch does.

	served TimerUsage // served adds up the turns that were too small to count on their own.
}

// Charge records a batch that has just fired timers.
func (a *TimerAccount) Charge(now int64, u TimerUsage, terms TimerTerms) {
	a.resize(u, terms)

	// A client must not be able to delay the timers with an expensive operation, so a mixed batch causes no rest.
	if u.Mixed {
		a.suspected = a.mixed.charge(now, u.Took, u.Bytes) > now
		return
	}

	a.suspected = false
	paid := a.own.charge(now, u.Took, u.Bytes+batchBytes)
	a.restUntil = min(paid, now+terms.MaxRest)
}

// resize works out how many timers fit into the next turn.
func (a *TimerAccount) resize(u TimerUsage, terms TimerTerms) {
	load := u.load(terms)
	tooLarge := u.Fired > 1 && load > tolerance*terms.Turn
	if a.limit == 0 && !tooLarge {
		return
	}

	fit := int64(u.Fired) * terms.Turn / max(load, 1)
	if a.limit > 0 {
		fit = min(fit, maxGrowth*int64(a.limit))
	}

	a.limit = 0
	if fit < statemachine.MaxTimersPerBatch {
		a.limit = max(int(fit), 1)
	}
}

// load expresses the time or the output, whichever fills more of a turn, as a time.
func (u TimerUsage) load(terms TimerTerms) int64 { return max(u.Took, u.Bytes*terms.Turn/turnBytes) }

// TakesTurns reports whether the timers have to be kept out of the clients' batches.
func (a *TimerAccount) TakesTurns(now int64) bool {
	return a.suspected || a.limit > 0 || !a.own.time.Light(now) || !a.own.history.Light(now)
}

// RestsUntil returns the time before which no turn should begin.
func (a *TimerAccount) RestsUntil() int64 { return a.restUntil }

// Limit returns the number of timers for the next turn.
func (a *TimerAccount) Limit() int { return cmp.Or(a.limit, rules.NoTimerLimit) }

// Serve reports whether the primary has done enough for the timers, with this batch, to restart their deadline. A
// faulty primary could otherwise meet every deadline with one cheap timer.
func (a *TimerAccount) Serve(u TimerUsage, terms TimerTerms) bool {
	sum := &a.served
	sum.Fired += u.Fired
	sum.Took += u.Took
	sum.Bytes += u.Bytes
	if u.Cut && sum.Fired < statemachine.MaxTimersPerBatch && slack*sum.load(terms) < terms.Turn {
		return false
	}

	*sum = TimerUsage{}
	return true
}

type budgets struct{ time, history Budget }

// charge pays for work that has just ended, and returns the time by which both budgets will be out of debt.
func (b *budgets) charge(now, took, bytes int64) (paid int64) {
	if *b == (budgets{}) {
		b.time = Budget{Share: timeShare, Burst: timeBurst}
		b.history = Budget{Share: 1, Burst: timeToEarn(bytesBurst)}
	}

	b.time.Charge(now-took, took)
	b.history.Charge(now-took, timeToEarn(bytes))
	return max(b.time.OverdrawnUntil(), b.history.OverdrawnUntil())
}

func timeToEarn(bytes int64) int64 { return bytes * second / bytesPerSecond }
