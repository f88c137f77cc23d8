package keytable

import (
	"math"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A key may be forgotten only if no attempt that was made while it had to be remembered can still be executed. Attempts
// are dated by batches, so an account refuses an unknown key in any attempt that predates its floor: a batch by which
// all of its forgotten keys had outlived their retention.
//
// If the floor were the current batch, every attempt in flight would be refused whenever a key expires. An account
// therefore first gives notice to the keys that have outlived their retention, and forgets them a grace period later.
// The batch of the notice then becomes the floor. Shortening a retention is safe for the same reason, because the next
// notice is given under the new one.

// These numbers are part of the rules.
const (
	// minVisits is the number of accounts that even a small batch visits from each agenda.
	minVisits = 64
	// minSweep is the number of forgotten keys that even a small batch removes. A larger one removes as many as it can
	// add.
	minSweep = 256

	// minGap is the shortest pause between batches that counts as a gap in service. An idle cluster cannot be told from
	// one that is down. The pause is longer than callers wait after the verdict Full, so that they cause no gaps.
	minGap = 2 * rules.MinKeyGrace
	// reprieve is how long the keys from before a gap last after it, whatever their retention.
	reprieve = rules.KeyReprieve
	// maxExtensions is how often further gaps may extend a notice. A quiet cluster has gaps all the time.
	maxExtensions = 3
)

// A notice announces that some keys of an account are about to be forgotten.
type notice struct {
	batch      uint64 // batch is the batch that has given the notice, or 0 if there is no notice.
	givenUS    int64  // givenUS is the time of that batch.
	cutoffUS   int64  // The keys up to this time had outlived their retention by then.
	dueUS      int64  // dueUS is the time from which they may be forgotten.
	extensions uint64
}

func (n *notice) isGiven() bool { return n.batch > 0 }

// retentionOf returns the retention that applies to an account. The cluster's may have been lowered below its own.
func (t *Table) retentionOf(a *account) time.Duration {
	if a.retention == 0 {
		return t.settings.Retention
	}
	return min(a.retention, t.settings.Retention)
}

func (t *Table) graceOf(a *account) time.Duration {
	return rules.KeyLimits{Retention: t.retentionOf(a)}.Grace()
}

// floorOf returns the earliest batch that an attempt may name in order to add a key to an account.
func (t *Table) floorOf(a *account) uint64 {
	floor := max(a.floor, t.common.head.floor)

	// Version 7 did not record which administrator had used the id that they share, so such keys have one account.
	if shared := t.accounts[request.AdminClient]; shared != nil && request.NameOf(a.name) == request.AdminClient {
		floor = max(floor, shared.floor)
	}
	return floor
}

// noteGap records that the batch ends a gap in service, if it does and if that concerns any key.
func (t *Table) noteGap(previousUS int64) {
	if t.bytes > 0 && previousUS <= t.agoUS(minGap) {
		t.head.resumedUS = t.timeUS
	}
}

// reprieveEndUS returns the time until which the latest gap protects an account's oldest keys, or 0 if it does not.
// Whoever has shortened the retention since then has asked for them to go.
func (t *Table) reprieveEndUS(a *account) int64 {
	resumedUS := t.head.resumedUS
	if resumedUS <= a.shortenedUS || resumedUS <= t.createdUS(a, a.forgotten) {
		return 0
	}
	return resumedUS + reprieve.Microseconds()
}

// expire visits the accounts that are due, but no more than the given number from each agenda.
func (t *Table) expire(visits int) {
	visitUpTo := func(g *agenda, timeUS int64) {
		for left := visits; left > 0 && g.first(timeUS) != nil; left-- {
			t.visit(g.first(timeUS))
		}
	}

	visitUpTo(&t.agendas[byDeadline], t.timeUS)
	visitUpTo(&t.agendas[byAge], t.agoUS(t.settings.Retention))
}

// visit carries out an account's notice if that is due, and gives the next one if a key has outlived its retention.
func (t *Table) visit(a *account) {
	if a.notice.isGiven() && a.notice.dueUS <= t.timeUS {
		t.endNotice(a)
	}
	if !a.notice.isGiven() {
		t.giveNotice(a)
	}
	t.schedule(a)
}

func (t *Table) giveNotice(a *account) {
	cutoffUS := t.agoUS(t.retentionOf(a))
	if !a.holdsKeys() || t.createdUS(a, a.forgotten) > cutoffUS {
		return
	}

	dueUS := max(t.timeUS+t.graceOf(a).Microseconds(), t.reprieveEndUS(a))
	a.notice = notice{batch: t.n, givenUS: t.timeUS, cutoffUS: cutoffUS, dueUS: dueUS}
	t.touch(a)
}

// endNotice forgets the keys whose notice is due, unless it extends the notice.
func (t *Table) endNotice(a *account) {
	n := a.notice
	a.notice = notice{}
	t.touch(a)

	// A recovery may need several attempts, and callers had no chance to repeat anything while the cluster was down
	// again. But nobody is kept waiting for room for that reason, or an idle cluster's full table would stay full.
	if endUS := t.reprieveEndUS(a); endUS > t.timeUS && n.extensions < maxExtensions && t.hasRoomToExtend(a, n) {
		n.dueUS = endUS
		n.extensions++
		a.notice = n
		return
	}

	// The retention may have been lengthened since the notice was given.
	cutoffUS := min(n.cutoffUS, n.givenUS-t.retentionOf(a).Microseconds())
	if !a.holdsKeys() || t.createdUS(a, a.forgotten) > cutoffUS {
		return
	}

	a.cutoffUS = cutoffUS
	a.floor = n.batch
	t.release(a, t.uncharge(a))
}

// hasRoomToExtend reports whether a notice may last for another reprieve.
func (t *Table) hasRoomToExtend(a *account, n notice) bool {
	if t.isShortOfRoom() {
		return false
	}
	if t.settings.Version < rules.IdleKeysSince {
		return true
	}

	// A periodic job causes a gap each time, so its keys would outlast their retention by up to eight reprieves. The name
	// must have room to go on writing as it has, during both the extension and the next notice. After a real outage, it
	// has written little since the notice was given.
	return a.bytes+2*t.bytesSince(a, n.givenUS-1) <= t.shareOf(a)
}

// sweep removes forgotten pages, but begins no further one once it has removed the given number of keys.
func (t *Table) sweep(keys int) {
	for keys > 0 {
		a := t.agendas[bySweeping].first(math.MaxInt64)
		if a == nil {
			return
		}

		for ; keys > 0 && a.forgotten > 0; a.forgotten-- {
			keys -= max(t.removeFirstPage(a), 1)
		}
		t.touch(a)
		t.schedule(a)
	}
}

// Retention returns the retention that has been set for a name, or 0 if it has the cluster's, and how often it has
// been set.
func (t *Table) Retention(name string) (own time.Duration, changes uint64) {
	if a := t.accounts[name]; a != nil {
		return a.retention, a.changes
	}
	return 0, 0
}

// SetRetention gives a name a retention of its own, or with 0 the cluster's. It applies to the existing keys too, and
// must be called between Begin and Commit.
func (t *Table) SetRetention(name string, own time.Duration) {
	a := t.account(name)
	before := t.retentionOf(a)
	a.retention = own
	a.changes++
	t.touch(a)

	// An earlier notice would cover fewer keys, and take longer. The new one is given at once, because a gap before the
	// next batch would earn the keys a reprieve.
	if t.retentionOf(a) < before {
		a.shortenedUS = t.timeUS
		a.notice = notice{}
		t.giveNotice(a)
	}
}

// Retentions returns the retention of each name that holds any key. It is 0 for a name that has the cluster's.
func (t *Table) Retentions() map[string]time.Duration {
	all := map[string]time.Duration{}
	for name, a := range t.accounts { //maporder: the result is a map
		if a.holdsKeys() {
			all[name] = a.retention
		}
	}
	return all
}
