package sim

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// These tests try the covers under which a lying primary might hold requests without being replaced, and check that
// denying a cover to a liar does not harm a correct primary.

// beyondQuota returns a group that execution skips without a record, because the client has no id to spare for it.
func (c *client) beyondQuota(id, requests, size int) request.GroupView {
	g := request.Group{Client: fmt.Sprint(c.name, "/", id), Session: 7}
	op := bytes.Repeat([]byte{'x'}, size)
	for number := range uint64(requests) {
		g.Requests = append(g.Requests, newRequest(number, op))
		c.w.check.history.issued[requestKey{g.Client, number}] = issuedRequest{string(op), g.Session}
	}
	return c.w.keys.signGroupAs(&g, c.name)
}

func withSecondClient(p *Plan) { p.Clients = append(p.Clients, withOneID(steady(ModeStream))) }

// The liar has no client's key, but has been sent a few groups that it can order again and again.
func TestL12ARepeatedRefusedGroupIsNoExcuse(t *testing.T) {
	longtest.Slow(t)
	for _, groups := range []int{1, 4} {
		s := setting{4, nearby, ModeUnary}
		w := s.world(0, withSecondClient)
		w.clients[1].plan.Pause = oneSecond
		w.silenceTurns(liesAt - oneSecond)
		w.at(liesAt, func() { holdsFor(6000, 6000)(w, s) })
		for id := range groups {
			refused := w.clients[1].beyondQuota(id, 128, 64)
			w.every(liesAt, millisecond, func() {
				if h := w.hosts[0]; h.liar.leads() {
					h.enqueueMessage(1, &message.Relay{Group: refused})
				}
			})
		}

		longest := w.longestWait(0, liesAt)
		w.runUntil(t, liesAt+4*oneSecond)
		t.Logf("%d groups: longest %s %s", groups, us(*longest), w.causes())
		if w.live.highestView() != 1 || *longest > 2500*millisecond {
			t.Errorf("L12 at %s: the view is %d, want 1 after a pause of at most 2.5 s", us(w.now), w.live.highestView())
		}
	}
}

// A correct primary cannot tell these groups from new ones, so it orders them whenever they are relayed.
func TestL9ABackupCannotDeposeThePrimaryByRepeatingRefusedGroups(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct{ groups, size int }{{1, 200 << 10}, {1, 12 << 10}, {1, 3 << 10}, {16, 3 << 10}} {
		eachSetting(t, fmt.Sprint(c), func(t *testing.T, s setting) {
			w := s.world(3, func(p *Plan) {
				withSecondClient(p)
				p.Clients[1].Pause = oneSecond
				p.Net.Rate = 20 * mbit
			})
			w.keepAccusing(3)
			for id := range c.groups {
				refused := w.clients[1].beyondQuota(id, 1, c.size)
				w.every(liesAt, 2*millisecond, func() { w.hosts[0].enqueueMessage(3, &message.Relay{Group: refused}) })
			}

			w.runUntil(t, liesAt+6*oneSecond)
			if w.live.highestView() > 0 {
				t.Errorf("L9 at %s: a correct primary was deposed %s", us(w.now), w.causes())
			}
		})
	}
}

func writing(size int, rate int64) func(*Plan) {
	return func(p *Plan) {
		p.Application, p.StateBytes, p.Net.Rate = "kv", 4<<20, rate
		p.Clients[0].OpBytes = size
	}
}

// The liar answers just before the client would retry, so only a witness exposes it.
func TestL12ALargeWriteBringsAWitness(t *testing.T) {
	longtest.Slow(t)
	s := setting{4, nearby, ModeStream}
	for _, size := range []int{20 << 10, 100 << 10} {
		w := s.world(0, func(p *Plan) {
			writing(size, 1000*mbit)(p)
			p.Retry = 4 * oneSecond
		})
		w.at(liesAt, func() { holdsFor(3800, 3800)(w, s) })
		w.runUntil(t, liesAt+8*oneSecond)
		if w.live.highestView() != 1 {
			t.Errorf("L12: with writes of %d bytes, the view is %d, want 1", size, w.live.highestView())
		}
	}
}

func TestL9CopiesOfLargeWritesDoNotDeposeAPrimaryOnThinLinks(t *testing.T) {
	longtest.Slow(t)
	const slowestLink = 33 * mbit / 10 // The deadlines allow for no slower one.
	witnesses := 0
	for _, size := range []int{20 << 10, 120 << 10} {
		for _, rate := range []int64{slowestLink, 10 * mbit} {
			eachSetting(t, fmt.Sprint(size, " bytes at ", rate), func(t *testing.T, s setting) {
				s.mode = ModeStream
				w := s.world(3, writing(size, rate))
				w.keepAccusing(3)
				w.runUntil(t, 20*oneSecond)

				witnesses += w.cover["witnesses brought by clients"]
				if w.live.highestView() > 0 {
					t.Errorf("L9 at %s: a correct primary was deposed %s", us(w.now), w.causes())
				}
			})
		}
	}
	if witnesses == 0 {
		t.Error("no client brought a witness")
	}
}
