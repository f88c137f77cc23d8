package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The backups cannot time a request that only the primary has received. A client that has been kept waiting therefore
// says so in its next request, and the replicas tell their operators (docs/internals/flow-control.md#long-waits).

const (
	// A wait is reported if it reaches leastReported, and exceeds what the client's own position explains: that is
	// reportedTrips round trips, and uplinkPerByte (1 Mbit/s) for the request and for those ahead of it.
	leastReported = time.Second
	reportedTrips = 5
	uplinkPerByte = 8 * time.Microsecond

	// reportLife is how long a wait may be reported. Later, it would make an old outage look like a present one.
	reportLife = 10 * time.Second
)

// A waitReport is a long wait that has yet to be reported. It is guarded by the client's mutex.
type waitReport struct {
	took  time.Duration
	ended int64
}

// noteWait times a request that has ended, even if its caller has given up.
func (c *Client) noteWait(r *slot) {
	// The time that an external signer takes cannot be told from the cluster's.
	if time.Duration(c.clock-r.begun) < leastReported || !r.sent || c.o.external() {
		return
	}

	took := time.Duration(c.clock - max(r.begun, c.pace.primaryAt, c.pace.reachedAt))
	explained := reportedTrips*c.roundTrip() + time.Duration(r.load())*uplinkPerByte
	if took >= max(leastReported, explained) {
		c.pace.throttle.report = waitReport{took: took, ended: c.clock}
	}
}

// clientTime returns the ClientTime of a request that is about to be sent. Every copy repeats the report, or the
// primary could get rid of it by refusing the first.
func (c *Client) clientTime(r *slot, now int64) uint64 {
	if report := &c.pace.throttle.report; report.took != 0 && !r.sent {
		if time.Duration(now-report.ended) < reportLife {
			r.reports = report.took
		}
		*report = waitReport{}
	}

	if r.reports == 0 {
		return request.NoClientTime
	}
	return request.EncodeWait(r.reports)
}
