package proxy

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file converts the errors of the Go client for the callers.

// unavailable returns the status for a failure that will pass.
func unavailable(text string) error { return api.Later(codes.Unavailable, time.Second, "%s", text) }

// explain converts a refusal by the cluster to a gRPC status that gives the reason. It returns other errors unchanged.
func explain(err error) error { return explainAs(denialCode(err), err) }

// explainWrite is like explain. A write without its right counts as unauthenticated, as released clients expect.
func explainWrite(err error) error { return explainAs(codes.Unauthenticated, err) }

// explainAs is like explain, with the given code for a refusal that concerns the key.
func explainAs(denial codes.Code, err error) error {
	refused, ok := errors.AsType[*pbftclient.RefusedError](err)
	if !ok {
		return err
	}

	code := codes.InvalidArgument
	if refused.Reason == "UNAUTHENTICATED" {
		code = denial
	}
	return status.Error(code, "the cluster refuses this proxy's request: "+refused.Message)
}

// denialCode returns the code with which a replica denies a read. The client's own errors have one reason for both an
// unknown key and a missing right.
func denialCode(err error) codes.Code {
	if request.LacksRightToRead(err) {
		return codes.PermissionDenied
	}
	return codes.Unauthenticated
}

// unserved returns the error for something that only a replica can provide. Retrying does not help.
func (d *proxy) unserved(what string) error {
	return status.Errorf(codes.Unimplemented, "this is a proxy (pbft serve), which does not serve %s: ask a replica, "+
		"or use the pbft command; there, client 7 of this proxy is %q", what, d.o.Name+"/7")
}

var (
	// errChangingKey does not say that the request was not sent. The call may be the repeat of one that the change has
	// interrupted, whose write may have been executed.
	errChangingKey = unavailable(door.ErrChangingKey.Error() + "; repeat the call")

	errKeyLost = unavailable(door.ErrChangingKey.Error() +
		"; this write may have been executed, so repeat the same call")
)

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
