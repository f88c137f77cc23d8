package driver

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/fair"
)

// heavyShare returns the part of ten seconds that goes to a name with reads of 9 ms, which it sends through the given
// number of replicas. beside is called before each step.
func heavyShare(replicas int, beside func(q *Queue)) float64 {
	const end, each = 10_000_000, 9000
	q := NewQueue(4, 0)
	var now, used int64
	for i := range 2000 {
		q.AskFor(i%replicas, "heavy", 0, func() { now, used = now+each, used+each })
	}
	for ; now < end; now += 100 {
		q.SetTime(now)
		beside(q)
		if t, ok := q.Next(); ok {
			began := now
			t.Do()
			q.SetTime(now)
			q.Took(&t, 1000*(now-began))
		}
	}
	return float64(used) / end
}

func TestAHeavyReaderRestsOnlyForOtherNames(t *testing.T) {
	writes := func(name string) func(*Queue) {
		return func(q *Queue) { q.Executed([]fair.Cost{{Owner: name}}) }
	}
	for name, c := range map[string]struct {
		replicas int
		beside   func(*Queue)
		want     float64
	}{
		"alone":                 {1, func(*Queue) {}, 1},
		"beside its own writes": {1, writes("heavy"), 1},
		"beside a writer":       {1, writes("light"), 0.0625},
		"through all replicas":  {4, writes("light"), 0.0625},
		"beside a reader":       {1, func(q *Queue) { q.AskFor(2, "light", 0, func() {}) }, 0.0625},
	} {
		if got := heavyShare(c.replicas, c.beside); got < c.want-0.03 || got > c.want+0.03 {
			t.Errorf("%s: the reader got %.3f of the time, want %.3f", name, got, c.want)
		}
	}
}

func TestAHeavyReadersRequestsCountAgainstItsReads(t *testing.T) {
	const interval = 400_000
	for name, c := range map[string]struct {
		owner       string
		took        int64 // took is the time that the owner's requests take in each interval.
		least, most float64
	}{
		"half of its share":       {"heavy", interval / 16, 0.03, 0.035},
		"all of its share":        {"heavy", interval / 8, 0.007, 0.015},
		"more than its share":     {"heavy", interval, 0.007, 0.015},
		"another name's requests": {"other", interval / 8, 0.06, 0.065},
	} {
		for _, replicas := range []int{1, 4} {
			var next int64
			got := heavyShare(replicas, func(q *Queue) {
				if q.now >= next {
					next += interval
					q.Executed([]fair.Cost{{Owner: c.owner, Took: c.took}})
				}
				q.Executed([]fair.Cost{{Owner: "light"}})
			})
			if most := c.most + 0.006*float64(replicas); got < c.least || got > most { // Each lane begins with a burst.
				t.Errorf("%s: reads through %d replicas got %.3f of the time, want %.3f to %.3f",
					name, replicas, got, c.least, most)
			}
		}
	}
}

func TestAdministratorsShareNoQueueWithClients(t *testing.T) {
	const names = 200
	q := NewQueue(4, 0)
	answered, before := 0, -1
	for i := range names {
		name, count := fmt.Sprint("name", i), 0
		for q.AskFor(0, name, 0, func() { answered++ }) {
			count++
		}
		if count == 0 && i < 50 {
			t.Fatalf("%d names have filled the queue", i)
		}
	}
	q.AskFor(0, "admin/01", 0, func() { before = answered })
	work(q)
	if before < 0 || before > names || answered != maxQueries/2 {
		t.Errorf("the administrator came after %d of %d queries, want at most one per name", before, answered)
	}
}

func TestAPeerCannotInventLanesWithoutLimit(t *testing.T) {
	q := NewQueue(4, 0)
	a := &q.askers[1]
	for i := range 2 * a.most {
		q.AskFor(1, fmt.Sprint(i), 0, func() {})
		work(q)
	}
	most := len(a.lanes)
	if q.SetTime(sweepUS); most > a.most+2 || len(a.lanes) > 0 {
		t.Errorf("there were %d lanes and %d remain, want about %d and none", most, len(a.lanes), a.most)
	}
}

func TestOnlyReadsMakeAWriterRest(t *testing.T) {
	for name, want := range map[string]string{"alice": "alice", fair.Background + "alice": ""} {
		q, costs := NewQueue(4, 0), []fair.Cost{{Owner: "writer"}}
		q.AskFor(0, name, 0, func() {})
		if q.Executed(costs); costs[0].Rival != want {
			t.Errorf("after a query of %q, the rival is %q, want %q", name, costs[0].Rival, want)
		}
	}
}

func TestLightQueriesPassAHeavyOneButDoNotStarveIt(t *testing.T) {
	q, light, passed := NewQueue(4, 0), 0, -1
	q.Charge(0, "heavy", 100_000)
	q.AskFor(0, "heavy", 0, func() { passed = light })
	for range 100 {
		q.AskFor(0, "light", 0, func() { light++ })
	}
	for task, ok := q.Next(); ok; task, ok = q.Next() {
		task.Do()
	}
	if passed != 32 {
		t.Errorf("the heavy query ran after %d light ones, want 32", passed)
	}
}

func TestALightReaderSavesTimeForOneBurst(t *testing.T) {
	for _, c := range []struct {
		name                string
		from, seconds, idle int
		want                int // want is the length of the burst, in milliseconds.
	}{
		{"proxy", 0, 0, 0, 20},
		{"proxy", 0, 1, 0, 51},
		{"proxy", 0, 60, 0, 145},
		{"proxy", 0, 60, 20, 20},
		{"proxy", 1, 60, 0, 20},
		{fair.Background + "proxy", 0, 60, 0, 20},
	} {
		q := NewQueue(4, 0)
		for i := range c.seconds + c.idle {
			if i < c.seconds {
				q.Charge(c.from, c.name, 100)
			}
			q.SetTime(q.now + 1_000_000)
		}
		got := -1
		for ; got < 1000 && q.askers[c.from].lane(c.name).RestsUntil() <= q.now; got++ {
			q.Executed([]fair.Cost{{Owner: "light"}})
			q.Charge(c.from, c.name, 1000+ordinaryQueryUS)
			if got >= 20 && !q.Heavy(c.from, c.name) {
				t.Fatalf("%+v: after %d ms, the name's reads may still run ahead of a batch", c, got)
			}
		}
		if got != c.want {
			t.Errorf("%+v: the name was paused after %d ms of reads", c, got)
		}
	}
}

func TestSavingsDoNotRaiseAReadersShare(t *testing.T) {
	for perSecond, wantPause := range map[int64]bool{100: false, 130: true} { // Each read takes a millisecond.
		q, paused := NewQueue(4, 0), false
		q.Charge(0, "reader", 0) // The name begins by saving for five seconds.
		for i := range 60 * perSecond {
			q.SetTime(i/perSecond*1_000_000 + i%perSecond*800_000/perSecond + 5_000_000)
			q.Executed([]fair.Cost{{Owner: "light"}})
			q.Charge(0, "reader", 1000+ordinaryQueryUS)
			paused = paused || q.askers[0].lane("reader").RestsUntil() > q.now
		}
		if paused != wantPause {
			t.Errorf("at %d reads per second, paused is %t, want %t", perSecond, paused, wantPause)
		}
	}
}

// A backlog keeps a queue busy with batches of 12 ms, and with readers that ask again as soon as they are answered.
type backlog struct {
	*Queue
	now, took int64 // Both are in microseconds.
	batches   int
}

// A steadyReader records the time that its queries have used, and the most batches for which one of them has waited.
type steadyReader struct {
	used   int64
	waited int
}

// read adds a reader whose queries take cost microseconds each.
func (b *backlog) read(from int, name string, cost int64) *steadyReader {
	r := new(steadyReader)
	var ask func()
	ask = func() {
		since := b.batches
		b.AskFor(from, name, 0, func() {
			b.took, r.used, r.waited = cost, r.used+cost, max(r.waited, b.batches-since)
			ask()
		})
	}
	ask()
	return r
}

// run executes 3,000 batches, and returns the longest time between two of them.
func (b *backlog) run() (longest int64) {
	var ended int64
	var batch func()
	batch = func() {
		b.took, b.batches = 12_000, b.batches+1
		longest, ended = max(longest, b.now-ended), b.now+b.took
		b.Put(Task{Do: batch})
	}
	for b.Put(Task{Do: batch}); b.batches < 3000; {
		x, _ := b.Next()
		x.Do()
		b.now += b.took
		b.SetTime(b.now)
		b.Took(&x, b.took*1000)
	}
	return longest
}

func TestSmallReadsDoNotWaitWhileBatchesMakeUpForABulkRead(t *testing.T) {
	b := &backlog{Queue: NewQueue(4, 0)}
	bulk, small := b.read(0, fair.Background+"proxy", 40_000), b.read(0, "proxy", 10)
	if b.run(); small.used == 0 || small.waited > 2 {
		t.Errorf("small reads ran for %d µs, and one waited for %d batches, want at most 2", small.used, small.waited)
	}
	if percent := 100 * bulk.used / b.now; percent < 24 || percent > 25 {
		t.Errorf("bulk reads got %d%% of the time, want a quarter", percent)
	}
}

func TestOnlyDirectReadsOfLightNamesBorrowTime(t *testing.T) {
	for _, c := range []struct {
		from    int
		name    string
		borrows bool
	}{
		{0, "light", true},
		{1, "light", false},
		{0, fair.Background + "light", false},
		{0, "", false},
		{0, "heavy", false},
	} {
		q := NewQueue(4, 0)
		q.Charge(0, "heavy", 500_000)
		q.AskFor(c.from, c.name, 0, func() {})
		q.Put(Task{})
		q.Took(&Task{Query: true}, 40e6) // One short batch does not make up for this query.
		q.Took(&Task{}, 12e6)
		if next, _ := q.Next(); next.Query != c.borrows {
			t.Errorf("a read of %q from replica %d ran before the batch: %t, want %t", c.name, c.from, next.Query, c.borrows)
		}
	}
}

func TestManyLightNamesStarveNeitherBatchesNorPeers(t *testing.T) {
	for _, cost := range []int64{100, 15_000} {
		b := &backlog{Queue: NewQueue(4, 0)}
		for i := range 200 {
			b.read(0, fmt.Sprint("name", i), cost)
		}
		peers := []*steadyReader{b.read(1, "", 40_000), b.read(2, "", 40_000), b.read(3, "", 40_000)}
		if gap := b.run(); gap > 44_000 {
			t.Errorf("reads of %d µs: a batch waited %d µs, want at most its share and one query", cost, gap)
		}
		if percent := 100 - 100*12_000*int64(b.batches)/b.now; percent > 26 {
			t.Errorf("reads of %d µs: queries got %d%% of the time, want a quarter", cost, percent)
		}
		for i, r := range peers {
			if percent := 100 * r.used / b.now; percent < 5 {
				t.Errorf("reads of %d µs: peer %d got %d%% of the time, want at least 5%%", cost, i+1, percent)
			}
		}
	}
}
