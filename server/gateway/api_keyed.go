package gateway

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file builds the responses and the replies for requests with an idempotency key.

// submitKeyed is the part of Submit for a request with an idempotency key.
func (a api) submitKeyed(ctx context.Context, in *pbftv1.SubmitRequest, key string) (*pbftv1.SubmitResponse, error) {
	if in.GetProve() && !a.role.canProve() {
		return nil, errNoKeys
	}

	first, err := a.orderKeyed(ctx, in, submitFields, key)
	if err != nil {
		return nil, err
	}
	confirmKey(ctx, first.repeated)

	// A proof of the execution is worth having even without the result, and whoever verifies it sees the tombstone.
	e := a.writeOf(in.GetOp(), first)
	if e.isBlank() && !in.GetProve() {
		return nil, errResultGone(a.role.asCaller(first.client), &first.result)
	}

	out := &pbftv1.SubmitResponse{
		Client: a.role.asCaller(first.client), Session: first.named, Number: first.result.Number,
		Status: pbftv1.ReplyStatus_REPLY_STATUS_OK, N: first.result.N,
		View: a.backend.Info().View, Replicas: a.role.agreeing(&first.agreement),
		IdempotencyKey: &key, Repeated: proto.Bool(first.repeated),
		Tombstone: tombstoneOf(&first.result), ResultBeginning: e.beginning, Warning: e.warning(),
	}
	if out.GetSession() == 0 {
		out.Session = request.ShortSession(first.session)
	}
	out.Result, _ = e.value()
	out.Warning = a.withRemedy(out.Warning, in.GetOp(), out.GetResult())

	if !in.GetProve() {
		if e.refused {
			return nil, a.errRefusedWrite(in.GetOp(), e, out.GetClient(), key, out)
		}
		return out, nil
	}

	// A repeat is answered even if the history no longer has the receipt.
	ctx, cancel := withWait(ctx)
	defer cancel()
	if err := a.addReceipt(ctx, in, out, first.client); err != nil && (!first.repeated || !isUnknowable(err)) {
		return nil, errNoProof(out, err)
	}
	return out, nil
}

// serveKeyedOrder is the part of Order for a request with an idempotency key. It waits for the outcome even if there
// is a reply URL, because only that shows whether the call is a repeat or must be refused.
func (a api) serveKeyedOrder(
	ctx context.Context, in *pbftv1.OrderRequest, submit *pbftv1.SubmitRequest, key string,
) (*pbftv1.OrderResponse, error) {
	first, err := a.orderKeyed(ctx, submit, orderFields, key)
	if err != nil {
		return nil, err
	}
	confirmKey(ctx, first.repeated)

	e := a.writeOf(submit.GetOp(), first)
	if e.isBlank() {
		return nil, errResultGone(a.role.asCaller(first.client), &first.result)
	}

	out := a.executedOrder(e)
	out.Warning = a.withRemedy(out.Warning, submit.GetOp(), []byte(out.GetResult()))
	out.IdempotencyKey = &key
	out.Repeated = proto.Bool(first.repeated)

	// The first execution may have come from a caller of another API, whose id is no number.
	out.Id = in.GetId()
	if client, err := strconv.ParseUint(a.role.asCaller(first.client), 10, 64); err == nil && len(out.GetId()) == 0 {
		out.Id = []uint64{client, first.result.Number}
	}
	a.nameFirstWrite(out, first)

	if e.refused {
		return nil, a.errRefusedWrite(submit.GetOp(), e, a.role.asCaller(first.client), key, out)
	}
	if in.ClientUrl != nil && !first.settled {
		out.Status = "ACCEPTED"
		out.Index = proto.Uint32(uint32(a.index))
	}
	return out, nil
}

// nameFirstWrite adds a warning to the response to a repeat whose field id would not lead to the receipt.
func (a api) nameFirstWrite(out *pbftv1.OrderResponse, first *keyedOutcome) {
	id := out.GetId()
	if len(id) == 2 && strconv.FormatUint(id[0], 10) == a.role.asCaller(first.client) && id[1] == first.result.Number {
		return
	}

	warning := fmt.Sprintf("the field id does not name this write, which was executed as request %d of client %q",
		first.result.Number, first.client)
	if out.Warning != nil {
		warning = out.GetWarning() + "; " + warning
	}
	out.Warning = &warning
}

// executedOrder returns the response of POST /request for an executed request, without its id.
func (a api) executedOrder(e *executedWrite) *pbftv1.OrderResponse {
	out := &pbftv1.OrderResponse{
		Status: resultGone, Seq: proto.Uint64(e.result.N), View: proto.Uint64(a.backend.Info().View), Warning: e.warning(),
	}
	if value, ok := e.value(); ok {
		out.Status = e.result.Status.String()
		out.Result, out.ResultBase64 = textOrBase64(value)
	}
	if len(e.beginning) > 0 {
		out.ResultBeginning, out.ResultBeginningBase64 = textOrBase64(idempotency.WholeCharacters(e.beginning))
	}
	return out
}

// postRepeat fills in the reply to an attempt that was a repeat, which describes the first execution.
func (s *Server) postRepeat(item *post, p Posting, first *idempotency.Record) {
	// An id that a server has chosen means nothing to the caller, who knows the write by that of its first execution.
	if request.IsAutomatic(p.Client) {
		p.Client = s.role.asCaller(first.Client)
		p.Number = first.Result.Number
	}
	p.N = first.Result.N
	e := repeatOf(first)
	item.body = s.replyBody(&p, &e)
	if !e.result.Tombstone {
		return
	}

	// The search for a long result waits for the executor, which is the caller here. It is left to the poster's worker.
	p.URL = slices.Clone(p.URL)
	p.Op = slices.Clone(p.Op)
	e.beginning = slices.Clone(e.beginning)
	item.complete = func(ctx context.Context) []byte {
		ctx, cancel := withWait(ctx)
		defer cancel()

		_ = s.role.fetchResult(ctx, first.Client, &e) // A reply that says that the result is gone is better than none.
		return s.replyBody(&p, &e)
	}
}
