package pbftclient

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// The client measures its round trip to each replica: when a stream opens, and with probes while
// it is busy. Its timeouts, the replicas that it reads from and the number of its streams follow.

const (
	// nearby is the longest round trip that counts as no distance at all.
	nearby = 10 * time.Millisecond

	// maxRoundTrip bounds a measurement, and with it every timeout that is derived from one.
	maxRoundTrip = 5 * time.Second

	// The pause between two probes doubles from firstProbe to lastProbe. The first probes come
	// soon, because the measurement at the start competes with the handshakes for the CPU.
	firstProbe = 50 * time.Millisecond
	lastProbe  = 10 * time.Second

	// startSamples is the number of measurements that may be long only because the client is starting.
	startSamples = 2
)

// roundTrips holds the latest measurements for one replica. It is guarded by the client's mutex.
type roundTrips struct {
	samples [6]time.Duration
	count   int
	least   time.Duration // least is the shortest of the samples, since a queue only ever adds to one.
	hop     time.Duration // see membership.Link.Hop

	probing   bool
	pause     time.Duration
	nextProbe int64
}

func (t *roundTrips) known() bool { return t.count > 0 }

func (t *roundTrips) add(d time.Duration) {
	t.samples[t.count%len(t.samples)] = min(d, maxRoundTrip)
	t.count++
	t.least = slices.Min(t.samples[:min(t.count, len(t.samples))])
}

// These are the values of mayBeNear's doubt, from strict to lenient.
const (
	likely      = 4
	possible    = 8
	conceivable = 16
)

// mayBeNear reports whether the replica may be nearby. A host that is short of CPU makes every round
// trip long, and that is when one stream helps most. But such round trips vary widely, while a distance
// adds the same to each. So the distance may be less than the shortest one, by doubt times their spread.
func (t *roundTrips) mayBeNear(doubt time.Duration) bool {
	switch {
	case t.least <= nearby:
		return true
	case t.hop > nearby, t.count <= startSamples:
		return false
	}
	samples := t.samples
	sorted := samples[:min(t.count, len(samples))]
	slices.Sort(sorted)
	typical := sorted[len(sorted)/2]
	if t.count <= 2*startSamples { // the median may still be one of the first
		typical = min(typical, t.samples[t.count-1])
	}
	return t.least-doubt*(typical-t.least) <= nearby
}

// isDistant reports whether enough measurements show that the replica is not nearby.
func (t *roundTrips) isDistant() bool { return t.count > 2*startSamples && !t.mayBeNear(conceivable) }

// isNear reports whether the primary and a quorum seem to be nearby. The detour through the primary
// is at most one round trip to it, so for the others the kernel's estimate is good enough.
func (c *Client) isNear(primary *conn) bool {
	near := 0
	for _, i := range c.members {
		if k := c.conns[i]; k.up && (k.trips.hop > 0 && k.trips.hop <= nearby || k.trips.mayBeNear(possible)) {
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

// updateRoundTrip derives the round trip to the nearest quorum. While a quorum of correct replicas
// is connected, the others cannot make it longer than the round trip to one of those.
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
	case len(all) >= c.voters.Witnesses():
		c.pace.roundTrip = all[len(all)-c.voters.Witnesses()]
	}
}

// roundTrip returns the round trip to the nearest quorum, or 0 if it is not known yet. The client's
// mutex must be held.
func (c *Client) roundTrip() time.Duration { return c.pace.roundTrip }

// patience returns how long the client waits for an answer at least. That is Options.Retry, unless
// the distance alone would use it up: a write takes two and a half round trips, or three through
// one stream. The client's mutex must be held.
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

// withPatience returns a context that ends a Client.patience after the client has reached the
// cluster, or from now if it already has. How long connecting takes is not known before.
func (c *Client) withPatience() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.ctx)
	go func() {
		defer cancel()
		c.mu.Lock()
		for !c.settled && c.awaitNews(ctx) {
		}
		patience := c.patience()
		c.mu.Unlock()
		select {
		case <-time.After(patience):
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// probe measures the round trips again that are due. A replica that is nearby needs no probe.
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
	c, t := k.c, &k.trips
	c.mu.Lock()
	defer c.mu.Unlock()
	t.pause = min(max(2*t.pause, firstProbe), lastProbe)
	t.probing, t.nextProbe = false, c.now()+int64(t.pause)
	if code := status.Code(err); code != codes.Unavailable && code != codes.Canceled {
		k.measured(took) // a refusal has made the trip, too
	}
}
