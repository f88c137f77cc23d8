package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// A runaway is a cluster with a timer that is always due.
type runaway struct {
	*cluster
	lie func(*envelope)
}

// newRunaway starts the timer. One call has the given cost at the primary, and next to none at the backups.
func newRunaway(t *testing.T, version uint64, took int64) *runaway {
	c := &runaway{cluster: newCluster(t, 4, func(c *Config) { c.RulesVersion = version })}
	for _, n := range c.nodes {
		n.appTimers = Executed{WakeUS: 1, Fired: true, Timers: cputime.TimerUsage{Fired: 1, MayWait: true}}
		n.setWake(1, false)
	}
	c.nodes[0].appTimers.Timers.Took = took
	return c
}

// run lets time pass, and returns how often the timer has fired. It fails the test if anybody suspects the primary.
func (c *runaway) run(seconds int) (fired int) {
	c.t.Helper()
	before := len(c.nodes[0].executed)
	for range 100 * seconds {
		c.ticks(1)
		for range len(c.queue) {
			if c.lie != nil {
				c.lie(&c.queue[0])
			}
			c.deliver(0)
		}

		if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.grounds != grounds{} || n.view != 0 }); i >= 0 {
			c.t.Fatalf("replica %d suspects the primary at tick %d", i, c.tick)
		}
	}

	for _, x := range c.nodes[0].executed[before:] {
		if firesTimers(x.Batch) {
			fired++
		}
	}
	return fired
}

func firesTimers(b *message.Batch) bool {
	_, limit := rules.SplitStamp(b.Header.WallUS)
	return limit > 0
}

func (c *runaway) setLow(which ...int) {
	for i, n := range c.nodes {
		n.step(Input{Kind: InDiskSpace, LowDisk: slices.Contains(which, i)})
	}
	c.run(1)
}

func TestAPrimaryThatRestsTheTimersIsNotSuspected(t *testing.T) {
	for version, want := range map[uint64]int{rules.TimerLimitsSince - 1: 40, rules.TimerLimitsSince: 10} {
		if got := newRunaway(t, version, 60_000_000).run(20); got < want*3/4 || got > want {
			t.Errorf("under rules %d, the timer fired %d times, want about %d", version, got, want)
		}
	}
}

func TestRestingTimersHoldUpNeitherRequestsNorAdministration(t *testing.T) {
	c := newRunaway(t, rules.Latest, 60_000_000)
	c.run(1)

	c.request(0, Source{}, "alice", 1)
	primary := c.nodes[0]
	if fired := c.run(1); fired != 0 || primary.done["alice#1"] != 1 {
		t.Errorf("%d timers fired and %v was executed, want only the request", fired, primary.done)
	}

	c.setLow(0, 1, 2, 3)
	before := primary.lastExec
	primary.wake.mayWait = false
	if fired := c.run(1); fired != 0 || primary.lastExec != before+1 {
		t.Errorf("%d timers fired in %d batches, want one batch without timers", fired, primary.lastExec-before)
	}
}

func TestBatchesOfTimersDoNotPileUpBehindALongOne(t *testing.T) {
	c := newRunaway(t, rules.Latest, 0)
	primary := c.nodes[0]
	for _, n := range c.nodes {
		n.stuck = true
	}

	for number := range uint64(4) {
		c.run(1)
		c.request(0, Source{}, "alice", number)
	}

	var fires []bool
	for n := range primary.lastProposed {
		s := primary.peek(n + 1)
		fires = append(fires, firesTimers(s.body(s.digest)))
	}
	if want := []bool{true, true, false, false, false, false}; !slices.Equal(fires, want) {
		t.Errorf("whether each batch fires timers is %v, want %v", fires, want)
	}
}

func TestTimersWaitWhileNoQuorumHasDiskSpace(t *testing.T) {
	for _, version := range []uint64{rules.TimerLimitsSince - 1, rules.TimerLimitsSince} {
		c := newRunaway(t, version, 400_000)
		for _, low := range [][]int{{0, 1, 2, 3}, {3}, {2, 3}, {0}, {0, 1}, nil} {
			c.setLow(low...)
			if fired := c.run(12); (fired == 0) != (len(low) > 1) {
				t.Errorf("under rules %d, with low disks at %v, the timer fired %d times", version, low, fired)
			}
		}

		c.nodes[3].stopped = true
		c.run(3)
		c.setLow(2)
		if fired := c.run(12); fired != 0 {
			t.Errorf("under rules %d, the timer fired %d times with one replica down and another low", version, fired)
		}
	}
}

func TestALowDiskThatOnlyThePrimaryHearsOfDoesNotDeposeIt(t *testing.T) {
	c := newRunaway(t, rules.Latest, 400_000)
	c.lie = func(e *envelope) {
		if status, ok := e.msg.(*message.Status); ok && e.from == 3 && e.to == 0 {
			status.LowDisk = true
		}
	}

	c.setLow(2)
	if fired := c.run(15); fired != 0 {
		t.Errorf("the timer fired %d times, so the lie had no effect", fired)
	}
}

func TestAPrimaryMayLimitOnlyTimersThatAreExpensive(t *testing.T) {
	for took, want := range map[int64]bool{10: true, 20_000: false} {
		l := newLab(t, 4, 1, func(c *Config) {
			c.RulesVersion = rules.Latest
			c.MaxDriftUS = TickUS
			c.Interval = 32
			c.Window = 64
		})
		used := cputime.TimerUsage{Fired: 1, Took: took, Cut: true, MayWait: true}
		l.appTimers = Executed{WakeUS: 1, Fired: true, Timers: used}

		var lines []string
		for n := range uint64(2*fairFactor + 2) {
			l.commit(n+1, message.NewBatch(l.c.id, message.Header{N: n + 1, WallUS: rules.Stamp(l.c.wallUS, 1)}, nil))
			lines = append(lines, l.ticks(int(l.Replica.c.Timeout)/2)...)
		}
		if got := has(lines, "send all: view-change v1"); got != want {
			t.Errorf("with one timer of %d µs per batch, suspected is %t, want %t", took, got, want)
		}
	}
}

func TestALimitOnTimersNeedsItsRulesAndAPlausibleTime(t *testing.T) {
	for _, version := range []uint64{rules.TimerLimitsSince - 1, rules.TimerLimitsSince} {
		l := newLab(t, 4, 1, func(c *Config) { c.RulesVersion = version })
		if got := l.acceptsTime(rules.Stamp(l.c.wallUS, 0)); got != (version == rules.TimerLimitsSince) {
			t.Errorf("under rules %d, accepted is %t", version, got)
		}
		if l.acceptsTime(rules.Stamp(l.c.wallUS+60_000_000, 0)) {
			t.Errorf("under rules %d, a limit hides a wrong time", version)
		}
	}
}
