package pbftclient

import (
	"math/rand/v2"
	"time"
)

// The backups do not see a request that goes straight to the primary, so they cannot notice if it is delayed. If a
// client's requests take much longer than the network latency explains, the client therefore sends them through a
// backup for a while. This is called a detour. The backup relays and times the requests, so the primary must order them
// promptly or be replaced (flow-control.md 8.2). A detour does not send any request twice.

const (
	// Requests are suspiciously slow if they take longer than three round trips plus detourSlack.
	detourSlack = 150 * time.Millisecond

	// A client with more requests or bytes in flight than this may be causing the delay itself.
	detourRequests = 256
	detourBytes    = 128 << 10

	// directSpan is how long requests must be slow before a detour begins.
	directSpan = 2 * time.Second

	// detourSpan is the normal length of a detour. It gives the backups time to judge the primary.
	detourSpan = 10 * time.Second

	// maxDetour is the length of a detour that turns out to be faster than the direct route. When it is over, the client
	// tries the primary again.
	maxDetour = time.Minute

	// The pause after a detour that did not help doubles from firstDetourPause to lastDetourPause.
	firstDetourPause = 30 * time.Second
	lastDetourPause  = 10 * time.Minute

	// If the cluster has many clients, a client starts a detour with a probability of only 1/witnessShare. A few detours
	// are enough to expose a slow primary, and with many clients the delay is more likely to be caused by load.
	witnessShare = 16
)

// detour is the state of the current or the next detour. It is guarded by the client's mutex.
type detour struct {
	via       *conn         // via is the backup that gets new requests, or nil if there is no detour.
	since     int64         // since is when the detour began, or when requests became slow.
	direct    time.Duration // direct is the moving average of the latency through the primary.
	indirect  time.Duration // indirect is the moving average of the latency through via.
	pause     time.Duration // pause is the current backoff after detours that did not help.
	notBefore int64         // notBefore is the earliest time at which the next detour may begin.
}

// meanWith returns a moving average, updated with one more sample. A mean of 0 stands for no samples.
func meanWith(mean, sample time.Duration) time.Duration {
	if mean == 0 {
		return sample
	}
	return mean + (sample-mean)/4
}

// weighDetour records the latency of an answered request, and begins or ends a detour if necessary.
func (c *Client) weighDetour(r *slot, now int64) {
	d, took := &c.pace.detour, time.Duration(now-r.sentAt)
	switch {
	case r.sentAt < c.pace.primaryAt:
	case d.via == nil && r.ahead > detourBytes: // the client's own bytes may have caused the delay
		d.since = now
	case d.via == nil:
		d.direct = meanWith(d.direct, took)
		c.beginDetour(now)
	case r.to == d.via.index && r.sentAt >= d.since:
		d.indirect = meanWith(d.indirect, took)
		helps, age := d.indirect < d.direct*3/4, time.Duration(now-d.since)
		if d.indirect > 2*d.direct || age >= detourSpan && !helps || age >= maxDetour {
			c.endDetour(now, helps)
		}
	case time.Duration(now-d.since) >= detourSpan && c.detourTarget() == nil: // the backup is down
		d.via = nil
	}
}

// beginDetour begins a detour if requests have been slow for long enough, and not because of this client's load.
func (c *Client) beginDetour(now int64) {
	d, t := &c.pace.detour, &c.pace.throttle
	loaded := c.outstanding > detourRequests || t.inFlight > detourBytes || t.caution > 0
	if d.direct <= 3*c.roundTrip()+detourSlack || loaded || d.since == 0 {
		d.since = now
		return
	}
	primary, ok := c.target()
	if !ok || time.Duration(now-d.since) < directSpan || now < d.notBefore || len(c.members) == 1 {
		return
	}
	if primary.info.ManyClients && d.indirect == 0 && rand.N(witnessShare) != 0 {
		d.notBefore = now + int64(directSpan)
		return
	}
	c.useAllStreams("requests are slow")
	backup := (c.view + 1 + rand.N(uint64(len(c.members)-1))) % uint64(len(c.members))
	d.via, d.since, d.indirect = c.conns[c.members[backup]], now, 0
	c.log.Debug("requests go through a backup", "replica", d.via.index, "latency", d.direct)
	c.wakeTarget()
}

// endDetour sends new requests to the primary again.
func (c *Client) endDetour(now int64, helped bool) {
	d := &c.pace.detour
	c.log.Debug("requests go to the primary again", "direct", d.direct, "indirect", d.indirect)
	d.via, d.since = nil, now
	if helped {
		d.pause = 0
	} else {
		d.pause = min(max(2*d.pause, firstDetourPause), lastDetourPause)
		d.notBefore, d.indirect = now+int64(d.pause), 0
	}
	c.wakeTarget()
}

// detourTarget returns the backup that gets new requests, or nil.
func (c *Client) detourTarget() *conn {
	p := &c.pace
	if k := p.detour.via; k != nil && k.up && k.normal && p.view == c.view && p.epoch == c.epoch {
		return k
	}
	return nil
}
