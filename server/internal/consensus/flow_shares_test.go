package consensus

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Section 7.2 allows 13T only for a client that is being served in bulk. Here the client has a single small request,
// and the primary merely repeats another one that was executed long ago.
func TestRepeatingOldRequestsIsNoExcuseForStarvingAClient(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Interval, c.Window, c.Limits.MaxBatch = 64, 128, 8192 })
	old := makeGroup("victim", 1)
	l.commit(1, l.batch(1, "victim", 1))
	l.offer(makeGroup("victim", 2), Source{Alone: true})
	for n := uint64(2); l.normal() && n < 62; n++ {
		copies := make([]request.GroupView, 12<<10/len(old.Raw))
		for i := range copies {
			copies[i] = old
		}
		l.commit(n, message.NewBatch(l.c.id, message.Header{N: n, WallUS: l.c.wallUS}, copies))
		l.ticks(int(l.timeout()) / 2)
	}
	if got := l.tick / l.Replica.c.Timeout; got > fairFactor {
		t.Errorf("the primary was suspected after %d timeouts, want %d; the client had %d request executed",
			got, fairFactor, len(l.done))
	}
}

// An idle replica hears its peers only once per sync_interval. If it took those pauses for one endless outage, it would
// accept a proposal of any age.
func TestAnIdleClusterIsNotAnOutage(t *testing.T) {
	for _, c := range []struct{ timeout, sync uint64 }{{200, 50}, {200, 150}, {90, 50}, {50, 50}} {
		s := newSpread(t, 4, 1)
		s.cluster = newCluster(t, 4, func(cfg *Config) { cfg.Timeout, cfg.SyncInterval = c.timeout, c.sync })
		s.run(12_000, false)
		oldest := int64(0)
		for age := int64(1); age <= 600; age++ {
			if s.nodes[1].acceptsTime(s.wallUS - age*1_000_000) {
				oldest = age
			}
		}
		if want := 5 + int64(c.timeout)/100; oldest > want {
			t.Errorf("with a timeout of %d ticks and a sync interval of %d, a proposal may be %d s old after two idle "+
				"minutes, want at most %d s", c.timeout, c.sync, oldest, want)
		}
	}
}

// Section 4.1 admits a client that is using less than an equal share of the limit.
func TestTwoClientsMayEachUseHalfOfTheLimit(t *testing.T) {
	const size = 4 << 10
	l := newLab(t, 4, 0, func(c *Config) { roomy(c); c.ClientWindow = 1024 })
	for x := range uint64(200) {
		l.offer(sizedGroup("first", x, size), Source{})
	}
	l.ticks(40)
	l.commitOwn()
	limit, admitted := l.backlogLimit(), 0
	for x := uint64(0); x < 200 && l.offer(sizedGroup("second", x, size), Source{}) == OK; x++ {
		admitted += size
	}
	if admitted < limit/2-2*size {
		t.Errorf("the second of two clients was refused at %d %% of the limit, want 50 %%", 100*admitted/limit)
	}
}

// A proxy that is refused pauses all its callers, who then wait for a second pass through their name's queue.
func TestAQuietClientIsAdmittedBesideBusyOnesOfItsName(t *testing.T) {
	const size = 32 << 10
	l := newOrderLab(t, 0, rules.Latest)
	for x := range uint64(12) {
		l.offer(ofSize("a/busy", x, size), Source{})
	}
	l.ticks(40)
	l.commitOwn()
	if got := l.offer(ofSize("a/busy", 12, 10), Source{}); got != Overloaded {
		t.Fatalf("a small request of the busy client got %v, want %v", got, Overloaded)
	}

	admitted := uint64(0)
	for admitted < 1000 && l.offer(ofSize("a/quiet", admitted, 100), Source{}) == OK {
		admitted++
	}
	if admitted < 30 || admitted > 100 {
		t.Errorf("the quiet client was refused after %d small requests, want between 30 and 100", admitted)
	}

	for l.lastCommitted < l.lastProposed {
		l.commitOwn()
	}
	if left := l.pend.client([]byte("a/quiet")).bytes; left != 0 {
		t.Errorf("%d bytes of executed requests still count against the quiet client", left)
	}
}

// A primary always admits a few large groups, which can take the backlog beyond twice the limit by themselves.
func TestLargeGroupsCannotLockOutTheSmallOnesOfAQuietClient(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.offer(ofSize("a/first", 0, 10), Source{}) // This is all that gets executed, so the measured rate is low.
	for x := range uint64(8) {
		l.queue("a/busy", x, 100<<10)
	}
	l.ticks(40)
	l.commitOwn()
	if backlog, limit := l.pend.own.bytes, l.backlogLimit(); backlog <= 2*limit {
		t.Fatalf("the backlog is %d bytes, want more than twice the limit of %d", backlog, limit)
	}
	if got := l.offer(ofSize("a/medium", 0, 8<<10), Source{}); got != Overloaded {
		t.Errorf("a first group of 8 KiB got %v, want %v", got, Overloaded)
	}

	// The cap is on all small groups together, so new ids gain nothing.
	admitted := 0
	for admitted < 1000 && l.offer(ofSize(fmt.Sprint("a/", admitted), 0, 1<<10), Source{}) == OK {
		admitted++
	}
	if admitted < 30 || admitted > 65 {
		t.Errorf("%d quiet clients were admitted with 1 KiB each, want between 30 and 65", admitted)
	}

	for l.lastCommitted < l.lastProposed {
		l.commitOwn()
	}
	if l.pend.ownSmall != 0 {
		t.Errorf("%d bytes of executed requests still count as pending small groups", l.pend.ownSmall)
	}
}

func TestTheCapOnAQuietClientDoesNotGrowWithTheBacklog(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	for x := range uint64(100) {
		l.queue("a/busy", x, 100<<10)
	}
	l.queue("a/other", 0, 100)

	other := l.pend.client([]byte("a/other"))
	for size, want := range map[int]bool{8 << 10: true, 32 << 10: false} {
		if got := other.hasLittlePending(size); got != want {
			t.Errorf("with another %d KiB beside a backlog of 10 MB, quiet = %v, want %v", size>>10, got, want)
		}
	}
}

// Section 4.2 says that the round robin is weighted by bytes.
func TestTheRoundRobinIsFairInBytes(t *testing.T) {
	for _, large := range []int{1 << 10, 16 << 10, 60 << 10, 200 << 10} {
		l := newLab(t, 4, 0, func(c *Config) {
			roomy(c)
			c.Interval, c.Window, c.ClientWindow, c.WindowBytes = 512, 1024, 4096, 1<<30
			c.Limits, c.MaxPending = message.Limits{MaxBatch: 8192, MaxBatchBytes: 1 << 20}, 20_000
		})
		sizes, next := map[string]int{"a": 1 << 10, "b": large}, map[string]uint64{}
		for range 40 {
			for _, name := range []string{"a", "b"} { // Keep both queues full, without involving admission.
				for c := l.pend.client([]byte(name)); c.owner.queue.Len()*sizes[name] < 2<<20; next[name]++ {
					l.pend.addGroup(c, sizedGroup(name, next[name], sizes[name]), []uint64{next[name]}, -1)
				}
			}
			l.flush()
			l.commitOwn()
		}
		a, b := l.pend.client([]byte("a")).owner.served, l.pend.client([]byte("b")).owner.served
		if a == 0 || 10*max(a, b) > 11*min(a, b) {
			t.Errorf("a client with groups of %d KiB got %.1f times the bytes of one with groups of 1 KiB",
				large>>10, float64(b)/float64(a))
		}
	}
}

// A group that a faulty peer relays without asking anybody to watch it is never executed. It must not count as a
// standing queue, or the backup refuses every burst from then on.
func TestAFaultyPeerCannotEndTheAdmissionOfBursts(t *testing.T) {
	admitted := func(planted bool) (count int) {
		l := newLab(t, 4, 1, func(c *Config) { roomy(c); c.MaxPending = 20_000 })
		if planted {
			l.hear(3, &message.Relay{Group: makeGroup("planted", 1)})
		}
		l.ticks(100)
		l.offer(makeGroup("a", 0), Source{Alone: true})
		l.ticks(10)
		l.commit(1, l.batch(1, "a", 0))
		for x := range uint64(60) {
			if l.offer(sizedGroup("a", 1+x, 16<<10), Source{Alone: true}) == OK {
				count++
			}
		}
		return count
	}
	if with, without := admitted(true), admitted(false); with < without {
		t.Errorf("a backup admits %d groups of a burst, but only %d after a faulty peer has relayed one request",
			without, with)
	}
}
