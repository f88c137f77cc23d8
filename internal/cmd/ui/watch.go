package ui

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/membership"
)

const (
	pollInterval    = 500 * time.Millisecond // pollInterval is the time between two polls of a replica.
	resolveInterval = 2 * time.Second        // resolveInterval is the time between two checks for new members.
	callTimeout     = 10 * time.Second       // callTimeout bounds one call to one replica.
	keptSamples     = 240                    // keptSamples is the number of points in the charts.

	maxReading = 256 << 10 // maxReading bounds a status or a trace, in bytes.
)

// A watcher follows the members of the cluster, and polls each of them.
type watcher struct {
	dialer membership.Dialer
	wg     sync.WaitGroup

	mu      sync.Mutex // mu guards the following fields, and the members' replica fields.
	members *membership.Cluster
	doubt   error
	current bool
	polled  []*member // polled holds the members by index, with nil for one that was removed.
	samples []sample
	journal journal
}

// A member is a replica that is being polled.
type member struct {
	replica
	endpoint membership.Endpoint
	stop     context.CancelFunc
}

// A sample is one point in the charts. A nil value means that fewer than f+1 voters could provide it.
type sample struct {
	Time       time.Time `json:"time"`
	Throughput *float64  `json:"throughput"` // Throughput is in requests per second.
	Latency    *float64  `json:"latency"`    // Latency is in milliseconds.
}

// run watches the cluster until ctx ends.
func (w *watcher) run(ctx context.Context) {
	defer w.wg.Wait()
	w.adopt(ctx, w.snapshot().members)
	w.wg.Go(func() { every(ctx, resolveInterval, func() { w.resolve(ctx) }) })
	every(ctx, pollInterval, w.record)
}

// every calls f at once, and then at the given interval until ctx ends.
func every(ctx context.Context, interval time.Duration, f func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		f()
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// resolve asks the cluster whether its members have changed.
func (w *watcher) resolve(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := membership.Resolver{
		Dialer: w.dialer, Grace: pollInterval, // The dialer's pool shares the connections that are already open.
		Learned: func(c *membership.Cluster) { w.adopt(ctx, c) },
	}.Resolve(limited, w.snapshot().members)
	w.adopt(ctx, found.Cluster)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.doubt, w.current = err, w.current || err == nil
}

// adopt starts to poll the members that are new or have a new key or address, and stops polling those that are gone.
func (w *watcher) adopt(ctx context.Context, c *membership.Cluster) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.members = c
	for len(w.polled) < len(c.Replicas()) {
		w.polled = append(w.polled, nil)
	}
	for i, old := range w.polled {
		var e membership.Endpoint
		if i < len(c.Replicas()) {
			e = c.Endpoint(i)
		}
		if old != nil && old.endpoint.Key == e.Key && slices.Equal(old.endpoint.Addrs, e.Addrs) {
			continue
		}
		w.polled[i] = nil
		if len(e.Addrs) > 0 {
			w.polled[i] = w.start(ctx, e)
		}
		if old != nil {
			old.stop()
		}
	}
}

func (w *watcher) start(ctx context.Context, e membership.Endpoint) *member {
	m := &member{replica: replica{index: e.Index, address: e.Addrs[0]}, endpoint: e}
	ctx, m.stop = context.WithCancel(ctx)
	link, err := w.dialer.Dial(e)
	if err != nil {
		m.state, m.problem = stateUnreachable, quote(err.Error())
		return m
	}
	m.link = link
	w.wg.Go(func() {
		defer func() { _ = link.Close() }()
		every(ctx, pollInterval, func() { w.poll(ctx, m) })
	})
	return m
}

// poll asks a replica for its status and its trace.
func (w *watcher) poll(ctx context.Context, m *member) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	x := reading{asked: time.Now()}
	x.frontier, _ = w.snapshot().executed()
	var err error
	x.status, err = pbftv1.NewAdminServiceClient(m.link).GetStatus(ctx, &pbftv1.GetStatusRequest{},
		grpc.MaxCallRecvMsgSize(maxReading))
	x.answered = time.Now()
	if err == nil {
		// The status is useful without the trace, which earlier releases do not keep and a stuck replica cannot provide.
		brief, cancel := context.WithTimeout(ctx, silentAfter/2+2*x.answered.Sub(x.asked))
		x.report, _ = getTrace(brief, m.link, &pbftv1.GetTraceRequest{ViewChanges: true})
		cancel()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m.state, m.problem = judgeAnswer(w.members, m.index, x.status, err)
	if m.state == "" {
		m.readings = appendBounded(slices.Clone(m.readings), x, keptReadings)
	}
}

// judgeAnswer returns empty strings if a replica's answer can be used. Otherwise it returns the replica's state and the
// reason for it.
func judgeAnswer(c *membership.Cluster, index int, s *pbftv1.GetStatusResponse, err error) (state, why string) {
	id, known := c.ID()
	switch code := status.Code(err); {
	case code == codes.Unauthenticated || code == codes.PermissionDenied:
		return stateRefuses, quote(membership.Describe(err))
	case code == codes.DeadlineExceeded:
		return stateUnreachable, "no answer in time"
	case err != nil:
		return stateUnreachable, quote(membership.Describe(err))
	case known && !bytes.Equal(s.GetClusterId(), id[:]):
		return stateStranger, fmt.Sprintf("it says that its cluster is %.4x…, not %.4x…", s.GetClusterId(), id[:])
	case s.GetIndex() != uint32(index):
		return stateStranger, fmt.Sprintf("it says that it is replica %d", s.GetIndex())
	}
	return "", ""
}

func (w *watcher) snapshot() *snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &snapshot{at: time.Now(), members: w.members, voters: w.members.Voters(), doubt: w.doubt, current: w.current}
	for _, m := range w.polled {
		if m != nil {
			s.replicas = append(s.replicas, m.replica)
		}
	}
	return s
}

// record adds a point to the charts, and any news to the journal.
func (w *watcher) record() {
	s := w.snapshot()
	thousandths := func(of func(*replica) (uint64, bool)) *float64 {
		if v, ok := s.reached(of); ok {
			return new(float64(v) / 1e3)
		}
		return nil
	}
	point := sample{Time: s.at, Throughput: thousandths(throughput), Latency: thousandths(latency)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.samples = appendBounded(w.samples, point, keptSamples)
	w.journal.update(s)
}

// note adds an entry to the journal.
func (w *watcher) note(e entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.journal.add(e)
}

func (w *watcher) history() ([]sample, []entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]sample{}, w.samples...), append([]entry{}, w.journal.entries...)
}
