package etcdproxy

import (
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file handles the auth tokens of streams.

// errLogInAgain has the code on which etcd's Go client logs in again and resumes its watches. etcd's own error would
// make it give them up, even if its password is still right.
var errLogInAgain = status.Error(codes.Unavailable, "pbft: the file of users has changed; log in again")

// followToken wraps the handler of a stream, so that each request on it prolongs the caller's auth token, as in etcd.
func (p *proxy) followToken(handle grpc.StreamHandler) grpc.StreamHandler {
	if p.o.Users == nil {
		return handle
	}
	return func(srv any, stream grpc.ServerStream) error {
		return handle(srv, &tokenStream{ServerStream: stream, p: p, token: tokenOf(stream.Context())})
	}
}

type tokenStream struct {
	grpc.ServerStream
	p     *proxy
	token string
}

func (s *tokenStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}

	// A stream of keep-alives may have been given the benefit of a doubt that has since been settled.
	id := s.p.identify(s.token)
	if _, renews := m.(*pb.LeaseKeepAliveRequest); renews && id.user == nil && id.inDoubt == nil {
		return id.refusal
	}
	return nil
}

// resumable wraps the handler of a stream, so that a change of the user's line does not end its watches for good.
func resumable(handle grpc.StreamHandler) grpc.StreamHandler {
	return func(srv any, stream grpc.ServerStream) error {
		err := handle(srv, stream)
		if errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) && resumesByItself(stream.Context()) {
			return errLogInAgain
		}
		return err
	}
}

// resumesByItself reports whether a call is a watch over gRPC. JSON callers look for etcd's error instead.
func resumesByItself(ctx context.Context) bool {
	method, _ := grpc.Method(ctx)
	return method == pb.Watch_Watch_FullMethodName && !isJSON(ctx)
}

// refuseStream returns the handler for a stream whose caller is not authorised.
func (p *proxy) refuseStream(refusal error) grpc.StreamHandler {
	return func(_ any, stream grpc.ServerStream) error {
		ctx := stream.Context()
		if method, _ := grpc.Method(ctx); method != pb.Watch_Watch_FullMethodName {
			return refusal
		}

		// The caller may have logged in at a proxy that has another version of the file. It can succeed once they agree.
		if resumesByItself(ctx) && p.o.Users.LooksFresh(tokenOf(ctx)) {
			return errLogInAgain
		}

		// Only the handler's return can interrupt a read, so the reads need another goroutine.
		ended := make(chan error, 1)
		go func() { ended <- p.refuseWatches(stream, refusal) }()
		select {
		case err := <-ended:
			return err
		case <-ctx.Done():
			return endedBy(ctx)
		}
	}
}

// refuseWatches cancels each watch that a stream asks for, as etcd does. If the stream itself failed, some clients
// would reconnect for ever instead of reporting the error.
func (p *proxy) refuseWatches(stream grpc.ServerStream, refusal error) error {
	for {
		var in pb.WatchRequest
		switch err := stream.RecvMsg(&in); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return refusal
		case in.GetCreateRequest() == nil:
			continue
		}

		out := &pb.WatchResponse{
			Header:       p.header(p.store.reported.Load()),
			WatchId:      noWatch,
			Created:      true,
			Canceled:     true,
			CancelReason: refusal.Error(),
		}
		if err := stream.SendMsg(out); err != nil {
			return err
		}
	}
}
