package proxy

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file serves the writes that the proxy signs.

const (
	// maxWriteBytes limits the memory of the writes in progress, at writeCost for each plus its size. It thus also limits
	// their number, to 8,192. Further writes wait.
	maxWriteBytes, writeCost = 128 << 20, 16 << 10
	// acceptedTime is how long the proxy keeps trying a write whose caller waits for a reply to its URL.
	acceptedTime = 2 * time.Minute
	// prospectsTime bounds the query that precedes the acceptance of such a write.
	prospectsTime = time.Second
)

// Order executes a write.
func (d *proxy) Order(ctx context.Context, in *pbftv1.OrderRequest) (*pbftv1.OrderResponse, error) {
	w, err := d.port.ParseOrder(ctx, in)
	if err != nil {
		return nil, err
	}

	e, err := d.execute(ctx, w)
	return d.port.AnswerOrder(ctx, in, w, e, err)
}

// Submit is like Order, but passes a request on as it is if its caller has signed it, and wants the proof.
func (d *proxy) Submit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	w, err := d.port.ParseSubmit(ctx, in)
	switch {
	case err != nil:
		return nil, err
	case in.GetProve() && len(in.GetSignature()) > 0 && !w.Unnamed:
		return d.relaySubmit(ctx, in)
	}

	e, err := d.execute(ctx, w)
	return d.port.AnswerSubmit(ctx, w, e, err)
}

// A write is a call whose fields have been checked.
type write struct {
	*api.Write

	d          *proxy
	call       *door.Call
	clientTime uint64
}

// execute returns the execution of a write, or nil if it has merely accepted the write.
func (d *proxy) execute(ctx context.Context, in *api.Write) (*api.Execution, error) {
	// The caller needs the error, which says how to retry.
	deadline := api.Deadline(ctx, in.Unnamed || in.Key != "")
	w, err := d.check(ctx, deadline, in)
	switch {
	case err != nil:
		return nil, err

	case w.MayAccept && w.expectsReply(ctx):
		return nil, w.accept(ctx, deadline)
	}

	waiting, cancel := w.outlast(ctx, deadline)
	defer cancel()

	release, err := w.admit(waiting)
	if err != nil {
		return nil, err
	}
	defer release()

	r, err := w.send(waiting, nil)
	w.note(r, err)
	if err != nil {
		return nil, w.explain(waiting, r, err)
	}

	w.identify(pbftclient.RequestID{Client: r.Client, Number: r.Number, Session: r.Session})
	e := w.executed(r)
	if w.GetProve() {
		err = w.addReceipt(waiting, e)
	} else if w.isRead() {
		err = api.OpenRead(&e.Result)
	}
	return e, err
}

// check refuses a write that is invalid, that would harm other callers, or that would wait in vain. Nothing has been
// sent yet, so a refusal tells the caller for certain that this call had no effect.
func (d *proxy) check(ctx context.Context, deadline time.Time, in *api.Write) (*write, error) {
	// Most writes ask nobody here, and are spared the cost of a context.
	if !in.Unnamed || !d.knowsCluster() || d.reachable() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}

	// A key and a kind depend on the rules in force.
	if (in.Key != "" || in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ) && !d.knowsCluster() {
		if err := d.consult(ctx); err != nil {
			return nil, err
		}
	}

	r, err := d.port.CheckWrite(in)
	if err == nil && !in.Unnamed {
		err = d.checkClient(in.GetClient())
	}
	if err != nil {
		return nil, err
	}

	// One caller could otherwise have the others' repeats executed again, or even those of other clients.
	if in.Key == "" && idempotency.ConcernsRetention(&r) {
		return nil, status.Error(codes.InvalidArgument, `a proxy's callers cannot set a retention: `+
			`whoever has the proxy's key can do that with "pbft retention"`)
	}

	d.awaitReplicas(ctx)
	if err := d.Accepts(); api.RefusesKind(err, r.Kind) {
		return nil, api.NotReady(err)
	}

	// This check must follow the one above, because a proxy that is not ready may have another cluster's file.
	if err := d.port.CheckEncoding(in.Names.Op, &r); err != nil {
		return nil, err
	}
	if err := d.port.CheckLeap(ctx, in.GetClient(), r.Number, r.Op); err != nil {
		return nil, err
	}

	if !in.Unnamed {
		in.InCluster = d.inCluster(in.GetClient())
	}
	return &write{Write: in, d: d, call: door.CallOf(ctx), clientTime: r.ClientTime}, nil
}

// knowsCluster reports whether the proxy has heard from the cluster, and so knows its rules.
func (d *proxy) knowsCluster() bool {
	return d.port.HonoursKeys() || private.Of(d.key.Client()).RecentBatch() != 0
}

// consult waits until a quorum has answered.
func (d *proxy) consult(ctx context.Context) error {
	err := d.ask(ctx, func(client *pbftclient.Client) error {
		_, err := private.Of(client).Survey(ctx, d.o.Name)
		return err
	})
	if err == nil || errors.Is(err, errChangingKey) {
		return err
	}
	return api.NotSent(ctx, explainWrite(err))
}

// isRead reports whether the caller of Submit wants its operation ordered as a read, which cannot write.
func (w *write) isRead() bool { return w.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ }

// life returns the context beyond which no attempt lasts. Low disks end it early, unless the request is a read, or the
// 503 would make the caller repeat its call as a second write.
func (w *write) life() context.Context {
	repeatable := w.Key != "" || (!w.Unnamed && !request.IsAutomatic(w.GetClient()))
	if repeatable && !w.isRead() {
		return w.d.disks.WhileAccepted()
	}
	return w.d.calls
}

// outlast returns the context in which a call waits for its write. The write goes on if its caller hangs up, or has
// closed only its own half of the connection, but not if the proxy itself has ended the call.
func (w *write) outlast(call context.Context, deadline time.Time) (context.Context, func()) {
	alive, end := context.WithCancelCause(w.life())
	unregister := context.AfterFunc(call, func() {
		for _, reason := range []error{ingress.DismissalReason(call), context.Cause(call)} {
			if !errors.Is(reason, context.Canceled) {
				end(reason)
			}
		}
	})

	ctx, cancel := context.WithDeadline(alive, deadline)
	return ctx, func() {
		unregister()
		cancel()
		end(nil)
	}
}

// admit waits until there is memory for the write.
func (w *write) admit(ctx context.Context) (release func(), err error) {
	cost := min(int64(writeCost+len(w.GetOp())), maxWriteBytes)
	if w.d.memory.Acquire(ctx, cost) != nil {
		return nil, notSent(ctx, errors.New("too many writes are in progress at this proxy"))
	}
	return func() { w.d.memory.Release(cost) }, nil
}

// executed describes the execution of a write, and posts it to the reply URL if there is one.
func (w *write) executed(r pbftclient.Result) *api.Execution {
	d := w.d
	d.view.Store(r.View)
	e := &api.Execution{
		Client: d.asCaller(r.Client), InCluster: r.Client, Session: r.Session, Beginning: r.Beginning, Repeated: r.Repeated,
		Result: request.Result{N: r.N, Number: r.Number, Status: request.StatusOK, Value: r.Value},
	}
	if r.Gone {
		e.Result.Value, e.Result.Tombstone = nil, true
		e.Result.Digest, e.Result.Size = r.Digest, r.Size
	}

	if w.GetReplyUrl() != "" {
		reply := &api.Reply{
			View: r.View, Client: e.Client, Number: r.Number,
			URL: w.GetReplyUrl(), ClientTime: w.clientTime, Op: w.GetOp(), Execution: *e,
		}
		if !w.Unnamed { // The caller knows a repeat by its own id, and not by that of the first execution.
			reply.Client, reply.Number = w.GetClient(), w.GetNumber()
		}
		d.port.Post(reply)
	}
	return e
}

// addReceipt adds the receipt to an execution. A repeat is answered even if the history no longer has it.
func (w *write) addReceipt(ctx context.Context, e *api.Execution) error {
	proof, err := w.d.relay(ctx, api.ReceiptQuestion(w.SubmitRequest, e.InCluster, e.Result.Number), nil)
	e.Receipt = proof.GetReceipt()
	if err == nil || (e.Repeated && api.IsUnknowable(err)) {
		return nil
	}

	return api.NoProof(e, err)
}
