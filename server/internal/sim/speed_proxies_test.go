package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// These tests run the deployment that the manual teaches, in which callers share a proxy, and proxies share a name
// (flow-control.md section 8.4). Run them with -v to see the figures in flow-control.md.

// proxying returns a proxy whose callers make the given number of small writes per second.
func proxying(perSecond int64) ClientPlan {
	c := putting(200, 512)
	c.proxy.on = true
	c.Pause = oneSecond / perSecond
	return c
}

// withUploads makes one in every so many of a proxy's calls an upload, and lets calls arrive together.
func withUploads(c ClientPlan, size, every int) ClientPlan {
	c.proxy.uploadBytes, c.proxy.uploadEvery = size, every
	c.Group, c.Pause = 3, 2*c.Pause
	return c
}

// uploading returns a proxy whose callers each upload one value after another.
func uploading(size, callers int) ClientPlan {
	c := putting(size, callers)
	c.proxy.on = true
	return c
}

// withProxies replaces client 0 with proxies that share a name, after the other edits.
func withProxies(edit func(*Plan), proxies ...ClientPlan) func(*Plan) {
	return func(p *Plan) {
		if edit != nil {
			edit(p)
		}

		p.Application, p.StateBytes, p.Limits.IdempotencyKeys = "kv", 16<<20, true
		others := p.Clients[1:]
		p.Clients = nil
		for i, c := range proxies {
			c.sharesName = i > 0
			p.Clients = append(p.Clients, c)
		}
		p.Clients = append(p.Clients, others...)
	}
}

func onLinksOf(rate int64) func(*Plan) { return func(p *Plan) { p.Net.Rate = rate } }

func TestL10SmallWritesMerelyWaitBehindTheUploadsOfTheirName(t *testing.T) {
	t.Parallel()
	small := proxying(100)
	small.Window = 50
	w := setting{4, nearby, ModeStream}.world(3, withProxies(onLinksOf(20*mbit), small, uploading(200<<10, 4)))
	longest := w.longestWait(0, 0)
	w.runUntil(t, 7*oneSecond)

	// The links carry the four uploads in a second.
	t.Logf("longest %s, after %d uploads", us(*longest), w.clients[1].answered)
	if *longest > 2500*millisecond || w.clients[1].answered < 15 || w.live.highestView() > 0 {
		t.Errorf("L10 at %s: want a wait of at most 2.5 s, 15 uploads and no view change %s", us(w.now), w.causes())
	}
}

// wantCallerServed has the primary lie to the callers of client 0, and expects it to be replaced in time.
func wantCallerServed(t *testing.T, s setting, plan func(*Plan), lie func(*world), boundMS int64) {
	t.Helper()
	w := s.world(0, plan)
	_, longest := waitsUnder(t, w, func() { lie(w) }, (boundMS+1000)*millisecond)
	if w.live.highestView() != 1 || longest > boundMS*millisecond {
		t.Errorf("L12 at %s: the view is %d, want 1 after at most %d ms", us(w.now), w.live.highestView(), boundMS)
	}
}

func TestL12ALiarCannotIgnoreOneCallerOfAProxy(t *testing.T) {
	t.Parallel()
	plan := withProxies(nil, proxying(60), proxying(60))
	wantCallerServed(t, setting{4, nearby, ModeStream}, plan, ignoreOneRequest, 2000)
}

func TestL12AProxysOtherCallersAreNoExcuse(t *testing.T) {
	longtest.Slow(t)
	near, far := setting{4, nearby, ModeStream}, setting{7, distant, ModeStream}
	mixed := withUploads(proxying(40), 20<<10, 20)
	for _, c := range []struct {
		name  string
		s     setting
		plan  func(*Plan)
		bound int64 // bound limits the longest wait, in milliseconds.
	}{
		{"2 writes a second", near, withProxies(nil, proxying(2)), 2000},
		{"20 writes a second", near, withProxies(nil, proxying(20)), 2000},
		{"80 writes a second", near, withProxies(nil, proxying(80)), 2000},
		{"150 writes a second", near, withProxies(nil, proxying(150)), 2000},
		{"400 writes a second", near, withProxies(nil, proxying(400)), 2000},
		{"seven replicas", setting{7, nearby, ModeStream}, withProxies(nil, proxying(150)), 2000},
		{"mixed sizes", near, withProxies(nil, mixed), 2000},
		{"two proxies", near, withProxies(nil, proxying(150), proxying(150)), 2000},
		{"a second proxy that uploads", near, withProxies(onLinksOf(200*mbit), proxying(40), uploading(64<<10, 1)), 4000},
		{"a flood and 2 writes a second", near, withProxies(usualFlood, proxying(2)), 4000},
		{"a flood and 40 writes a second", near, withProxies(usualFlood, proxying(40)), 4000},
		{"a flood and 150 writes a second", near, withProxies(usualFlood, proxying(150)), 4000},
		{"a flood and mixed sizes", near, withProxies(usualFlood, mixed), 4000},
		{"a flood and two proxies", near, withProxies(usualFlood, proxying(40), proxying(40)), 4000},
		{"a distance", far, withProxies(nil, proxying(40)), 4000},
		{"a flood at a distance", far, withProxies(usualFlood, proxying(40)), 7000},
	} {
		t.Run(c.name, func(t *testing.T) { wantCallerServed(t, c.s, c.plan, ignoreOneSmallWrite, c.bound) })
	}
}

// ignoreOneSmallWrite is like ignoreOneRequest, but waits for a write that has a small group to itself.
func ignoreOneSmallWrite(w *world) {
	c := w.clients[0]
	var victim *uint64
	ignoreGroups(w, func(first uint64, size, count int) bool {
		if victim == nil && size <= 4<<10 && count == 1 && c.find(first) != nil {
			victim = &first
		}
		return victim != nil && first == *victim
	})
}

// Nobody is faulty, except for a backup that accuses all the time.
func TestL9ProxiesDoNotDeposeACorrectPrimary(t *testing.T) {
	longtest.Slow(t)
	thin := onLinksOf(20 * mbit)
	mixed := withUploads(proxying(100), 100<<10, 8)
	mixed.Window = 64
	noRoom := func(p *Plan) {
		usualFlood(p)
		p.MaxPending = 64
	}

	for _, c := range []struct {
		name  string
		plan  func(*Plan)
		begin func(*world)
	}{
		{"uploads of 1 MB", withProxies(thin, proxying(50), uploading(1000<<10, 2)), nil},
		{"mixed sizes", withProxies(thin, mixed, mixed), nil},
		{"a flood", withProxies(usualFlood, mixed, proxying(50)), nil},
		{"no room", withProxies(noRoom, proxying(100), mixed), nil},
		{"lost messages", withProxies(thin, proxying(100), mixed), func(w *world) { w.plan.Net.Loss = 0.05 }},
		{"a backup on a thin link", withProxies(usualFlood, proxying(100)), func(w *world) {
			w.net.up[2].rate, w.net.down[2].rate = 5*mbit, 5*mbit
		}},
		{"slow disks", withProxies(thin, mixed, mixed), func(w *world) { w.plan.Disk = 300 * millisecond }},
		{"the primary pauses", withProxies(usualFlood, proxying(100)), func(w *world) {
			w.every(w.now, 3*oneSecond, func() { w.pauseFor(0, 600*millisecond) })
		}},
		{"the primary executes slowly", withProxies(thin, proxying(100), mixed), slowPrimary},
	} {
		for _, delay := range []int64{nearby, distant} {
			t.Run(fmt.Sprint(c.name, " at ", us(delay)), func(t *testing.T) {
				wantPrimaryKept(t, setting{4, delay, ModeStream}, c.plan, c.begin, longtest.Pick[int64](10, 30)*oneSecond)
			})
		}
	}
}

// Another name's writes repay most of the liar's debt, but do not saturate the cluster.
func TestL12UsefulWorkBelowSaturationIsNoExcuseForPassingARequestOver(t *testing.T) {
	t.Parallel()
	s := setting{4, nearby, ModeUnary}
	wantCallerServed(t, s, func(p *Plan) {
		p.Application, p.StateBytes = "kv", 4<<20
		p.Clients = append(p.Clients, proxying(130))
	}, func(w *world) { holdsFor(60_000, 60_000)(w, s) }, 2000)
}
