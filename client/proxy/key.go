package proxy

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file decides what callers see while the cluster refuses the proxy's key.

var (
	errChangingKey error = changeError{unavailable(door.ErrChangingKey.Error() + "; repeat the call")}

	errKeyLost = unavailable(door.ErrChangingKey.Error() +
		"; this write may have been executed, so repeat the same call")
)

// A changeError is a status to which the gateway must not add that the request was not sent. The call may be the repeat
// of one that the change has interrupted, whose write may have been executed.
type changeError struct{ error }

func (e changeError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// Verbatim marks the type for the gateway.
func (changeError) Verbatim() {}

// OnNewKey is called by the gateway, with a function that makes it give up the client id that the old key has claimed.
func (d *proxy) OnNewKey(f func()) {
	d.key.OnMove(func(context.Context, keys.Signer) { f() })
}

// ask makes a call with the present client. If the call fails because of the key, its error is replaced.
func (d *proxy) ask(ctx context.Context, call func(*pbftclient.Client) error) error {
	if d.key.Changing() != nil {
		return errChangingKey
	}

	client := d.key.Client()
	err := call(client)
	if problem := d.key.Blame(ctx, client, err); problem != nil {
		return explainKey(problem)
	}
	return err
}

// explainKey returns the gRPC status for a problem with the key.
func explainKey(problem error) error {
	if refused, ok := errors.AsType[*pbftclient.RefusedError](problem); ok {
		return status.Error(codes.Unauthenticated, "the cluster refuses this proxy's key: "+refused.Message)
	}
	return errChangingKey
}

// A keyError says that a request has failed with err because of a problem with the key.
type keyError struct{ problem, err error }

func (e keyError) Error() string { return e.problem.Error() }

// mayHaveRun reports whether the request may have been executed all the same.
func (e keyError) mayHaveRun() bool {
	return !errors.As(e.err, new(*pbftclient.RefusedError)) && !errors.Is(e.err, pbftclient.ErrNotSent)
}

// orderAcrossKeys is like order, but also deals with a change of the key. It leaves a request to its caller's retry if
// that is safe. Otherwise it waits for the next key, and sends the same request again, which is executed at most once.
func (d *proxy) orderAcrossKeys(s session, g *request.GroupView, r request.Request) (*request.Result, error) {
	result, err := d.order(s, g, r)
	failure, isOfKey := errors.AsType[keyError](err)
	switch {
	case !isOfKey:
		return result, err
	case r.Kind == request.KindRead:
		return nil, explainKey(failure.problem)
	case r.Key != nil && failure.mayHaveRun():
		return nil, errKeyLost
	case r.Key != nil, !failure.mayHaveRun() && len(r.ReplyURL) == 0: // A caller with a reply URL may have left.
		return nil, explainKey(failure.problem)
	}

	if d.key.AwaitChange(d.ctx) {
		if next, release, err := d.borrow(d.key.Client(), string(g.Client)); err == nil {
			defer release()
			if result, _ := d.order(next, g, r); result != nil {
				return result, nil
			}
		}
	}

	// A refusal now would deny that the first attempt may have been executed.
	if failure.mayHaveRun() {
		return nil, nil
	}
	return nil, explainKey(failure.problem)
}
