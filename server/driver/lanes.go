package driver

import (
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/fair"
	"github.com/pbft-go/pbft/internal/request"
)

const (
	// ordinaryQueryUS is the time that a query may take free of charge, so that names with cheap reads never rest.
	ordinaryQueryUS = 15
	// lingerUS is how long a light name counts as active after its last query or request.
	lingerUS = 50_000
	// sweepUS is the interval at which idle lanes are removed.
	sweepUS = 1_000_000
	// A name saves 1/savingShare of the time in which it leaves its share unused, up to maxSavedUS. The savings expire
	// after keepUS without a query. Without savings, one burst of reads, or one read that the operating system interrupts,
	// would pause all programs behind a proxy.
	savingShare, maxSavedUS, keepUS = 32, 125_000, 10_000_000
	// adminQueries is the number of queries that each administrator may have waiting even if the queue is full.
	adminQueries = 16
	// maxOrderedUS bounds lane.ordered, so that it is paid off within seconds after the requests have stopped.
	maxOrderedUS = 500_000
	// maxSurcharge is how many times its own cost a query pays towards lane.ordered. Without a bound, a name's requests
	// would starve its queries, some of which cannot be ordered.
	maxSurcharge = 7
	// maxPassed is the number of light queries that may pass a heavy one whose turn has come.
	maxPassed = 32
)

// asker holds the waiting queries of one replica.
type asker struct {
	lanes           map[string]*lane
	active          []*lane // active holds the lanes that have queries, in round-robin order.
	most, mostBytes int     // most and mostBytes are the upper limits for the fields count and bytes.
	count, bytes    int
	state           int // state is the number of waiting state-transfer queries.
	passed          int // passed is the number of consecutive queries that have passed a heavy one.
}

// A lane holds the queries that one replica asks on behalf of one name, oldest first. Replicas do not share lanes,
// because a faulty one could run up any name's account. The lane of the empty name never rests.
type lane struct {
	fair.Account
	name    string
	queries []query
	bytes   int
	ordered int64 // ordered is the time that a heavy name's requests took, and that its queries have yet to make up for.
	saved   int64 // saved is the time that the name may use beyond its burst without becoming heavy.
	keep    int64 // keep is the time until which the lane is kept for its savings.
	spends  int64 // spends is the time until which the name counts as spending its savings.
}

// spend updates the savings, uses them for the part of cost that would make the name heavy, and returns the remainder.
func (l *lane) spend(now, cost int64) int64 {
	if l.saved = min(l.saved+l.Idle(now)/savingShare, maxSavedUS); now >= l.keep {
		l.saved = 0
	}
	l.keep = now + keepUS
	if spent := min(l.saved, cost-l.Room(now)); spent > 0 {
		l.saved, l.spends, cost = l.saved-spent, now+lingerUS, cost-spent
	}
	return cost
}

// lane returns the lane of a name. A peer can invent names, so the excess shares the lane of the empty name.
func (a *asker) lane(name string) *lane {
	if a.lanes[name] == nil && len(a.lanes) > a.most {
		name = ""
	}
	if a.lanes[name] == nil {
		a.lanes[name] = &lane{name: name}
	}
	return a.lanes[name]
}

func (q *Queue) ask(from int, name string, x query) bool {
	a := &q.askers[from]
	l := a.lane(name)
	name, background := strings.CutPrefix(name, fair.Background)
	fits := fair.Fits(len(l.queries), a.count, a.most) &&
		(a.bytes == 0 || fair.Fits(l.bytes, a.bytes+x.bytes, a.mostBytes))
	if !fits && (from != q.self || request.NameOf(name) != request.AdminClient || len(l.queries) >= adminQueries) {
		return false
	}
	if len(l.queries) == 0 {
		a.active = append(a.active, l)
	}
	if l.name != "" && !background && !l.Heavy(q.now) {
		q.pacer.Notice(l.name, q.now)
		q.readers.Notice(l.name, q.now)
	}
	x.after = q.put
	l.queries = append(l.queries, x)
	q.count(a, l, x, 1)
	return true
}

// count adds x to the totals if sign is 1, and subtracts it if sign is -1.
func (q *Queue) count(a *asker, l *lane, x query, sign int) {
	q.waiting, a.count = q.waiting+sign, a.count+sign
	a.bytes, l.bytes = a.bytes+sign*x.bytes, l.bytes+sign*x.bytes
	if x.state {
		a.state += sign
	}
}

// query removes and returns the next query in turn.
func (q *Queue) query() (t Task, ok bool) {
	for range q.askers {
		q.turn = (q.turn + 1) % len(q.askers)
		if i := q.nextLane(&q.askers[q.turn]); i >= 0 {
			return q.take(q.turn, i), true
		}
	}
	return t, false
}

// smallRead removes and returns the next direct read of a light name. It does not set q.turn, because the
// round-robin would then always restart at the same peer.
func (q *Queue) smallRead() (t Task, ok bool) {
	for i, l := range q.askers[q.self].active {
		if l.name != "" && !strings.HasPrefix(l.name, fair.Background) && q.readyAndLight(l) {
			t = q.take(q.self, i)
			t.borrows = true
			return t, true
		}
	}
	return t, false
}

// take removes and returns the first query of an asker's active lane i.
func (q *Queue) take(from, i int) Task {
	a := &q.askers[from]
	l := a.active[i]
	x := l.queries[0]
	l.queries[0], a.active = query{}, slices.Delete(a.active, i, i+1)
	if len(l.queries) == 1 {
		l.queries = l.queries[:0]
	} else {
		l.queries, a.active = l.queries[1:], append(a.active, l)
	}
	q.count(a, l, x, -1)
	return Task{Do: x.answer, Query: true, from: from, name: l.name}
}

// ready reports whether an active lane is neither resting nor waiting for a task.
func (q *Queue) ready(l *lane) bool { return l.queries[0].after <= q.done && l.RestsUntil() <= q.now }

func (q *Queue) readyAndLight(l *lane) bool { return q.ready(l) && !l.Heavy(q.now) }

// nextLane returns the index in a.active of the lane whose turn it is, or -1 if all are resting or waiting for a task.
// Light lanes may pass a heavy one, because with only one query per turn they would fall further and further behind.
func (q *Queue) nextLane(a *asker) int {
	first := slices.IndexFunc(a.active, q.ready)
	if first >= 0 && a.active[first].Heavy(q.now) && a.passed < maxPassed {
		if i := slices.IndexFunc(a.active, q.readyAndLight); i >= 0 {
			a.passed++
			return i
		}
	}
	a.passed = 0
	return first
}

// SetTime advances the clock by which names rest, in microseconds. While names rest, Next may return nothing although
// queries are waiting, and the host has to try again later.
func (q *Queue) SetTime(now int64) {
	if now/sweepUS != q.now/sweepUS {
		for _, a := range q.askers {
			maps.DeleteFunc(a.lanes, func(_ string, l *lane) bool {
				return len(l.queries) == 0 && l.Settled(now) && now >= l.keep
			})
		}
	}
	q.now = now
}

// Heavy reports whether the queries that a replica asks for a name have recently exceeded their share of the time,
// even if its savings have spared it a rest.
func (q *Queue) Heavy(from int, name string) bool {
	l := q.askers[from].lanes[name]
	return l != nil && (l.Heavy(q.now) || q.now < l.spends)
}

// Charge records that a query took so many microseconds.
func (q *Queue) Charge(from int, name string, took int64) {
	l, ways := q.askers[from].lane(name), int64(1)
	if l.name == "" {
		return
	}
	for i := 0; l.Heavy(q.now) && i < len(q.askers); i++ { // Asking through several replicas gains nothing.
		if i != from && q.Heavy(i, name) {
			ways++
		}
	}
	if l.Heavy(q.now) && !strings.HasPrefix(name, fair.Background) {
		ways *= 2 // Replicas answer a read at different moments, so it can delay others more than once.
	}
	if !l.Heavy(q.now) {
		l.ordered = 0
	}
	cost := (took - ordinaryQueryUS) * ways
	// Only direct reads save: a peer could save under invented names, and no small call waits for background work.
	if from == q.self && !strings.HasPrefix(name, fair.Background) {
		cost = l.spend(q.now, cost)
	}
	surcharge := min(l.ordered, maxSurcharge*max(cost, 0))
	l.ordered -= surcharge
	q.pacer.Charge(strings.TrimPrefix(name, fair.Background), &l.Account, q.now, cost+surcharge)
}

// Executed makes heavy readers yield to the owners in a batch. It also sets the Rival of each cost, so that the core
// can make costly owners yield to light readers.
//
// Clients order the reads that wait too long, so a heavy reader would get two shares unless its requests counted
// against its queries. The reverse would be unsafe, because the backups cannot see the primary's queries, and would
// accuse it of holding the requests back.
func (q *Queue) Executed(costs []fair.Cost) {
	for i := range costs {
		c := &costs[i]
		c.Rival = q.readers.Rival(c.Owner, q.now) // The clock still shows the beginning of the batch.
		q.pacer.Notice(c.Owner, q.now+c.Took)
		for from := 0; c.Excess() > 0 && from < len(q.askers); from++ {
			if l := q.askers[from].lanes[c.Owner]; l != nil {
				l.ordered = min(l.ordered+c.Excess(), maxOrderedUS)
			}
		}
	}
}
