package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/gateway"
)

// This file submits the callers' requests to the cluster.

const (
	// maxOrders is the maximum number of groups and reads in progress.
	maxOrders = 8192
	// maxOrderBytes limits the memory of the groups in progress, at requestCost for each request plus their size.
	maxOrderBytes, requestCost = 128 << 20, 4 << 10
	// orderTimeout is how long the proxy keeps trying a request. Callers give up sooner.
	orderTimeout = 2 * time.Minute
)

// Submit implements gateway.Backend. The gateway calls Forward instead.
func (d *proxy) Submit(request.GroupView, gateway.Source, func(gateway.Reason)) gateway.Reason {
	return gateway.NotSupported
}

// Forward submits each request of a group separately. As soon as one of them has finished, it calls decided with the
// cluster's refusal, or with nil.
func (d *proxy) Forward(g request.GroupView, decided func(refusal error)) gateway.Reason {
	return d.forward(nil, g, decided)
}

// ForwardFromStream is like Forward, for a group on the stream that ctx belongs to. It logs each write.
func (d *proxy) ForwardFromStream(ctx context.Context, g request.GroupView, decided func(error)) gateway.Reason {
	return d.forward(door.CallOf(ctx), g, decided)
}

func (d *proxy) forward(stream *door.Call, g request.GroupView, decided func(refusal error)) gateway.Reason {
	if d.bytes.Load() > maxOrderBytes {
		return gateway.Overloaded
	}
	select {
	case d.places <- struct{}{}:
	default:
		return gateway.Overloaded
	}

	size := int64(len(g.Raw) + requestCost*g.Count)
	d.bytes.Add(size)
	d.orders.Go(func() {
		d.orderAll(stream, &g, decided)
		<-d.places
		d.bytes.Add(-size)
	})
	return gateway.Admitted
}

// orderAll does the work of Forward, and returns when all requests have finished.
func (d *proxy) orderAll(stream *door.Call, g *request.GroupView, decided func(refusal error)) {
	s, release, err := d.borrow(d.key.Client(), string(g.Client))
	if err != nil {
		decided(err)
		return
	}
	defer release()

	var first sync.Once
	var all sync.WaitGroup
	var next request.Request
	for cursor := g.Cursor(); cursor.Next(&next); {
		r := next
		all.Go(func() {
			began := time.Now()
			result, refusal := d.orderAcrossKeys(s, g, r)
			if stream != nil && r.Kind != request.KindRead {
				logWrite(stream, door.Write{Client: s.ID(), Number: r.Number}, began, result, refusal)
			}
			first.Do(func() { decided(refusal) })
		})
	}
	all.Wait()
}

// lifeOf returns the context within which the proxy keeps trying a request. Low disks end it early, unless the request
// is a read, or the 503 would make its caller repeat it as a second write.
func (d *proxy) lifeOf(g *request.GroupView, r *request.Request) context.Context {
	repeatable := r.Key != nil || !request.IsAutomatic(string(g.Client))
	if repeatable && r.Kind != request.KindRead {
		return d.disks.WhileAccepted()
	}
	return d.ctx
}

// order submits a request, and delivers and returns its outcome. The error is that of asRefusal.
func (d *proxy) order(s session, g *request.GroupView, r request.Request) (*request.Result, error) {
	ctx, cancel := context.WithTimeout(d.lifeOf(g, &r), orderTimeout)
	defer cancel()
	if r.Key != nil {
		return d.attempt(ctx, s, g, r)
	}

	// One caller could otherwise have the others' repeats executed again, or even those of other clients.
	if idempotency.ConcernsRetention(&r) {
		return nil, status.Error(codes.InvalidArgument, `a proxy's callers cannot set a retention: `+
			`whoever has the proxy's key can do that with "pbft retention"`)
	}

	got, err := submit(ctx, s.Session, g.Session, r)
	if request.Lacks(err, request.RightSubmit) { // The operation may be a read that has raced with a write.
		if read, ok, _ := s.TryRead(ctx, r.Op); ok {
			got = read
			if r.Kind == request.KindRead {
				got.Value = request.AppendReadResult(nil, read.Value, request.Answered)
			}
			err = nil
		} else if lost := d.connected(); lost != nil && !errors.As(err, new(*pbftclient.UnknownError)) {
			// UNAVAILABLE invites a repeat, so it is only for a request that cannot have been executed.
			return nil, unavailable(lost.Error())
		}
	}
	result := request.Result{
		N: got.N, Number: r.Number, Status: request.StatusOK, Value: got.Value,
		Tombstone: got.Gone, Digest: got.Digest, Size: got.Size,
	}
	switch {
	case err == nil:
		d.view.Store(got.View)
	case errors.Is(err, pbftclient.ErrNumberReused):
		used, _ := s.Outcome(ctx, r.Number) // The session does not matter, since only the batch number is needed.
		result = request.Result{N: used.N, Number: r.Number, Status: request.StatusRejected}
		if used.Lost { // A reply has no other way to say that a number is closed.
			result.Status = request.StatusExpired
		}
	case errors.Is(err, pbftclient.ErrExpired):
		result = request.Result{Number: r.Number, Status: request.StatusExpired}
	default:
		return nil, d.asRefusal(ctx, s, r, err)
	}

	d.deliver(g, r, got.View, result)
	return &result, nil
}

// attempt is like order, for a request with an idempotency key. The gateway makes sense of the outcome.
func (d *proxy) attempt(
	ctx context.Context, s session, g *request.GroupView, r request.Request,
) (*request.Result, error) {
	result, view, err := private.Of(s.Session).Attempt(ctx, g.Session, &r)
	if err != nil {
		return nil, d.asRefusal(ctx, s, r, err)
	}

	d.view.Store(view)
	d.deliver(g, r, view, result)
	return &result, nil
}

// asRefusal returns the gRPC status for a request that has failed, or nil if its outcome is unknown. The caller is then
// left to time out. If the key is to blame, it returns a keyError.
func (d *proxy) asRefusal(ctx context.Context, s session, r request.Request, err error) error {
	if problem := d.key.Blame(ctx, s.client, err); problem != nil {
		return keyError{problem: problem, err: err}
	}

	switch {
	case errors.As(err, new(*pbftclient.RefusedError)):
		d.warnings.Do(func() {
			d.o.Logger.Warn("the cluster refused a request", "client", s.ID(), "number", r.Number, "err", err)
		})
		return explainWrite(err)
	case gateway.IsLowDisk(context.Cause(ctx)):
		return unavailable(context.Cause(ctx).Error() + "; this write may have been executed, so repeat the same call later")
	case errors.Is(err, pbftclient.ErrNotSent):
		return unavailable(err.Error())
	default:
		return nil
	}
}

// deliver passes a request's outcome to its caller, and to its reply URL.
func (d *proxy) deliver(g *request.GroupView, r request.Request, view uint64, result request.Result) {
	d.server.DeliverReply(&message.Reply{View: view, Client: string(g.Client), Session: g.Session, Result: result})

	hasResult := result.Status == request.StatusOK || idempotency.VerdictOf(&result).Code == idempotency.Repeated
	if len(r.ReplyURL) > 0 && hasResult {
		d.server.PostReply(gateway.Posting{
			View: view, Client: string(g.Client), Number: r.Number, N: result.N,
			URL: r.ReplyURL, ClientTime: r.ClientTime, Op: r.Op, Result: result,
		})
	}
}

// submit sends a request to the cluster with the kind that its caller has given it.
func submit(ctx context.Context, s *pbftclient.Session, session uint64, r request.Request) (pbftclient.Result, error) {
	if r.Kind != request.KindRead {
		return s.SubmitUnder(ctx, r.Number, session, r.Op)
	}

	got, err := private.Of(s).OrderRead(ctx, r.Number, session, r.Op)
	return pbftclient.Result{
		N: got.N, View: got.View, Value: got.Value, Gone: got.Gone, Digest: got.Digest, Size: got.Size,
	}, err
}

// RelayAll implements gateway.Backend. The client library retries by itself.
func (d *proxy) RelayAll(request.GroupView) {}
