package ui

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Every replica times its events with its own clock, and a diagram needs them on one axis: this program's clock. Each
// trace says what time it was when the replica answered. That moment lies between the sending of the query and the
// arrival of the answer, which confines the replica's offset to an interval as wide as one round trip.
//
// The offset starts as the value in that interval that is closest to zero, so clocks that appear to agree are left
// alone. It then moves within the interval until no message arrives before it was sent. A faulty replica can therefore
// shift the line of a correct replica by at most a round trip. An arrow that still points backwards is drawn upright
// and marked.

// started is the origin of this program's clock.
var started = time.Now()

// now returns the time in microseconds since 1970. Unlike the system's clock, it never steps.
func now() int64 { return started.Add(time.Since(started)).UnixMicro() }

// maxTime bounds the times that a replica may claim, so that sums of them cannot overflow.
const maxTime = 1 << 56

// A report is a replica's trace, together with what is known about its clock.
type report struct {
	trace *pbftv1.GetTraceResponse
	// The offset that converts the replica's times to this program's clock lies between least and most.
	least, most int64
}

// maxTrace bounds the size of a trace, in bytes.
const maxTrace = 256 << 10

// getTrace returns the query for a replica's trace.
func getTrace(in *pbftv1.GetTraceRequest) clusterview.Query[report] {
	return func(ctx context.Context, conn grpc.ClientConnInterface) (report, error) {
		asked := now()
		trace, err := pbftv1.NewTraceServiceClient(conn).GetTrace(ctx, in, grpc.MaxCallRecvMsgSize(maxTrace))
		if err != nil {
			return report{}, err
		}
		claimed := min(max(trace.GetNowUs(), 0), maxTime)
		return report{trace: trace, least: asked - claimed, most: now() - claimed}, nil
	}
}

// A clock is the offset of one line of a diagram, and the interval that it may move in.
type clock struct{ offset, least, most int64 }

func clockOf(r report) *clock {
	return &clock{offset: min(max(0, r.least), r.most), least: r.least, most: r.most}
}

// A transit is a message whose departure and arrival were both timed, each by the local clock.
type transit struct {
	from, to      *clock
	sent, arrived int64
}

// early returns by how much the message appears to arrive before it was sent.
func (t transit) early() int64 { return t.sent + t.from.offset - (t.arrived + t.to.offset) }

// align moves the clocks so that, if possible, no message arrives before it was sent. It first moves receivers later,
// and then moves senders earlier where that was not enough. A correction spreads by at least one clock in each round.
func align(messages []transit, clocks int) {
	for range clocks {
		for _, m := range messages {
			m.to.offset = min(m.to.offset+max(m.early(), 0), m.to.most)
		}
	}
	for range clocks {
		for _, m := range messages {
			m.from.offset = max(m.from.offset-max(m.early(), 0), m.from.least)
		}
	}
}
