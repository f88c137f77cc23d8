package ui

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/wire"
)

// keptRequests is the number of this program's own requests whose times are remembered.
const keptRequests = 512

// A stopwatch notes when this program sends each request to each replica, and when each reply arrives. No replica can
// know those times. A stopwatch observes the client's streams through a gRPC interceptor, and is safe for concurrent
// use.
type stopwatch struct {
	mu sync.Mutex
	// events holds the recent events by replica, so that a faulty replica cannot displace the events of the others. An
	// event's value is the number of a request, or the batch of a reply.
	events   map[int][]event
	requests []ownRequest
}

// An ownRequest is a request that this program has submitted.
type ownRequest struct {
	batch, number uint64
	began         int64
	op            string  // op is the operation, as text for the page.
	answer        answer  // answer is the result that the client accepted.
	events        []event // events is filled in by stopwatch.find.
}

// appendBounded appends x to list, and drops the oldest elements so that at most limit remain.
func appendBounded[T any](list []T, x T, limit int) []T {
	return append(list[max(len(list)+1-limit, 0):], x)
}

func (w *stopwatch) add(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.events == nil {
		w.events = make(map[int][]event)
	}
	w.events[e.peer] = appendBounded(w.events[e.peer], e, 2*keptRequests)
}

func (w *stopwatch) submitted(r ownRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests = appendBounded(w.requests, r, keptRequests)
}

// clear forgets the requests, whose batches a seal may have replaced.
func (w *stopwatch) clear() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests = nil
}

// find returns this program's last request in a batch, with its events, or nil if there is none.
func (w *stopwatch) find(batch uint64) *ownRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range slices.Backward(w.requests) {
		if r.batch != batch {
			continue
		}
		for _, list := range w.events {
			for _, e := range list {
				if e.at >= r.began && ((e.sent && e.value == r.number) || (!e.sent && e.value == batch)) {
					r.events = append(r.events, e)
				}
			}
		}
		return &r
	}
	return nil
}

// intercept returns the interceptor for the streams to one replica.
func (w *stopwatch) intercept(replica int) grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil || method != pbftv1.ClientService_Session_FullMethodName {
			return stream, err
		}
		return timedStream{ClientStream: stream, watch: w, replica: replica}, nil
	}
}

// A timedStream is a session stream whose requests and replies are timed.
type timedStream struct {
	grpc.ClientStream
	watch   *stopwatch
	replica int
}

func (s timedStream) SendMsg(m any) error {
	var parsed wire.SessionRequest
	if frame, ok := m.(*wire.Segments); ok && parsed.Parse(bytes.Join(frame.Parts, nil)) == nil {
		for _, g := range parsed.Groups {
			for i := range g.Requests {
				s.watch.add(event{kind: kindRequest, at: now(), sent: true, peer: s.replica, value: g.Requests[i].Number})
			}
		}
	}
	return s.ClientStream.SendMsg(m)
}

func (s timedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	at := now()
	var parsed wire.SessionResponse
	if frame, ok := m.(*wire.Raw); ok && err == nil && parsed.Parse(frame.Data) == nil {
		for _, b := range parsed.Blocks {
			e := event{kind: kindReply, at: at, peer: s.replica, value: b.N}
			if len(b.Results) > 0 && !b.Results[0].Tombstone { // Each of the page's sessions sends one request at a time.
				e.answer = answerOf(b.Results[0].Number, b.Results[0].Value)
			}
			s.watch.add(e)
		}
		for i := range parsed.Singles {
			s.watch.add(event{kind: kindReply, at: at, peer: s.replica, value: parsed.Singles[i].Result.N})
		}
	}
	return err
}
