package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// These tests check that one party cannot exhaust or disable a mechanism that the others depend on.

func TestSection8_1_RepeatingExecutedRequestsDoesNotHideAStarvedClient(t *testing.T) {
	const size = 3 << 10
	l := newLab(t, 4, 1, func(c *Config) { c.Interval, c.Window = 64, 128 })
	repeat := func() {
		for range 16 {
			l.offer(sizedGroup("a", 1, size), Source{Alone: true, JSON: true})
		}
	}
	l.commit(1, l.sizedBatch(1, size))
	repeat()
	l.offer(makeGroup("victim", 1), Source{Retry: true})
	var lines []string
	for n := uint64(2); l.tick < fairFactor*l.timeout(); n++ {
		l.commit(n, l.batch(n, "b", n)) // The primary serves everybody else.
		lines = append(lines, l.ticks(25)...)
		repeat()
	}
	l.want(lines, "send all: relay victim#1")
}

func TestSection4_1_OneBacklogDoesNotKeepALargeGroupOut(t *testing.T) {
	l := newLab(t, 4, 1, roomy)
	for x := range uint64(20) {
		l.offer(sizedGroup("a", 1+x, 32<<10), Source{Alone: true})
	}
	l.ticks(40)
	l.commit(1, l.sizedBatch(1, 32<<10))
	if why := l.offer(sizedGroup("a", 30, 32<<10), Source{Alone: true}); why != Overloaded {
		t.Fatalf("the client with the backlog got %s, want %s", why, Overloaded)
	}
	admitted := 0
	for _, client := range []string{"b", "c", "d", "e", "f", "g"} {
		if l.offer(sizedGroup(client, 1, 62<<10), Source{Alone: true}) == OK {
			admitted++
		}
	}
	if admitted != 3 {
		t.Errorf("%d clients with a group above their share were admitted, want 3", admitted)
	}
}

func TestSection8_2_ASlowPrimaryGainsNothingByOmittingItsStamps(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.slowFrom(func(e envelope) bool { return e.from == 0 })
	s.rewrite = func(e *envelope) {
		if m, ok := e.msg.(*message.Status); ok && e.from == 0 {
			plain := *m
			plain.Stamp, plain.Echo, e.msg = 0, 0, &plain
		}
	}
	for number := range uint64(24) {
		s.request(2, Source{Alone: true}, "alice", number)
		s.run(50, false)
	}
	s.wantView(1)
}
