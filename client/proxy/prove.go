package proxy

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Answer implements api.Backend.
func (d *proxy) Answer(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	return d.relay(ctx, q, nil)
}

// AnswerForStream implements api.Backend.
func (d *proxy) AnswerForStream(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	return d.relay(ctx, q, nil)
}

// GetReceipt returns a receipt that enough replicas have signed. It takes a client id in either form, because the
// receipt says whose it is.
func (d *proxy) GetReceipt(ctx context.Context, in *pbftv1.GetReceiptRequest) (*pbftv1.GetReceiptResponse, error) {
	client := d.asCaller(in.GetClient())
	if err := cmp.Or(api.CheckNumber("number", in.GetNumber()), d.checkClient(client)); err != nil {
		return nil, err
	}

	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetReceiptResponse, error) {
		proof, err := d.relay(ctx, api.ReceiptQuestion(nil, d.inCluster(client), in.GetNumber()), nil)
		return &pbftv1.GetReceiptResponse{Receipt: proof.GetReceipt()}, err
	})
}

// relaySubmit passes on a request that its caller has signed.
func (d *proxy) relaySubmit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()

	proof, err := d.relay(ctx, api.ReceiptQuestion(in, in.GetClient(), in.GetNumber()), in)
	if err != nil {
		return nil, err
	}

	r := proof.GetReceipt()
	out := &pbftv1.SubmitResponse{
		Client: r.GetClient(), Session: in.GetSession(), Number: r.GetNumber(), Status: pbftv1.ReplyStatus_REPLY_STATUS_OK,
		N: r.GetN(), Result: r.GetResult(), Tombstone: r.GetTombstone(), Receipt: r, Outcome: proof.GetAnswer(),
		IdempotencyKey: in.IdempotencyKey, Warning: d.port.WithRemedy(nil, in.GetOp(), r.GetResult()),
	}
	if out.GetTombstone() != nil && in.GetKind() != pbftv1.RequestKind_REQUEST_KIND_READ {
		out.Warning = new(idempotency.ExplainGone)
	}
	return out, nil
}

// relay returns the cluster's proof for a question, or a gRPC status. If submit is not nil, it is a signed request to
// pass on, and q asks for its receipt.
func (d *proxy) relay(
	ctx context.Context, q *pbftv1.ProveRequest, submit *pbftv1.SubmitRequest,
) (*pbftv1.ProveResponse, error) {
	if q.GetOwn() {
		return nil, d.unserved("a replica's own signature")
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
		door.CallOf(ctx).NoteWrite(door.Write{Client: receipt.GetClient(), Number: receipt.GetNumber(), Repeated: repeated})
	} else if submit != nil {
		door.CallOf(ctx).NoteWrite(door.Write{Client: submit.GetClient(), Number: submit.GetNumber()})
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
			"that it has in the cluster: use %q", client, d.inCluster(client))
	}

	q.Op = []byte(d.inCluster(client))
	return nil
}

// checkClustersForm explains why a question has found no request, if it has a caller's id without the proxy's name. A
// caller who signs a token has its own ids, which are those of the cluster.
func (d *proxy) checkClustersForm(ctx context.Context, q *pbftv1.ProveRequest) error {
	client, number, ok := requestIn(q)
	if !ok || q.GetToken() != "" || request.NameOf(client) == d.o.Name {
		return nil
	}

	if used, _ := d.mayBeUsed(ctx, client, number); !used {
		// Unless time has run out, an error means that no caller can have written under this id.
		return status.FromContextError(ctx.Err()).Err()
	}
	return status.Errorf(codes.InvalidArgument, "client: %v", request.OtherForm(client, d.inCluster(client), number))
}

// requestIn returns the request that a question is about, if there is one.
func requestIn(q *pbftv1.ProveRequest) (client string, number uint64, ok bool) {
	if q.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME {
		query := signedanswer.ParseOutcomeQuery(q.GetOp())
		return query.Client, query.Number, true
	}
	return string(q.GetOp()), q.GetNumber(), signedanswer.IsReceipt(q.GetSubject())
}

// SubmitGroup passes on a group that its caller has signed.
func (d *proxy) SubmitGroup(ctx context.Context, in *pbftv1.SubmitGroupRequest) (*pbftv1.SubmitGroupResponse, error) {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()

	group, err := d.port.CheckGroup(in)
	if err != nil {
		return nil, err
	}
	if d.key.Changing() != nil {
		return nil, errChangingKey
	}

	var out *pbftv1.SubmitGroupResponse
	err = d.ask(ctx, func(client *pbftclient.Client) (err error) {
		out, err = private.Of(client).RelayGroup(ctx, in, &group)
		return err
	})
	if status.Code(err) == codes.Unavailable {
		err = errMaybePassedOn("group", err)
	}

	noteGroup(door.CallOf(ctx), &group, out)
	return out, err
}

// errMaybePassedOn returns the error for a write that no replica has answered. One may have passed it on before it
// failed, which UNAVAILABLE would deny.
func errMaybePassedOn(what string, cause error) error {
	return status.Errorf(codes.DeadlineExceeded,
		"the outcome is unknown, so send the same %s again: %s", what, status.Convert(cause).Message())
}

// noteGroup records the writes of a relayed group that a verified response proves executed. If out is nil, any of them
// may have been, so it records them all.
func noteGroup(call *door.Call, group *request.GroupView, out *pbftv1.SubmitGroupResponse) {
	query := signedanswer.QueryOf(group)
	numbers := query.Numbers
	if out != nil {
		numbers = nil
		for _, entry := range signedanswer.ParseGroupOutcome(out.GetAnswer().GetResult()).Entries {
			numbers = append(numbers, entry.Number)
		}
	}

	writes := make([]door.Write, len(numbers))
	for i, number := range numbers {
		writes[i] = door.Write{Client: query.Client, Number: number}
	}
	call.NoteWrite(writes...)
}
