package feed

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// patience is how long a follower waits for a voter, if an entry or its result cannot be confirmed without that voter.
const patience = 5 * time.Second

// debts holds the time for which a follower has waited for each voter, minus the credit that the voter has earned
// since.
//
// A timeout for each individual wait would not be enough. Where only one correct replica has the feed, a faulty replica
// could delay a follower indefinitely by sending one entry at a time, always just before the timeout. Instead, the
// waits add up to a debt, and the follower stops waiting for a voter whose debt has reached patience. It takes a full
// page of progress to clear that debt.
type debts map[int]time.Duration

// charge records a wait for the given voters.
func (d debts) charge(awaited quorum.Set, waited time.Duration) {
	for i := range awaited.All() {
		d[i] = min(d[i]+waited, patience)
	}
}

// repay reduces the debts after the follower has received a page. If anything is missing from the page, only the debts
// of the voters that have reported on it are reduced. A voter that is down therefore causes only one wait, however long
// the lost part of the feed is.
func (d debts) repay(p *Page, reported quorum.Set) {
	if len(d) == 0 {
		return
	}
	byBytes := patience * time.Duration(min(p.Bytes(), PageBytes)) / PageBytes
	byBatches := patience * time.Duration(min(p.Next.Batch-p.From.Batch, MaxBatches)) / MaxBatches
	complete := p.complete()
	for i := range d {
		if complete || reported.Has(i) {
			d[i] -= max(byBytes, byBatches)
		}
		if d[i] <= 0 {
			delete(d, i)
		}
	}
}

// exhausted returns the voters that are no longer waited for.
func (d debts) exhausted() (s quorum.Set) {
	for i, debt := range d {
		if debt == patience {
			s = s.With(i)
		}
	}
	return s
}

// left returns the time until the follower gives up on the first of the given voters.
func (d debts) left(awaited quorum.Set) time.Duration {
	left := patience
	for i := range awaited.All() {
		left = min(left, patience-d[i])
	}
	return left
}
