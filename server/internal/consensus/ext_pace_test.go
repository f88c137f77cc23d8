package consensus

import (
	"fmt"
	"math"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// spread is a cluster whose messages are delayed.
type spread struct {
	*cluster
	delay   func(e envelope) uint64 // delay returns a message's delay, in ticks.
	rewrite func(e *envelope)       // rewrite, if not nil, may change a message, or drop it by setting it to nil.
	due     map[uint64][]envelope
	next    uint64 // next is the number of the client's next request.
	paces   int    // paces counts the Pace messages that were sent.
}

func newSpread(t *testing.T, n int, oneWay uint64) *spread {
	c := newCluster(t, n, func(c *Config) { c.Interval, c.Window = 8, 64 })
	return &spread{cluster: c, due: map[uint64][]envelope{}, delay: func(envelope) uint64 { return oneWay }}
}

// run lets some ticks pass. If the cluster is busy, the primary gets a request twice a second.
func (s *spread) run(ticks int, busy bool) {
	for range ticks {
		if busy && s.tick%50 == 0 {
			s.request(s.nodes[len(s.nodes)-1].primary(), Source{}, "alice", s.next)
			s.next++
		}
		for _, e := range s.queue {
			if _, ok := e.msg.(*message.Pace); ok {
				s.paces++
			}
			if s.rewrite != nil {
				s.rewrite(&e)
			}
			if e.msg != nil {
				at := s.tick + s.delay(e)
				s.due[at] = append(s.due[at], e)
			}
		}
		s.queue = s.queue[:0]
		s.ticks(1)
		for _, e := range s.due[s.tick] {
			s.queue = append(s.queue, e)
			s.deliver(len(s.queue) - 1)
		}
		delete(s.due, s.tick)
	}
}

// slowFrom delays the messages for which slow returns true by 32 ticks, and all others by 2.
func (s *spread) slowFrom(slow func(e envelope) bool) {
	s.delay = func(e envelope) uint64 {
		if slow(e) {
			return 32
		}
		return 2
	}
}

// wantView checks that all running replicas are voting in the given view.
func (s *spread) wantView(view uint64) {
	s.t.Helper()
	for i, n := range s.nodes {
		if !n.stopped && (n.view != view || !n.normal()) {
			s.t.Fatalf("replica %d is %s in view %d, want normal in view %d", i, n.status, n.view, view)
		}
	}
}

func TestSection8_2_RoundTripsAreMeasuredWithStatus(t *testing.T) {
	s := newSpread(t, 4, 0)
	if _, ok := s.nodes[0].QuorumRoundTrip(); ok {
		t.Error("a round trip is known before any message")
	}
	s.delay = func(e envelope) uint64 { return 3 * uint64(max(e.from, e.to)) }
	s.run(400, false)
	for peer := 1; peer < 4; peer++ {
		want := 6 * uint64(peer)
		if got, _ := s.nodes[0].RoundTrip(peer); got != (RoundTrip{Least: want, Mean: want, Timeout: want + 1}) {
			t.Errorf("the round trip to replica %d is %+v, want %d ticks", peer, got, want)
		}
	}
	if got, _ := s.nodes[0].QuorumRoundTrip(); got.Least != 12 {
		t.Errorf("the round trip to a quorum is %+v, want 12 ticks", got)
	}
	s.delay = func(envelope) uint64 { return 20 }
	s.run(1000, false)
	if got, _ := s.nodes[0].RoundTrip(1); got.Least != 6 || got.Mean < 35 {
		t.Errorf("with a queue the round trip is %+v, want the old minimum and a mean of 40", got)
	}
	s.run(2*leastSpan*100, false)
	if got, _ := s.nodes[0].RoundTrip(1); got.Least != 40 {
		t.Errorf("a minute later the round trip is %+v, want a minimum of 40", got)
	}
}

func TestSection8_2_AnEchoFromTheFutureIsIgnored(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(2, &message.Status{Status: message.Normal, Stamp: 1, Echo: math.MaxUint64})
	if got, ok := l.RoundTrip(2); ok {
		t.Errorf("the round trip is %+v, want it to be unknown", got)
	}
}

func TestSection8_2_AnIdleClusterSendsNoPaceAndWritesNothing(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.run(300, true)
	s.run(250, false)
	s.paces = 0
	before := s.nodes[1].recorded

	s.run(3000, false)
	if written := s.nodes[1].recorded - before; s.paces > 0 || written > 0 {
		t.Errorf("an idle cluster sent %d Pace messages and wrote %d times, want neither", s.paces, written)
	}
}

func TestSection8_2_ASlowPrimaryIsReplacedWhileABackupIsDown(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.run(300, true)
	s.nodes[2].stopped = true
	s.delay = func(e envelope) uint64 {
		if e.from == 0 {
			return 70
		}
		return 2
	}
	s.run(1200, true)
	s.wantView(1)
}

func TestSection8_2_TheQueueBehindAFixedDepthIsNotThePrimarysFault(t *testing.T) {
	s := newSpread(t, 4, 20)
	s.cluster = newCluster(t, 4, func(c *Config) { c.Interval, c.Window, c.Depth = 8, 64, 1 })
	s.run(300, false)
	s.nodes[3].stopped = true // Every batch now needs all three phases.

	for range 600 {
		s.request(2, Source{Alone: true}, "alice", s.next)
		s.next++
		s.run(5, false)

		if s.nodes[2].Pace().Accused {
			t.Fatalf("a backup accuses the correct primary at tick %d", s.tick)
		}
	}
	s.wantView(0)
}

func TestSection8_2_ASingleAccuserKeepsVoting(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.slowFrom(func(e envelope) bool { return e.from == 0 && e.to == 2 })
	s.run(1200, true)
	if !s.nodes[2].Pace().Accused {
		t.Fatal("the backup with the slow link does not accuse the primary")
	}
	s.wantView(0)
	s.slowFrom(func(envelope) bool { return false })
	s.run(1500, true)
	if s.nodes[2].Pace().Accused {
		t.Error("the backup still accuses a primary that has become punctual")
	}
}

// A faulty replica that shows its accusation only to the single correct accuser must not make that replica leave
// the view alone.
func TestSection8_2_ALiarCannotStrandAnAccuser(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.slowFrom(func(e envelope) bool { return e.from == 0 && e.to == 2 })
	s.rewrite = func(e *envelope) {
		if p, ok := e.msg.(*message.Pace); ok && e.from == 3 {
			lie := *p
			lie.Slow, e.msg = e.to == 2, &lie
		}
	}
	s.run(1200, true)
	s.wantView(0)
}

func TestSection8_2_ViewChangesStopEvenIfEveryPrimaryIsSlow(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.slowFrom(func(e envelope) bool { return s.nodes[e.from].isPrimary() })
	s.run(5000, true)
	view := s.nodes[0].view
	if view < 2 || view > 4 {
		t.Fatalf("the view is %d, want 2 to 4", view)
	}
	s.run(3000, true)
	s.wantView(view)

	// The leniency ends with its cause, so the next slow primary is judged strictly.
	s.slowFrom(func(envelope) bool { return false })
	s.run(4000, true)
	slow := s.nodes[0].primary()
	s.slowFrom(func(e envelope) bool { return e.from == slow })
	s.run(1000, true)
	s.wantView(view + 1)
}

func TestSection8_2_APeerGetsOnlyAFewTransfersForTrials(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	var padded int
	for i := range uint64(50) {
		if has(l.hear(2, &message.Pace{Ask: i + 1, Trial: message.MaxPadding}), "padding=262144") {
			padded++
		}
	}
	if padded != 2 {
		t.Errorf("the peer got %d transfers, want 2", padded)
	}
}

// fillLinks gives each replica a link with the given rate, in bytes per tick, and keeps more requests in flight
// than the primary's link can carry in half a second.
func (s *spread) fillLinks(rates [4]uint64, ticks int) {
	var busyUntil [4]uint64 // This is measured in bytes since the start.
	s.delay = func(e envelope) uint64 {
		size := 50
		switch m := e.msg.(type) {
		case *message.PrePrepare:
			size += len(m.Batch.Body)
		case *message.Body:
			size += len(m.Batch.Body)
		case *message.Pace:
			size += len(m.Padding)
		}
		rate := rates[e.from]
		busyUntil[e.from] = max(busyUntil[e.from], s.tick*rate) + uint64(size)
		return busyUntil[e.from]/rate - s.tick + 2
	}
	for range ticks {
		if primary := s.nodes[s.nodes[3].primary()]; primary.pend.requests < 12 {
			large := request.Group{Client: "alice", Session: 7, Requests: []request.Request{
				{Number: s.next, Kind: request.KindOperation, Op: make([]byte, 4<<10), ClientTime: request.NoClientTime},
			}}
			g, err := request.ParseGroup(large.Append(nil))
			if err != nil {
				s.t.Fatal(err)
			}
			s.next++
			primary.step(Input{Kind: InRequest, Group: g})
			primary.flush()
		}
		s.run(1, false)
	}
}

func TestSection8_2_APrimaryWithAFullLinkStaysUnlessTheOthersAreFaster(t *testing.T) {
	const thin, wide = 2500, 125_000 // These are 2 and 100 Mbit/s.
	for view, rates := range [][4]uint64{{thin, thin, thin, thin}, {thin, wide, wide, wide}} {
		s := newSpread(t, 4, 2)
		s.fillLinks(rates, 2500)
		s.wantView(uint64(view))
		if s.nodes[2].pace.trials == (flow.Throttle{}) {
			t.Errorf("with the rates %v the backups held no trial", rates)
		}
	}
}

// runLoaded lets some ticks pass while the primary gets four small requests in each.
func (s *spread) runLoaded(ticks int) {
	for range ticks {
		small := request.Group{Client: "alice", Session: 7}
		for range 4 {
			small.Requests = append(small.Requests, request.Request{
				Number: s.next, Kind: request.KindOperation, Op: make([]byte, 150), ClientTime: request.NoClientTime,
			})
			s.next++
		}
		g, err := request.ParseGroup(small.Append(nil))
		if err != nil {
			s.t.Fatal(err)
		}
		primary := s.nodes[s.nodes[3].primary()]
		primary.step(Input{Kind: InRequest, Group: g})
		primary.flush()
		s.run(1, false)
	}
}

func TestSection8_2_OnlySteadyLatenessIsPunishedEarly(t *testing.T) {
	for _, c := range []struct {
		name  string
		extra func(tick uint64) uint64 // extra returns how many ticks the primary adds to its messages.
		view  uint64
	}{
		{"always late", func(uint64) uint64 { return 11 }, 1},
		{"just within the allowance", func(uint64) uint64 { return 5 }, 0},
		{"late in every other second", func(tick uint64) uint64 { return 11 * (tick / 100 % 2) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSpread(t, 4, 3)
			s.cluster = newCluster(t, 4, func(c *Config) {
				c.Interval, c.Window, c.Limits.MaxBatch, c.Limits.MaxBatchBytes = 32, 256, 1024, 1<<20
				c.WindowBytes, c.ClientWindow = 64<<20, 1024
			})
			s.run(300, true)
			s.delay = func(e envelope) uint64 {
				if e.from == 0 {
					return 3 + c.extra(s.tick)
				}
				return 3
			}
			s.runLoaded(800)
			s.wantView(c.view)
		})
	}
}

func TestSection8_2_TheLinksAreTriedOnlyIfTheirRateMatters(t *testing.T) {
	for bytes, want := range map[int]bool{20: false, 200_000: true} {
		nd := newCluster(t, 4, nil).nodes[2]
		nd.do(func(r *Replica) {
			r.peers[0].heardAt = r.tick
			r.creditWork(proposals{load: load{requests: 1, bytes: bytes}, groups: 1}, false)
			for range r.c.Timeout {
				r.doubtLinks()
			}
		})
		if tried := nd.pace.trials != (flow.Throttle{}); tried != want {
			t.Errorf("after a late batch of %d bytes, a trial was held: %t, want %t", bytes, tried, want)
		}
	}
}

func TestSection8_2_ABackupShowsOnlySoManyRequests(t *testing.T) {
	s := newSpread(t, 4, 1)
	s.run(300, true)

	shown := 0
	s.rewrite = func(e *envelope) {
		if m, ok := e.msg.(*message.Relay); ok && m.Watch && e.to == 1 {
			shown++
		}
	}
	backup := s.nodes[2]
	backup.pace.witnesses.waryUntil = s.tick + 100
	for i := range 200 {
		s.request(2, Source{Alone: true}, fmt.Sprint("caller", i), 1)
	}
	s.run(1, false)

	if want := showsPerTick * int(backup.timers.poll); shown != want {
		t.Errorf("the backup showed %d requests at once, want %d", shown, want)
	}
}
