package proxy

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Relay implements gateway.StandIn.
func (d *proxy) Relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	if q.GetOwn() {
		return nil, d.Unserved("a replica's own signature")
	}

	if d.key.Changing() != nil {
		return nil, errChangingKey
	}

	if err := d.translateQuestion(q); err != nil {
		return nil, err
	}

	var out *pbftv1.ProveResponse
	err := d.ask(ctx, func(client *pbftclient.Client) (err error) {
		out, err = private.Of(client).Relay(ctx, q, submit)
		return err
	})
	if receipt := out.GetReceipt(); submit != nil && receipt != nil {
		repeated := receipt.GetClient() != submit.GetClient() || receipt.GetNumber() != submit.GetNumber()
		d.NoteWrite(ctx, receipt.GetClient(), receipt.GetNumber(), repeated)
	} else if submit != nil {
		d.NoteWrite(ctx, submit.GetClient(), submit.GetNumber(), false)
	}

	switch code := status.Code(err); {
	case submit == nil && (code == codes.NotFound || code == codes.PermissionDenied):
		return nil, cmp.Or(d.checkClustersForm(ctx, q), err)
	case code != codes.Unavailable:
		return out, err
	case submit != nil:
		return nil, errMaybePassedOn("request", err)
	default:
		return nil, unavailable(status.Convert(err).Message())
	}
}

// translateQuestion lets a caller ask for a receipt with the id that this proxy has given it. It refuses such an id if
// it cannot be replaced, because a token covers it, or the caller will compare it with the one in the answer.
func (d *proxy) translateQuestion(q *pbftv1.ProveRequest) error {
	client, _, ok := requestIn(q)
	if !ok {
		return nil
	}

	switch err := request.CheckInCluster(client); {
	case err == nil:
		return nil
	case !request.IsChosenBy(d.o.Name, client):
		return status.Errorf(codes.InvalidArgument, "client: %v", err)
	case q.GetToken() != "", q.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME:
		return status.Errorf(codes.InvalidArgument, "client: %s was chosen by this proxy, and this question needs the id "+
			"that it has in the cluster: use %q", client, d.ClientID(client))
	}

	q.Op = []byte(d.ClientID(client))
	return nil
}

// checkClustersForm explains why a question has found no request, if it has a caller's id without the proxy's name. A
// caller who signs a token has its own ids, which are those of the cluster.
func (d *proxy) checkClustersForm(ctx context.Context, q *pbftv1.ProveRequest) error {
	client, number, ok := requestIn(q)
	if !ok || q.GetToken() != "" || request.NameOf(client) == d.o.Name {
		return nil
	}

	_, _, found, err := d.Lookup(ctx, client, 0, number)
	if err != nil || found.Status == request.StatusNotExecuted {
		// Unless time has run out, an error means that no caller can have written under this id.
		return status.FromContextError(ctx.Err()).Err()
	}
	return status.Errorf(codes.InvalidArgument, "client: %v", request.OtherForm(client, d.ClientID(client), number))
}

// requestIn returns the request that a question is about, if there is one.
func requestIn(q *pbftv1.ProveRequest) (client string, number uint64, ok bool) {
	if q.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME {
		query := signedanswer.ParseOutcomeQuery(q.GetOp())
		return query.Client, query.Number, true
	}
	return string(q.GetOp()), q.GetNumber(), signedanswer.IsReceipt(q.GetSubject())
}

// RelayGroup implements gateway.StandIn.
func (d *proxy) RelayGroup(
	ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
) (*pbftv1.SubmitGroupResponse, error) {
	if d.key.Changing() != nil {
		return nil, errChangingKey
	}

	var out *pbftv1.SubmitGroupResponse
	err := d.ask(ctx, func(client *pbftclient.Client) (err error) {
		out, err = private.Of(client).RelayGroup(ctx, in, group)
		return err
	})
	if status.Code(err) == codes.Unavailable {
		err = errMaybePassedOn("group", err)
	}

	noteGroup(door.CallOf(ctx), group, out)
	return out, err
}

// errMaybePassedOn returns the error for a write that no replica has answered. One may have passed it on before it
// failed, which UNAVAILABLE would deny.
func errMaybePassedOn(what string, cause error) error {
	return status.Errorf(codes.DeadlineExceeded,
		"the outcome is unknown, so send the same %s again: %s", what, status.Convert(cause).Message())
}
