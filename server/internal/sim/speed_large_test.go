package sim

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// lightlyLoaded returns a world of n replicas, whose only client sends about ten requests per second.
func lightlyLoaded(n int) *world {
	return withDefaults(n, 10*millisecond, func(p *Plan) {
		p.Clients = []ClientPlan{steady(ModeStream)}
		p.Clients[0].Pause = 100 * millisecond
		p.Interval, p.Window = 16, 64 // Even a short run passes a checkpoint.
	})
}

// trafficMeter measures messages as the transport of a large cluster sends them. The simulated network always charges
// for a whole certificate, whereas the transport leaves it out of a replica's own view change. The whole message
// follows only if the receiver has not seen all the votes.
type trafficMeter map[seenVote]bool

type seenVote struct {
	by   int
	vote message.Checkpoint
}

func (seen trafficMeter) size(from, to int, m message.Message) int {
	size, _ := sizeOf(m)
	switch m := m.(type) {
	case *message.Checkpoint:
		seen[seenVote{from, *m}], seen[seenVote{to, *m}] = true, true
	case *message.ViewChange:
		if int(m.Replica) != from {
			break
		}
		abridged, _ := sizeOf(&message.ViewChange{P: m.P, Q: m.Q})
		if slices.ContainsFunc(m.Certificate.Votes, func(v message.Checkpoint) bool { return !seen[seenVote{to, v}] }) {
			return abridged + size
		}
		return abridged
	}
	return size
}

// failoverBytes returns the number of bytes that n replicas exchange between the death of their primary and the first
// answer in the next view. The primary dies after a checkpoint.
func failoverBytes(t *testing.T, n int) (total int) {
	// A view change repeats the votes for every batch since the checkpoint, so all runs must have equally many of those.
	// The client pauses at random, which rules out a fixed time of death.
	const answered = 20
	w := lightlyLoaded(n)
	var death int64
	w.every(0, millisecond, func() {
		if death == 0 && w.clients[0].answered >= answered {
			death = w.now
			w.beginFault(&Fault{Kind: Stop, Nodes: []int{0}})
		}
	})

	meter, certified, votes := trafficMeter{}, false, 0
	w.net.drop = func(from, to int, m message.Message) bool {
		if size := meter.size(from, to, m); death != 0 && to != 0 {
			total += size
			if v, ok := m.(*message.ViewChange); ok && v.H > 0 {
				certified = true
				if whole, _ := sizeOf(v); size >= whole {
					votes += len(v.Certificate.Votes)
				}
			}
		}
		w.done = w.done || w.clients[0].answered > answered
		return false
	}
	w.runUntil(t, 10*oneSecond)

	if w.clients[0].answered <= answered || w.now > death+4*oneSecond {
		t.Errorf("%d replicas did not replace their dead primary within 4 s", n)
	}
	if !certified {
		t.Errorf("none of the view changes of %d replicas had a certificate", n)
	}
	if votes > n*n { // In the total, the periodic messages could hide this cubic term.
		t.Errorf("the view changes of %d replicas carried %d checkpoint votes, want at most %d", n, votes, n*n)
	}
	return total
}

func TestTheTrafficOfAFailoverGrowsAtMostQuadratically(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const few, many = 13, 31
	small, large := failoverBytes(t, few), failoverBytes(t, many)
	t.Logf("%d replicas sent %d bytes, and %d sent %d", few, small, many, large)
	links := func(n int) int { return (n - 1) * (n - 2) } // These are the links between the survivors.

	// The two runs can differ by one round of relays. Cubic growth would add 138 %.
	const marginPercent = 10
	if limit := small * links(many) / links(few) * (100 + marginPercent) / 100; large > limit {
		t.Errorf("%d replicas sent %d bytes, want at most %d", many, large, limit)
	}
}

func TestTheTrafficOfARequestGrowsWithTheNumberOfPairs(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const warmUp, requests = 4, 16 // The requests span one checkpoint interval.
	perPair := func(n int) (total int) {
		w := lightlyLoaded(n)
		w.net.drop = func(_, _ int, m message.Message) bool {
			if size, _ := sizeOf(m); w.clients[0].answered >= warmUp {
				total += size
			}
			w.done = w.done || w.clients[0].answered >= warmUp+requests
			return false
		}
		w.runUntil(t, 10*oneSecond)
		if got := w.clients[0].answered; got != warmUp+requests {
			t.Fatalf("%d replicas answered %d requests, want %d", n, got, warmUp+requests)
		}
		return total / requests / (n * (n - 1))
	}
	small, large := perPair(13), perPair(31)
	t.Logf("a request costs %d bytes per pair with 13 replicas, and %d with 31", small, large)
	// The margin covers the periodic messages, whose share varies with the client's random pauses. Cubic growth would
	// more than double the figure.
	if limit := small * 6 / 5; large > limit {
		t.Errorf("a request costs %d bytes per pair with 31 replicas, want at most %d", large, limit)
	}
}

// The backups of a large cluster probe each other less often, but must still tell a slow primary from a slow network.
func TestALargeClusterBlamesThePrimaryOnlyForItsOwnDelay(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const n = 31
	for _, slowed := range []int{1, n} {
		w := lightlyLoaded(n)
		w.at(2*oneSecond, func() {
			for i := range slowed {
				w.net.lag[i] = 200 * millisecond
			}
		})
		w.runUntil(t, 12*oneSecond)
		if replaced := w.causes() != "[]"; replaced != (slowed == 1) {
			t.Errorf("with %d of %d replicas slowed down, the view changes were %s", slowed, n, w.causes())
		}
	}
}
