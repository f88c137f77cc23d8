package gateway

import (
	"context"
	"encoding/base64"
	"strconv"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file serves POST /request, which is how callers without a library write, and POST /view_change_request. Over
// gRPC, both belong to CompatService.

var orderFields = fieldNames{number: "id[1]", op: "data", replyURL: "client_url", clientTime: "timestamp"}

var errNoData = invalid("data", "is missing; it must be a string or an object that holds the operation")

// Order orders one request. It has the errors of Submit.
func (a api) Order(ctx context.Context, in *pbftv1.OrderRequest) (*pbftv1.OrderResponse, error) {
	submit, err := asSubmit(in)
	if err != nil {
		return nil, err
	}

	key, err := a.idempotencyKey(ctx, submit)
	switch {
	case err != nil:
		return nil, err
	case key != "":
		return a.serveKeyedOrder(ctx, in, submit, key)
	}

	automatic := submit.GetClient() == ""
	var e *executedWrite
	send := func(ctx context.Context) (n uint64, await func() (uint64, error), err error) {
		e, await, err = a.orderOnce(ctx, submit, automatic)
		if e != nil {
			n = e.result.N
		}
		return n, await, err
	}
	err = a.withIdentity(ctx, submit, orderFields, send)

	if automatic {
		client, _ := strconv.ParseUint(submit.GetClient(), 10, 64) // It is empty if the request was never sent.
		in.Id = []uint64{client, submit.GetNumber()}
		in.Session = &submit.Session
		in.Since = submit.Since
	}
	if err != nil {
		return nil, a.adviseRetry(ctx, err, submit, in, automatic)
	}

	// A caller that has no result yet needs the whole identity, in case no reply arrives.
	if e == nil {
		return &pbftv1.OrderResponse{
			Id: in.GetId(), Status: "ACCEPTED", Index: proto.Uint32(uint32(a.index)), Session: in.Session, Since: in.Since,
		}, nil
	}
	if e.isBlank() {
		return nil, errResultGone(submit.GetClient(), &e.result)
	}

	out := a.executedOrder(e)
	out.Id = in.GetId()
	out.Warning = a.withRemedy(nil, submit.GetOp(), e.result.Value)
	if e.refused {
		return nil, a.errRefusedWrite(submit.GetOp(), e, submit.GetClient(), "", out)
	}
	return out, nil
}

// asSubmit validates the fields that only POST /request has, and translates the request.
func asSubmit(in *pbftv1.OrderRequest) (*pbftv1.SubmitRequest, error) {
	out := &pbftv1.SubmitRequest{
		Session: in.GetSession(), Since: in.Since, IdempotencyKey: in.IdempotencyKey,
		Op: []byte(in.GetData()), ClientTime: in.Timestamp, ReplyUrl: in.GetClientUrl(),
	}

	switch id := in.GetId(); {
	case len(id) == 2:
		if err := checkNumber("id[0]", id[0]); err != nil {
			return nil, err
		}
		out.Client = strconv.FormatUint(id[0], 10)
		out.Number = id[1]
	case len(id) > 0:
		return nil, invalid("id", "has %d numbers, but must have exactly two: [client, number]", len(id))
	case in.Session != nil, in.Since != nil:
		return nil, invalid("id", "is missing, but session and since need one; to let the server choose, leave them out too")
	}

	if in.Data == nil {
		return nil, errNoData
	}
	if in.ClientUrl != nil && in.GetClientUrl() == "" {
		return nil, invalid("client_url", "is empty; leave it out, or give a URL such as http://localhost:20001/reply")
	}
	return out, nil
}

// orderOnce sends a request that has an identity. If it merely accepts the request, there is no execution yet. It then
// returns a function that waits for the outcome, provided that follow is set.
func (a api) orderOnce(
	ctx context.Context, in *pbftv1.SubmitRequest, follow bool,
) (e *executedWrite, await func() (uint64, error), err error) {
	o, err := a.newOrder(ctx, in, orderFields)
	if err != nil {
		return nil, nil, err
	}

	if in.GetReplyUrl() != "" && a.expectsReplies(ctx, o) {
		if follow {
			await, err = a.acceptAndFollow(ctx, o)
		} else {
			err = a.accept(ctx, o)
		}
		return nil, await, err
	}

	agreed, err := a.submit(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	return a.recoverResult(ctx, o.client, o.op, agreed.result), nil, nil
}

// textOrBase64 returns a result as text if it is valid UTF-8, and otherwise in base64.
func textOrBase64(result []byte) (text, encoded *string) {
	text, binary := textOrBytes(result)
	if binary != nil {
		encoded = new(base64.StdEncoding.EncodeToString(binary))
	}
	return text, encoded
}

// expectsReplies reports whether a request can be expected to cause replies to its URL. That is no verdict on it: if
// there is any doubt, the caller simply waits for the outcome, as if it had named no URL.
func (s *Server) expectsReplies(ctx context.Context, o *order) bool {
	ctx, cancel := withWait(ctx)
	defer cancel()

	if unused, refused := s.role.prospects(ctx, o.client); refused || o.number >= unused {
		return !refused
	}

	_, _, result, err := s.backend.Lookup(ctx, o.client, o.group.Session, o.number)
	return err == nil && (result.Status == request.StatusOK || result.Status == request.StatusNotExecuted)
}

// accept passes a request on, without waiting for its execution.
func (s *Server) accept(ctx context.Context, o *order) error {
	ctx, cancel := withWait(ctx)
	defer cancel()
	return s.role.accept(ctx, o)
}

// acceptAndFollow is like accept, but also returns a function that waits for the outcome. The dispenser needs that, or
// it would let later requests close this one's number.
func (s *Server) acceptAndFollow(ctx context.Context, o *order) (await func() (uint64, error), err error) {
	var agreed agreement
	var failure error
	accepted := make(chan struct{})
	ended := make(chan struct{})

	begin := func() error {
		err := s.accept(ctx, o)
		if err == nil {
			accepted <- struct{}{}
		}
		return err
	}
	ask := func() { s.backend.FetchReplies(o.client, o.group.Session, o.number) }

	s.streams.Go(func() {
		defer close(ended)
		following, cancel := context.WithTimeout(context.Background(), maxWait)
		defer cancel()

		agreed, failure = s.collect(following, waitKey{client: o.client, number: o.number}, o.group.Session, begin, ask)
		if failure == nil {
			failure = s.outcomeError(following, &agreed.result, o.client)
		}
	})

	select {
	case <-ended:
		return nil, failure
	case <-accepted:
	}
	return func() (uint64, error) {
		<-ended
		return agreed.result.N, failure
	}, nil
}

// RequestViewChange passes a client's complaint about the primary on to the core.
func (a api) RequestViewChange(ctx context.Context,
	in *pbftv1.RequestViewChangeRequest) (*pbftv1.RequestViewChangeResponse, error) {
	const action = "view change"
	if in.GetAction() != action {
		return nil, invalid("action", "is %q, but must be %q", in.GetAction(), action)
	}
	if err := a.may(ctx, request.RightSubmit); err != nil {
		return nil, err
	}

	a.backend.Complain()
	return &pbftv1.RequestViewChangeResponse{Status: "ACCEPTED", View: a.backend.Info().View}, nil
}
