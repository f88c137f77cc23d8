package feed

import (
	"time"

	"github.com/pbft-go/pbft/internal/agree"
)

// patience is how long a follower waits for a voter, if an entry or its result cannot be confirmed without that voter.
const patience = 5 * time.Second

// debts holds the time for which a follower has waited for each voter, less what has been paid back.
//
// A limit on each single wait would not do: a faulty replica could send one entry at a time, always just in time, and
// so hold up a follower for ever wherever only one correct replica has the feed. Instead the waits add up, and a
// follower stops waiting for a voter that owes all its patience. It takes a full page of progress to pay that back.
type debts map[int]time.Duration

// charge records a wait for the given voters.
func (d debts) charge(awaited agree.Set, waited time.Duration) {
	for i := range awaited.All() {
		d[i] = min(d[i]+waited, patience)
	}
}

// repay reduces the debts after the follower has got a page. If anything is missing from the page, only the voters
// that have reported on it benefit, so a voter that is down costs one wait for a whole lost part of the feed.
func (d debts) repay(p *Page, reported agree.Set) {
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
func (d debts) exhausted() (s agree.Set) {
	for i, debt := range d {
		if debt == patience {
			s = s.With(i)
		}
	}
	return s
}

// left returns the time until the first of the given voters is no longer waited for.
func (d debts) left(awaited agree.Set) time.Duration {
	left := patience
	for i := range awaited.All() {
		left = min(left, patience-d[i])
	}
	return left
}
