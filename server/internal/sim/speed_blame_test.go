package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// holdRequests makes the faulty primary 0 keep every request from its core until the given time has passed since the
// request first arrived. It votes like a correct replica.
func holdRequests(w *world, from, hold int64) {
	h := w.hosts[0]
	type key struct {
		client string
		number uint64
	}
	due := map[key]int64{}
	w.at(from, func() {
		check := h.loop.Filter
		h.loop.Filter = func(in *consensus.Input) bool {
			g := &in.Group
			if m, ok := in.Msg.(*message.Relay); ok && in.Kind == consensus.InMessage {
				g = &m.Group
			} else if in.Kind != consensus.InRequest {
				return check(in)
			}
			k, wait := key{string(g.Client), g.FirstNumber()}, hold
			if r, decoy := g.Rejoin(); decoy {
				k.number, wait = r.Nonce, 0 // The primary orders its own requests at once.
			}
			if _, ok := due[k]; !ok {
				due[k] = w.now + wait
				later := *in
				w.at(due[k], func() { h.enqueueInput(later) })
			}
			return w.now >= due[k] && check(in)
		}
	})
}

// blameViaBudget makes the given backups blame an idle primary. The client asks each for the stored result of a large
// request, which overdraws the backup's budget for relays, and then gives it a small request without the flag Alone.
func blameViaBudget(c *client, large request.GroupView, number uint64, backups ...int) {
	small := c.signed(c.name, c.session, number, 1)
	for _, to := range backups {
		c.sendGroup(to, large, consensus.Source{Alone: true, JSON: true})
		c.w.after(50*millisecond, func() { c.sendGroup(to, small, consensus.Source{}) })
	}
}

// prepareLargeRequest has one large request and a few small ones executed, and returns the large one.
func prepareLargeRequest(c *client, at int64) request.GroupView {
	large := c.signed(c.name, c.session, 1, 200<<10)
	c.w.at(at, func() { c.sendGroup(0, large, consensus.Source{}) })
	for i := range int64(30) {
		c.w.at(at+(i+5)*50*millisecond, func() {
			c.sendGroup(0, c.signed(c.name, c.session, uint64(2+i), 1), consensus.Source{})
		})
	}
	return large
}

// A correct primary must not be blamed for a relay that the budget held back.
func TestAClientCannotDeposeCorrectPrimaries(t *testing.T) {
	longtest.Slow(t)
	for _, n := range []int{4, 7, 13} {
		w := withDefaults(n, 25*millisecond, func(p *Plan) { p.Limits.Signed, p.Clients = true, []ClientPlan{manual} })
		c, number := w.clients[0], uint64(100)
		large := prepareLargeRequest(c, 4*oneSecond)
		w.every(10*oneSecond, 5*oneSecond, func() {
			var backups []int
			for i := range w.plan.F() + 1 {
				backups = append(backups, (w.hosts[0].core.Info().Primary+1+i)%n)
			}
			number++
			blameViaBudget(c, large, number, backups...)
		})
		w.runUntil(t, 70*oneSecond)
		if view := w.live.highestView(); view > 0 {
			t.Errorf("n=%d: one client replaced %d correct primaries in a minute %s", n, view, w.causes())
		}
	}
}

// shadow makes the given backups wait for a request that the primary drops as a duplicate. The request belongs to a
// client id beyond its name's quota, so execution skips it and its number stays open. The faulty backup keeps another
// version of the request pending at the primary. The function returns a way to stop.
func shadow(w *world, liar *Liar, owner *client, id string, timed bool, backups ...int) (stop func()) {
	stopped := false
	atPrimary, atBackups := owner.signed(id, 1, 1, 1), owner.signed(id, 2, 1, 1)
	var repeat func()
	repeat = func() {
		if !stopped {
			liar.Send(liar.h.core.Info().Primary, &message.Relay{Group: atPrimary})
			w.after(millisecond/2, repeat)
		}
	}
	repeat()
	w.after(200*millisecond, func() {
		for _, to := range backups {
			liar.Send(to, &message.Relay{Group: atBackups, Watch: true})
			if !timed { // A decoy hides the group from a backup that times only its newest one.
				liar.Send(to, &message.Relay{Group: liar.rejoinGroup(99, uint64(w.now)), Watch: true})
			}
		}
	})
	return func() { stopped = true }
}

// Section 7.2 says that fewer than f+1 replicas cannot make anybody change views.
func TestAFaultyBackupCannotDeposeCorrectPrimaries(t *testing.T) {
	longtest.Slow(t)
	const faulty = 3
	w := withDefaults(4, 25*millisecond, func(p *Plan) {
		p.Limits.Signed, p.Liars = true, []LiarPlan{{Replica: faulty}}
		p.Clients = []ClientPlan{steady(ModeStream), withOneID(manual)}
	})
	liar, owner := w.hosts[faulty].liar, w.clients[1]
	w.at(4*oneSecond, func() { owner.sendGroup(0, owner.signed(owner.name, 1, 1, 1), consensus.Source{}) })
	view, began, stop := uint64(0), int64(0), func() {}
	var changes []string
	w.every(6*oneSecond, 100*millisecond, func() {
		now := w.live.highestView()
		if now != view {
			changes = append(changes, us(w.now))
		}
		if began == 0 || now != view || w.now > began+10*oneSecond {
			stop()
			view, began = now, w.now
			if !liar.leads() {
				stop = shadow(w, liar, owner, fmt.Sprint(owner.name, "/", w.now), true, liar.Correct()...)
			}
		}
	})
	w.runUntil(t, 66*oneSecond)
	if view > 0 {
		t.Errorf("L9: one faulty backup replaced %d correct primaries, at %v %s; it is now the primary: %t",
			view, changes, w.causes(), liar.leads())
	}
}

// If a correct backup left the view alone, every quorum would need the faulty backup's votes from then on.
func TestAFaultyBackupCannotSlowACorrectPrimary(t *testing.T) {
	longtest.Slow(t)
	const faulty, stranded = 3, 2
	for _, cause := range []string{"nothing", "an outage in one direction", "the faulty backup"} {
		t.Run(cause, func(t *testing.T) {
			const slowFrom, end = 20 * oneSecond, 140 * oneSecond
			w := withDefaults(4, 25*millisecond, func(p *Plan) {
				p.Limits.Signed, p.Liars = true, []LiarPlan{{Replica: faulty}}
				p.Clients = []ClientPlan{steady(ModeStream), withOneID(manual), steady(ModeUnary)}
			})
			liar, owner := w.hosts[faulty].liar, w.clients[1]
			w.at(1, func() { w.clients[2].gateway = stranded })
			w.at(4*oneSecond, func() { owner.sendGroup(0, owner.signed(owner.name, 1, 1, 1), consensus.Source{}) })
			mute := func(from, to int) bool { return from == stranded && to < w.plan.N }
			switch cause {
			case "an outage in one direction":
				w.at(10*oneSecond, func() { w.net.changeCuts(+1, mute) })
				w.at(19*oneSecond, func() { w.net.changeCuts(-1, mute) })
			case "the faulty backup":
				w.at(10*oneSecond, func() { w.after(9*oneSecond, shadow(w, liar, owner, owner.name+"/x", false, stranded)) })
			}
			liar.behaviours = []Behaviour{&scripted{send: func(l *Liar, to int, m message.Message) message.Message {
				if phase := phaseOf(m); w.now >= slowFrom && (phase == "prepare" || phase == "commit") {
					w.after(1700*millisecond, func() { l.Send(to, m) })
					return nil
				}
				return m
			}}}
			before, after := w.rate(6*oneSecond, 10*oneSecond), w.rate(slowFrom+10*oneSecond, end)
			w.runUntil(t, end)
			t.Logf("view %d, replica %d is %s, %.1f answers per second before and %.2f after %s", w.live.highestView(),
				stranded, w.hosts[stranded].status, before(), after(), w.causes())
			if after() < 0.6*before() {
				t.Errorf("L13 at %s: a faulty backup held the throughput to %.3f", us(w.now), after()/before())
			}
		})
	}
}

// A primary that orders requests of its own shows progress, so only the deadline for each request binds it.
func TestL12APrimaryCanHoldARequestOnlyUntilItsDeadline(t *testing.T) {
	for _, mode := range []Mode{ModeStream, ModeUnary} {
		w := withDefaults(4, 25*millisecond, func(p *Plan) {
			p.Liars, p.Clients = []LiarPlan{{Replica: 0}}, []ClientPlan{steady(mode)}
		})
		h := w.hosts[0]
		w.at(1, func() { w.clients[0].gateway = 2 })
		holdRequests(w, oneSecond, 60*oneSecond)
		w.every(oneSecond, 100*millisecond, func() {
			h.enqueueMessage(1, &message.Relay{Group: h.liar.rejoinGroup(99, uint64(w.now))})
		})
		wait := w.longestWait(0, 0)
		w.runUntil(t, 12*oneSecond)
		if most := w.plan.Retry + fairFactor*int64(w.plan.Timeout)*tick + oneSecond; *wait > most {
			t.Errorf("L12 at %s: a %s request waited for %s, want at most %s", us(w.now), mode, us(*wait), us(most))
		}
	}
}

// rejoinGroup returns a request to rejoin. It needs no client's key, and has no effect if the incarnation is wrong.
func (l *Liar) rejoinGroup(incarnation uint32, nonce uint64) request.GroupView {
	r := request.Rejoin{Replica: l.Index, Incarnation: incarnation, Nonce: nonce}
	return must(r.Group(l.w.keys.groupSigner(l.w.keys.replica(l.Index))))
}
