package proxy

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file hands a write to the Go client, and words its failure. It decides when a write is sent again, so a mistake
// here executes one twice.

// send has the write executed. If announce is not nil, the write must have no key. If the client chooses its id,
// announce is then called with that before it is sent, and it stays under that id.
func (w *write) send(ctx context.Context, announce func(pbftclient.RequestID)) (pbftclient.Result, error) {
	id := w.id()
	var onChoice func(privateapi.RequestID)
	if announce != nil {
		onChoice = func(chosen privateapi.RequestID) {
			id = pbftclient.RequestID(chosen)
			announce(id)
		}
	}

	client := w.d.key.Client()
	r, err := w.sendWith(ctx, client, id, onChoice)

	problem := w.d.key.Blame(ctx, client, err)
	if problem == nil {
		return r, err
	}

	// The cluster has replaced the proxy's key. The write is left to its caller's retry if that is safe.
	unknown, mayHaveRun := errors.AsType[*pbftclient.UnknownError](err)
	switch {
	case w.Key != "" && mayHaveRun:
		return r, errKeyLost
	case errors.Is(err, pbftclient.ErrExpired): // No key can tell what has become of it.
		return r, err
	case mayHaveRun && w.Unnamed:
		id = unknown.ID()
	case !mayHaveRun && (announce == nil || id.Client == ""): // An accepted write has no caller left to retry it.
		return r, explainKey(problem)
	}

	// Otherwise the next key sends the same request, which is executed at most once.
	if w.d.key.AwaitChange(ctx) {
		again, failure := w.sendWith(ctx, w.d.key.Client(), id, nil)
		if errors.Is(failure, pbftclient.ErrNumberReused) && w.Unnamed && announce == nil {
			return w.send(ctx, nil)
		}
		if failure == nil || errors.Is(failure, pbftclient.ErrNumberReused) {
			return again, failure
		}
	}

	// A refusal now would deny that the first attempt may have been executed.
	if mayHaveRun {
		return r, err
	}
	return r, explainKey(problem)
}

// id returns the id that the caller has chosen, in the cluster's form. It is zero if there is none.
func (w *write) id() pbftclient.RequestID {
	if w.Unnamed {
		return pbftclient.RequestID{}
	}

	id := pbftclient.RequestID{Client: w.InCluster, Number: w.GetNumber(), Session: w.GetSession()}
	if id.Session != 0 { // Without a session, an earlier program may have sent the same request at any time.
		id.Since = w.GetSince()
	}
	return id
}

// sendWith makes the one call of the client that suits the write. id is zero if the client is to choose one.
func (w *write) sendWith(
	ctx context.Context, client *pbftclient.Client, id pbftclient.RequestID, announce func(privateapi.RequestID),
) (pbftclient.Result, error) {
	op := w.GetOp()
	switch named := id.Client != ""; {
	case w.isRead():
		r, err := private.Of(client).OrderRead(ctx, privateapi.RequestID(id), op)
		return pbftclient.Result(r), err
	case w.Key != "" && named:
		r, err := private.Of(client).SendOnce(ctx, privateapi.RequestID(id), w.Key, op)
		return pbftclient.Result(r), err
	case w.Key != "":
		return client.SubmitOnce(ctx, w.Key, op)
	case !named && announce != nil:
		r, err := private.Of(client).SubmitAnnounced(ctx, op, announce)
		return pbftclient.Result(r), err
	case !named:
		return client.Submit(ctx, op)
	}

	s, release, err := client.Borrow(id.Client)
	if err != nil {
		return pbftclient.Result{}, err
	}
	defer release()

	if id.Session == 0 {
		return s.SubmitNumber(ctx, id.Number, op)
	}
	return s.Send(ctx, id, op)
}

// identify tells the caller of an unnamed write without a key the id under which it can retry.
func (w *write) identify(id pbftclient.RequestID) {
	if !w.Unnamed || w.Key != "" {
		return
	}

	w.InCluster = id.Client
	w.Client = w.d.asCaller(id.Client)
	w.Number = id.Number
	w.Session = id.Session
	if id.Since != 0 {
		w.Since = &id.Since
	}
}

// note names a write in the access log, if it may have been executed.
func (w *write) note(r pbftclient.Result, err error) {
	named := door.Write{Client: r.Client, Number: r.Number, Repeated: r.Repeated}
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		named = door.Write{Client: unknown.Client, Number: unknown.Number}
	} else if err != nil && !w.Unnamed {
		named = door.Write{Client: w.InCluster, Number: w.GetNumber()}
	}

	if named.Client != "" {
		w.call.NoteWrite(named)
	}
}

// explain returns the gRPC status for a write that has failed. r names its request if the client has chosen the id.
func (w *write) explain(ctx context.Context, r pbftclient.Result, err error) error {
	d := w.d
	unknown, isUnknown := errors.AsType[*pbftclient.UnknownError](err)
	refused, isRefused := errors.AsType[*pbftclient.RefusedError](err)
	_, isStatus := err.(interface{ GRPCStatus() *status.Status }) // A wrapped status comes from another server.

	switch cause := context.Cause(ctx); {
	case isStatus:
		return err
	case isUnknown && api.IsLowDisk(cause):
		return unavailable(cause.Error() + "; this write may have been executed, so repeat the same call later")
	case isUnknown:
		w.identify(unknown.ID())
		return api.Unknown(cmp.Or(cause, unknown.Cause), d.asCaller(unknown.Client), unknown.Number)
	case errors.Is(err, pbftclient.ErrKeyReused):
		return api.KeyReused(w.Key)
	case errors.Is(err, pbftclient.ErrKeysFull):
		return api.KeysFull(refused.Message)
	case errors.Is(err, privateapi.ErrNotUnderKey):
		return api.NotUnderKey(w.Write)
	case errors.Is(err, pbftclient.ErrNumberReused):
		return w.explainReused(ctx)
	case errors.Is(err, pbftclient.ErrExpired):
		w.identify(pbftclient.RequestID{Client: r.Client, Number: r.Number})
		return d.port.OutcomeError(ctx, &request.Result{Number: w.GetNumber(), Status: request.StatusExpired}, w.GetClient())
	case isRefused:
		d.warnings.Do(func() { d.o.Logger.Warn("the cluster refused a request", "err", err) })
		return explainWrite(err)
	case errors.Is(err, pbftclient.ErrNotSent), errors.Is(err, pbftclient.ErrClosed):
		return notSent(ctx, err)
	}

	// Any other code would promise that the write was not executed.
	w.identify(pbftclient.RequestID{Client: r.Client, Number: r.Number, Session: r.Session})
	return api.Unknown(err, w.GetClient(), w.GetNumber())
}

// notSent returns the error for a write that has ended before it was sent. If the proxy has ended it, that is the
// reason.
func notSent(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.DeadlineExceeded) {
		err = cause
	}
	return unavailable("the request was not sent, so it is safe to repeat: " + status.Convert(err).Message())
}

// explainReused says what has become of the number of a write that will never be executed.
func (w *write) explainReused(ctx context.Context) error {
	lost := request.Result{Number: w.GetNumber(), Status: request.StatusNotExecuted}
	_ = w.d.askSession(ctx, w.GetClient(), func(s *pbftclient.Session) error { // This only improves the text.
		used, err := s.Outcome(ctx, w.GetNumber())
		if used.Executed {
			lost.Status, lost.N = request.StatusRejected, used.N
		}
		return err
	})
	return w.d.port.OutcomeError(ctx, &lost, w.GetClient())
}
