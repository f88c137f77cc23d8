package gateway

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file orders the requests of callers that bring no identity. The server fills in a client id, a number and a
// session, and the request then takes the same path as any other. A caller that is told this identity can therefore
// retry the request at another server, which needs to know nothing about the first attempt.

// maxHeadStart bounds the time by which an answer precedes the caller's deadline.
const maxHeadStart = time.Second

// checkUnnumbered validates a request that names no client, so that a hopeless one does not wait for a number.
func (s *Server) checkUnnumbered(ctx context.Context, in *pbftv1.SubmitRequest, names fieldNames) error {
	switch {
	case s.auth != nil:
		return invalid("client", "is empty, but clients sign their requests in this cluster: "+
			`send the body from "pbft sign", or send this one to the proxy "pbft serve"`)
	case in.GetNumber() != 0, in.GetSession() != 0, in.GetSince() != 0, len(in.GetSignature()) > 0:
		// The caller may be retrying, and must not get a second execution.
		return invalid("client", "is empty, but number, session, since and signature need one; "+
			"to let the server choose, leave all of them out")
	}

	sample := &pbftv1.SubmitRequest{
		Client: request.ReplicaStem(s.index),
		Kind:   in.GetKind(), Op: in.GetOp(), ClientTime: in.ClientTime, ReplyUrl: in.GetReplyUrl(),
	}
	r, err := s.checkSubmit(sample, names)
	if err != nil {
		return err
	}

	s.role.awaitReplicas(ctx)
	if err := s.backend.Accepts(); RefusesKind(err, r.Kind) {
		return errNotReady(err)
	}
	return nil
}

// A sendFunc sends a request once. It returns the batch that executed it or, if it does not wait for that, a function
// that does.
type sendFunc func(context.Context) (n uint64, await func() (uint64, error), err error)

// withIdentity calls send for a request. If the request names no client, withIdentity first writes an identity into it,
// and repeats both steps for as long as it is certain that the operation can never be executed under that identity.
func (s *Server) withIdentity(ctx context.Context, in *pbftv1.SubmitRequest, names fieldNames, send sendFunc) error {
	if in.GetClient() != "" {
		_, _, err := send(ctx)
		return err
	}

	ctx, cancel := withHeadStart(ctx)
	defer cancel()
	if err := s.checkUnnumbered(ctx, in, names); err != nil {
		return err
	}

	for {
		t, err := s.takeIdentity(ctx)
		if err != nil {
			return err
		}
		in.Client = t.client
		in.Number = t.number
		in.Session = t.session
		if t.since != 0 {
			in.Since = &t.since
		}

		n, await, err := sendPatiently(ctx, send)
		if await != nil {
			s.streams.Go(func() { t.end(await()) })
			return nil
		}

		t.end(n, err)
		if status.Code(err) != codes.AlreadyExists {
			return err
		}
	}
}

// withHeadStart is like withWait, but ends a little before the caller's deadline. A gRPC client stops listening at that
// deadline, and would never see the error that holds its request's identity.
func withHeadStart(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return withWait(ctx)
	}

	left := time.Until(deadline)
	return context.WithTimeout(ctx, min(left-min(left/5, maxHeadStart), maxWait))
}

// takeIdentity waits for an identity. Its error never suggests that the request may have been executed.
func (s *Server) takeIdentity(ctx context.Context) (*automaticIdentity, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-s.stopping:
			cancel(errStopping)
		case <-ctx.Done():
		}
	}()

	t, err := s.dispenser.take(ctx)
	if err == nil || status.Code(err) == codes.Unauthenticated || isVerbatim(err) {
		return t, err
	}

	reason := status.Convert(err).Message()
	if errors.Is(context.Cause(ctx), errStopping) {
		reason = errStopping.Error()
	} else if ctx.Err() != nil {
		reason = "the cluster is too busy, or too few replicas answer"
	}
	return nil, later(codes.Unavailable, time.Second, "the request was not sent, so it is safe to repeat: %s", reason)
}

// sendPatiently repeats send while there is no room for the request. Callers share the quotas of an automatic id, so a
// refusal would punish one of them for the others' requests.
func sendPatiently(ctx context.Context, send sendFunc) (n uint64, await func() (uint64, error), err error) {
	pauses := wait.Backoff{First: aBatch, Max: minOverloadPause}
	for {
		n, await, err = send(ctx)
		if status.Code(err) != codes.ResourceExhausted {
			return n, await, err
		}

		if !wait.Sleep(ctx, max(pauses.Next(), retryDelay(status.Convert(err)))) {
			return 0, nil, err
		}
	}
}
