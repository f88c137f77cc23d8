package driver

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/server/internal/cputime"
)

const ms, second = 1000, 1_000_000

// A bench runs a queue on a fake clock, which counts microseconds.
type bench struct {
	*Queue
	clock  int64
	alarms []alarm
}

type alarm struct {
	at int64
	do func()
}

func newBench() *bench { return &bench{Queue: NewQueue(4, 0)} }

func (b *bench) after(d int64, do func()) { b.alarms = append(b.alarms, alarm{b.clock + d, do}) }

// run works through the queue for so long.
func (b *bench) run(d int64) {
	for end := b.clock + d; b.clock < end; {
		if i := slices.IndexFunc(b.alarms, func(a alarm) bool { return a.at <= b.clock }); i >= 0 {
			do := b.alarms[i].do
			b.alarms = slices.Delete(b.alarms, i, i+1)
			do()
			continue
		}
		began := b.clock
		t, ok := b.Next()
		if !ok {
			b.clock += 100
			b.SetTime(b.clock)
			continue
		}
		t.Do()
		b.SetTime(b.clock)
		b.Took(&t, 1000*(b.clock-began))
	}
}

// A load is a client that keeps some calls going.
type load struct {
	name   string
	from   int   // from is the replica that asks.
	writes bool  // writes makes each call a batch instead of a query.
	calls  int   // calls is the number of concurrent calls, if it is more than one.
	cost   int64 // cost is the time that each call takes.
	pause  int64 // pause is the time between an answer and the next call.
}

// A tally records what a load has received.
type tally struct{ answers, used, longestWait int64 }

func (b *bench) start(l load) *tally {
	got := new(tally)
	var call func()
	call = func() {
		asked := b.clock
		answer := func() {
			got.answers, got.used, got.longestWait = got.answers+1, got.used+l.cost, max(got.longestWait, b.clock-asked)
			b.clock += l.cost
			if l.writes {
				b.Executed([]cputime.Cost{{Owner: l.name, Requests: 1, Took: l.cost}})
			}
			b.after(l.pause, call)
		}
		if l.writes {
			b.Put(Task{Do: answer})
		} else {
			b.AskFor(l.from, l.name, 0, answer)
		}
	}
	for range max(l.calls, 1) {
		call()
	}
	return got
}

func (b *bench) share(got *tally) float64 { return float64(got.used) / float64(b.clock) }

var (
	lightWriter = load{name: "light", writes: true, cost: 10, pause: ms}
	lightReader = load{name: "light", cost: 10, pause: ms}
	heavyReader = load{name: "heavy", calls: 500, cost: 9 * ms}
	listing     = load{name: cputime.Background + "heavy", cost: 10 * ms}
)

func TestAnOverdrawnLaneRestsOnlyWhileAnotherLightNameIsActive(t *testing.T) {
	for name, c := range map[string]struct {
		load, beside load
		want         float64
	}{
		"beside its own writes":      {heavyReader, load{name: "heavy", writes: true, cost: 10, pause: ms}, 1},
		"beside its own small reads": {listing, load{name: "heavy", cost: 10, pause: ms}, 1},
		"beside a writer":            {heavyReader, lightWriter, 1. / 16},
		"beside a reader":            {heavyReader, lightReader, 1. / 16},
		"beside a forwarded read":    {heavyReader, load{name: "light", from: 2, cost: 10, pause: ms}, 1. / 16},
		"a listing beside a reader":  {listing, lightReader, 1. / 8},
		"a listing beside probes":    {listing, load{name: "idle", cost: 10, pause: second}, 0.9},
		"beside another heavy name":  {load{name: "a", cost: 9 * ms}, load{name: "b", calls: 500, cost: 200}, 0.5},
		"cheap reads":                {load{name: "busy", calls: 10, cost: ordinaryQueryUS}, lightWriter, 1},
		"reads without a name":       {load{cost: 200}, lightWriter, 1},
	} {
		b := newBench()
		got := b.start(c.load)
		b.start(c.beside)
		b.run(10 * second)
		if share := b.share(got); math.Abs(share-c.want) > 0.025 {
			t.Errorf("%s: the lane got %.3f of the time, want %.3f", name, share, c.want)
		}
	}
}

// These are the floods of BenchmarkBesideAFlood and BenchmarkBesideAnEtcdFlood, as the executor sees them. The primary
// makes a name whose turns are too long rest for most of the time; package pbftd tests that too.
func TestALightClientKeepsHalfOfItsRateAtTheExecutor(t *testing.T) {
	ordered := load{name: "heavy", writes: true, cost: 50 * ms, pause: 350 * ms}
	through := func(from int) load { return load{name: "heavy", from: from, calls: 500, cost: 9 * ms} }
	for name, flood := range map[string][]load{
		"reads":                      {heavyReader},
		"reads, some ordered":        {heavyReader, ordered},
		"reads through all replicas": {through(0), through(1), through(2), through(3), ordered},
		"ordered":                    {ordered},
		"counts":                     {{name: cputime.Background + "heavy", calls: 8, cost: 200 * ms}, ordered},
		"everything":                 {heavyReader, listing, ordered},
	} {
		for _, light := range []load{lightWriter, lightReader} {
			answers := func(flood []load) float64 {
				b := newBench()
				got := b.start(light)
				for _, l := range flood {
					b.start(l)
				}
				b.run(6 * second)
				return float64(got.answers)
			}
			kept := answers(flood) / answers(nil)
			t.Logf("%s: writes %t kept %.2f", name, light.writes, kept)
			if kept < 0.6 { // This leaves a margin for the other replicas, which are busy at other moments.
				t.Errorf("%s: %+v kept %.2f of its rate, want at least 0.6", name, light, kept)
			}
		}
	}
}

func TestANameGainsNothingByAskingThroughSeveralReplicas(t *testing.T) {
	b := newBench()
	b.start(lightWriter)
	var routes []*tally
	for from := range 4 {
		routes = append(routes, b.start(load{name: "heavy", from: from, cost: 9 * ms}))
	}
	b.run(30 * second)
	for from, got := range routes {
		if share := b.share(got); math.Abs(share-1./64) > 0.005 {
			t.Errorf("the name got %.3f of the time through replica %d, want a quarter of a sixteenth", share, from)
		}
	}
}

func TestABurstWithinTheBudgetCausesNoRest(t *testing.T) {
	b := newBench()
	b.start(lightWriter)
	got := b.start(load{name: "proxy", calls: 100, cost: ms, pause: 2 * second})
	b.run(9 * second)
	if got.answers != 500 || got.longestWait > 101*ms {
		t.Errorf("%d reads waited for up to %d µs, want 500, and only for each other", got.answers, got.longestWait)
	}
}

func TestTimeThatNobodyElseWantedLeavesNoDebt(t *testing.T) {
	b := newBench()
	got := b.start(listing)
	b.run(10 * second)
	b.start(lightReader)
	b.run(10 * second)
	if got.longestWait > backgroundShare*listing.cost {
		t.Errorf("a page waited for %d µs, want no more than the rest for one page", got.longestWait)
	}
}

func TestSmallReadsDoNotStarveBehindTheirNamesBulkReads(t *testing.T) {
	const page, batch = 40 * ms, 12 * ms
	for name, c := range map[string]struct {
		beside []load
		most   int64
	}{
		"alone":               {nil, page},
		"beside a reader":     {[]load{lightReader}, page},
		"behind many batches": {[]load{{name: "proxy", writes: true, calls: 2, cost: batch}}, queryTime*page + 2*batch},
	} {
		b := newBench()
		bulk := b.start(load{name: cputime.Background + "proxy", calls: 8, cost: page})
		small := b.start(load{name: "proxy", calls: 100, cost: 10, pause: 5 * ms})
		for _, l := range c.beside {
			b.start(l)
		}
		b.run(10 * second)
		if small.longestWait > c.most+2*ms || small.answers < 5000 || b.share(bulk) < 0.12 {
			t.Errorf("%s: %d small reads waited for up to %d µs, want at most %d; the pages got %.2f of the time",
				name, small.answers, small.longestWait, c.most, b.share(bulk))
		}
	}
}

func TestAFaultyReplicaSpendsOnlyItsOwnTurns(t *testing.T) {
	b := newBench()
	for i := range 50 {
		b.start(load{name: fmt.Sprint("invented", i), from: 1, cost: 20 * ms})
	}
	b.start(load{from: 1, cost: 20 * ms})
	b.start(load{name: "victim", from: 1, cost: 20 * ms})
	got := b.start(load{name: "victim", calls: 100, cost: ordinaryQueryUS})
	b.run(4 * second)
	if share := b.share(got); share < 0.49 || b.Heavy(0, "victim") {
		t.Errorf("the name's own reads got %.2f of the time, want half, and a full budget", share)
	}
}

func TestManyNamesStarveNeitherBatchesNorPeers(t *testing.T) {
	for _, cost := range []int64{100, 15 * ms} {
		b := newBench()
		for i := range 200 {
			b.start(load{name: fmt.Sprint("name", i), cost: cost})
		}
		var peers []*tally
		for from := 1; from < 4; from++ {
			peers = append(peers, b.start(load{from: from, cost: 40 * ms}))
		}
		batches := b.start(load{name: "writer", writes: true, calls: 2, cost: 12 * ms})
		b.run(20 * second)
		if share := b.share(batches); share < 0.74 || batches.longestWait > 65*ms {
			t.Errorf("reads of %d µs: batches got %.2f of the time, and waited for up to %d µs; "+
				"want three quarters, and one slow query at most", cost, share, batches.longestWait)
		}
		for i, got := range peers {
			if share := b.share(got); share < 0.055 {
				t.Errorf("reads of %d µs: peer %d got %.3f of the time, want a sixteenth", cost, i+1, share)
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
	a := &q.askers[1].State
	lanes := func() (n int) {
		for i := range 2 * a.most {
			if a.lanes.Lookup(fmt.Sprint(i)) != nil {
				n++
			}
		}
		return n
	}
	for i := range 2 * a.most {
		q.AskFor(1, fmt.Sprint(i), 0, func() {})
		work(q)
	}
	most := lanes()
	q.SetTime(second)
	if most != a.most || lanes() > 0 {
		t.Errorf("there were %d lanes and %d remain, want %d and none", most, lanes(), a.most)
	}
}

func TestOnlyReadsMakeAWriterRest(t *testing.T) {
	for name, want := range map[string]string{"alice": "alice", cputime.Background + "alice": ""} {
		q, costs := NewQueue(4, 0), []cputime.Cost{{Owner: "writer"}}
		q.AskFor(0, name, 0, func() {})
		if q.Executed(costs); costs[0].Rival != want {
			t.Errorf("after a query of %q, the rival is %q, want %q", name, costs[0].Rival, want)
		}
	}
}
