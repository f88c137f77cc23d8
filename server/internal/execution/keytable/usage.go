package keytable

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// shortage describes the share of an account. It follows the verdict Full, and so is part of the rules, together with
// the functions that it calls. The rest of this file only informs people.
func (t *Table) shortage(a *account, nowUS int64) *idempotency.Shortage {
	share := t.shareOf(a)
	s := &idempotency.Shortage{Name: a.name, Held: uint64(a.bytes), Share: uint64(share), Retention: t.retentionOf(a)}

	if a.holdsKeys() {
		newest := len(a.ends) - 1
		half := sort.Search(newest, func(i int) bool { return i >= a.forgotten && a.bytesFrom(i) <= share/2 })
		s.HalfFill = between(t.createdUS(a, half), t.createdUS(a, newest))
		if t.settings.Version >= rules.IdleKeysSince {
			s.HalfFill = t.withoutPause(s.HalfFill, a, half)
		}
		s.HalfFill = s.HalfFill.Truncate(time.Second)
	}
	if a.notice.isGiven() {
		s.Wait = max(between(nowUS, a.notice.dueUS).Truncate(time.Second), time.Second)
	}
	return s
}

func between(fromUS, toUS int64) time.Duration { return time.Duration(toUS-fromUS) * time.Microsecond }

// withoutPause shortens the time in which an account fills half of its share by a little more than one of its pauses,
// from a given page on. An idle cluster forgets nothing, so the keys of a periodic job wait for its next run to get
// their notice, and for the one after that to go.
func (t *Table) withoutPause(halfFill time.Duration, a *account, first int) time.Duration {
	// Following the half that took longer leads to a pause between two runs, without reading all pages.
	last := len(a.ends) - 1
	span := func(from, to int) time.Duration { return between(t.createdUS(a, from), t.createdUS(a, to)) }
	for last-first > 1 {
		if middle := (first + last) / 2; span(first, middle) > span(middle, last) {
			last = middle
		} else {
			first = middle
		}
	}

	pause := span(first, last)
	return max(halfFill-pause-pause/4, 0)
}

// lifeOf returns the longest time for which the table keeps a key of an account, as things are at a given time.
func (t *Table) lifeOf(a *account, nowUS int64) time.Duration {
	idle := idempotency.Lifetime(t.retentionOf(a))
	if resumedUS := t.head.resumedUS; resumedUS > a.shortenedUS && between(resumedUS, nowUS) < idle {
		return idle
	}
	return t.retentionOf(a) + 2*t.graceOf(a)
}

// bytesSince returns the charge for the keys that an account has added after a time, and has not removed yet.
func (t *Table) bytesSince(a *account, timeUS int64) int { return a.bytesFrom(t.pagesUpTo(a, timeUS)) }

// currentBytes is like account.bytes, but leaves out the keys that are overdue. They go only as batches are executed,
// so a warning about them would last for as long as a cluster is idle.
func (t *Table) currentBytes(a *account, nowUS int64) int {
	return min(a.bytes, t.bytesSince(a, nowUS-t.lifeOf(a, nowUS).Microseconds()))
}

// Usage says how full a table is.
type Usage struct {
	Keys    int           // Keys is the number of keys.
	Fullest string        // Fullest is the name that uses the most.
	Share   request.Quota // Share is measured in bytes, for that name.
}

// Usage returns how full the table is at a time.
func (t *Table) Usage(nowUS int64) Usage {
	t.readSettings()

	fullest := &account{}
	for name, a := range t.accounts { //maporder: ties are broken by name
		if a.bytes > fullest.bytes || (a.bytes == fullest.bytes && name < fullest.name) {
			fullest = a
		}
	}

	most := max(t.shareOf(fullest), 1) // A limit of 0 would read as none.
	return Usage{
		Keys: len(t.pageOf), Fullest: fullest.name, Share: request.Quota{Used: t.currentBytes(fullest, nowUS), Most: most},
	}
}

// A Warning is about a name whose keys nearly fill its share, or are going to.
type Warning struct {
	Name  string
	Share request.Quota // Share is measured in bytes.

	RunsOut bool          // RunsOut is set if the share is full, or if the name's recent rate would fill it.
	Left    time.Duration // Left is then the time until that happens.

	Advice time.Duration // Advice is a retention that would fit, or 0 if no shorter one would.
}

// Warnings returns the warnings at a time, at most for the given number of names. Those that hold the most come first.
func (t *Table) Warnings(nowUS int64, most int) (all []Warning) {
	t.readSettings()

	for _, a := range t.accounts { //maporder: the result is sorted
		if w, ok := t.warningFor(a, nowUS); ok {
			all = append(all, w)
		}
	}

	slices.SortFunc(all, func(x, y Warning) int {
		return cmp.Or(cmp.Compare(y.Share.Used, x.Share.Used), cmp.Compare(x.Name, y.Name))
	})
	return all[:min(len(all), most)]
}

func (t *Table) warningFor(a *account, nowUS int64) (_ Warning, ok bool) {
	if !a.holdsKeys() {
		return Warning{}, false
	}

	share := max(t.shareOf(a), 1)
	rate := t.excessiveRate(a, share, nowUS)
	if rate == 0 && !protocol.NearlyFull(a.bytes, share) { // This spares most accounts a search of their pages.
		return Warning{}, false
	}

	w := Warning{Name: a.name, Share: request.Quota{Used: t.currentBytes(a, nowUS), Most: share}}
	room := share - w.Share.Used
	isFull := room < mostCharge(a.name)+request.MaxClientName+idempotency.MaxBeginning
	if rate > 0 && !isFull {
		atRate := func(bytes int) time.Duration { return time.Duration(float64(bytes) / rate * float64(time.Second)) }
		w.RunsOut = true
		w.Left = atRate(room)
		w.Advice = idempotency.Advise(atRate(share/2), t.retentionOf(a))
		return w, true
	}

	// A name that is being refused has no rate to speak of. It gets the same advice as its callers.
	w.RunsOut = isFull
	w.Advice = t.shortage(a, nowUS).Advice()
	return w, w.Share.Used > 0 && protocol.NearlyFull(w.Share.Used, share)
}

// A rate counts as sustained if it has been reached in each of the last few periods, so a burst that is at least two
// periods shorter never does. The longer periods catch the callers that write in regular bursts.
const sustainedPeriods = 4

var ratePeriods = []time.Duration{time.Minute, 5 * time.Minute, 30 * time.Minute}

// excessiveRate returns an account's rate in bytes per second, if it has sustained one that would fill its share before
// its keys expire. Otherwise it returns 0. The rate is read from the pages, so all replicas find the same one, and find
// it again after a restart.
func (t *Table) excessiveRate(a *account, share int, nowUS int64) float64 {
	tolerable := float64(share) / t.lifeOf(a, nowUS).Seconds()

	for _, period := range ratePeriods {
		if float64(a.bytesFrom(0)) < tolerable*sustainedPeriods*period.Seconds() {
			return 0
		}

		var since [sustainedPeriods + 1]int
		least := math.MaxInt
		for i := 1; i <= sustainedPeriods; i++ {
			since[i] = t.bytesSince(a, nowUS-int64(i)*period.Microseconds())
			least = min(least, since[i]-since[i-1])
		}

		// The load may have begun during the earliest period, which would then understate it.
		if float64(least) > tolerable*period.Seconds() {
			return float64(since[sustainedPeriods-1]) / ((sustainedPeriods - 1) * period.Seconds())
		}
	}
	return 0
}
