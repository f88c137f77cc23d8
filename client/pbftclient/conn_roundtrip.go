package pbftclient

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// The client measures the round trip to each replica when a stream opens, and with probes while it is busy.
// These measurements determine its timeouts, which replicas it reads from, and how many streams it keeps.

const (
	// nearby is the longest round trip that counts as negligible.
	nearby = 10 * time.Millisecond

	// maxRoundTrip bounds a measurement, and with it every timeout that is derived from one.
	maxRoundTrip = 5 * time.Second

	// The pause between two probes doubles from firstProbe to lastProbe. The first probes come
	// soon, because the measurement at the start competes with the handshakes for the CPU.
	firstProbe = 50 * time.Millisecond
	lastProbe  = 10 * time.Second

	// startSamples is the number of initial measurements that may be inflated by the client's own start-up.
	startSamples = 2

	// A probe that takes this much longer than an earlier measurement has met an overloaded host. The client then does not
	// wait for further probes, which it spaces out on such a host.
	overloadDelay = 250 * time.Millisecond
)

// roundTrips holds the latest measurements for one replica. It is guarded by the client's mutex.
type roundTrips struct {
	samples [6]time.Duration
	count   int           // count is the total number of measurements, of which samples holds the latest.
	least   time.Duration // least is the shortest sample. It is the best estimate, since queuing only adds delay.
	hop     time.Duration // hop is the latest value of membership.Link.Hop.

	probing   bool          // probing is set while a probe is in flight.
	pause     time.Duration // pause is the current interval between probes.
	nextProbe int64         // nextProbe is when the next probe is due.
}

func (t *roundTrips) known() bool { return t.count > 0 }

func (t *roundTrips) add(d time.Duration) {
	t.samples[t.count%len(t.samples)] = min(d, maxRoundTrip)
	t.count++
	t.least = slices.Min(t.samples[:min(t.count, len(t.samples))])
}

// schedule sets the time of the next probe, after a measurement that has taken the given time. One that took longer
// than the network explains has met a busy host, which more probes would only slow down.
func (t *roundTrips) schedule(now int64, took time.Duration) {
	t.pause = min(max(2*t.pause, firstProbe, 4*(took-t.hop)), lastProbe)
	t.nextProbe = now + int64(t.pause)
}

// latest returns the latest measurement. There must be one.
func (t *roundTrips) latest() time.Duration { return t.samples[(t.count-1)%len(t.samples)] }

// These are the values for the doubt parameter of mayBeNear, from strict to lenient.
const (
	likely      = 4
	possible    = 8
	conceivable = 16
)

// mayBeNear reports whether the replica may be nearby. On a host that is short of CPU, every round trip is long, and
// that is exactly when one stream helps most. Such round trips vary widely, however, whereas distance adds the same
// delay to each. mayBeNear therefore estimates the true round trip as the shortest sample minus a margin. The margin is
// the spread of the samples multiplied by doubt.
func (t *roundTrips) mayBeNear(doubt time.Duration) bool {
	switch {
	case t.least <= nearby:
		return true
	case t.hop > nearby, t.count <= startSamples && t.latest()-t.least < overloadDelay:
		return false
	}

	// Sorting a copy keeps the order of the ring, on which add relies to overwrite the oldest sample.
	samples := t.samples
	sorted := samples[:min(t.count, len(samples))]
	slices.Sort(sorted)
	typical := sorted[len(sorted)/2]

	// This early, the median may still be one of the inflated first samples.
	if t.count <= 2*startSamples {
		typical = min(typical, t.latest())
	}

	return t.least-doubt*(typical-t.least) <= nearby
}

// isDistant reports whether enough measurements show that the replica is not nearby.
func (t *roundTrips) isDistant() bool { return t.count > 2*startSamples && !t.mayBeNear(conceivable) }

// isNear reports whether the primary and a quorum seem to be nearby. Routing vouchers through the primary adds at most
// one round trip to the primary, so the kernel's estimate is good enough for the other replicas.
func (c *Client) isNear(primary *conn) bool {
	near := 0
	for _, i := range c.members {
		k := c.conns[i]
		shortHop := k.trips.hop > 0 && k.trips.hop <= nearby
		if k.up && (shortHop || k.trips.mayBeNear(possible)) {
			near++
		}
	}
	return near >= c.quorum() && primary.trips.mayBeNear(likely)
}

// measured records a round trip to a replica.
func (k *conn) measured(d time.Duration) {
	k.trips.hop = k.grpc.Hop()
	k.trips.add(d)
	k.c.updateRoundTrip()
}

// updateRoundTrip recomputes the round trip to the nearest quorum. As long as a quorum of correct replicas is
// connected, faulty replicas cannot raise the result above the round trip to the furthest correct replica.
func (c *Client) updateRoundTrip() {
	var all []time.Duration
	for _, i := range c.members {
		if k := c.conns[i]; k.connected() && k.trips.known() {
			all = append(all, k.trips.least)
		}
	}
	slices.Sort(all)

	switch {
	case len(all) >= c.quorum():
		c.pace.roundTrip = all[c.quorum()-1]
	case len(all) >= c.voters.WeakQuorum():
		// Without a quorum, skip the f longest round trips, which faulty replicas may have inflated.
		c.pace.roundTrip = all[len(all)-c.voters.WeakQuorum()]
	}
}

// roundTrip returns the round trip to the nearest quorum, or 0 if it is not known yet. The client's
// mutex must be held.
func (c *Client) roundTrip() time.Duration { return c.pace.roundTrip }

// distance is like roundTrip, but leaves out what may be due to a busy host. The client's mutex must be held.
func (c *Client) distance() time.Duration {
	if c.primaryOf(c.view).trips.isDistant() {
		return c.roundTrip()
	}
	return min(c.roundTrip(), nearby)
}

// patience returns the minimum time that the client waits for an answer. This is Options.Retry, unless the
// distance alone would use that up: a write takes two and a half round trips, or three with one stream. The
// client's mutex must be held.
func (c *Client) patience() time.Duration { return max(c.o.Retry, 4*c.roundTrip()) }

// isFar reports whether a replica is noticeably further away than the nearest quorum.
func (k *conn) isFar() bool {
	quorum := k.c.roundTrip()
	return k.trips.least > max(nearby, quorum+quorum/16)
}

// placeSource makes sure that a new session gets its full results from one of the nearest replicas.
func (s *Session) placeSource() {
	if s.progress.placed {
		return
	}
	s.progress.placed = true

	conns := s.c.conns
	for i := range conns {
		if k := conns[(s.source+i)%len(conns)]; k.up && !k.isFar() {
			s.source = k.index
			return
		}
	}
}

// withPatience returns a context that times out after Client.patience. If the client has not reached the
// cluster yet, the time only starts to run once it has, because there is no telling how long connecting will
// take.
func (c *Client) withPatience() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.ctx)
	go func() {
		defer cancel()

		c.mu.Lock()
		for !c.settled && c.awaitNews(ctx) {
		}
		patience := c.patience()
		c.mu.Unlock()

		wait.Sleep(ctx, patience)
	}()
	return ctx, cancel
}

// probe starts a probe of every replica that is due for one. Nearby replicas are not probed.
func (c *Client) probe(now int64) {
	for _, k := range c.conns {
		t := &k.trips
		if !k.up || t.least <= nearby || t.probing || now < t.nextProbe || c.closed {
			continue
		}

		t.probing = true
		c.wg.Go(k.probe)
	}
}

// probe times a health check, which does not wait behind the requests on the stream.
func (k *conn) probe() {
	ctx, cancel := context.WithTimeout(k.ctx, maxRoundTrip)
	defer cancel()

	began := time.Now()
	_, err := healthv1.NewHealthClient(k.grpc).Check(ctx, &healthv1.HealthCheckRequest{})
	took := time.Since(began)

	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()

	k.trips.probing = false
	k.trips.schedule(c.now(), took)

	// A refusal takes a full round trip too, but these two errors can arise without reaching the replica.
	if code := status.Code(err); code != codes.Unavailable && code != codes.Canceled {
		k.measured(took)
	}
}
