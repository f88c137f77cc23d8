package transport

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// helloTimeout is how long the other end of a new stream has to send its hello.
const helloTimeout = 5 * time.Second

// service implements PeerService. It accepts streams from the peers whose index is larger than this replica's.
type service struct {
	pbftv1.UnimplementedPeerServiceServer
	t *Transport
}

// Connect serves a peer's Connect stream. It creates the link, and returns when the link closes.
func (s *service) Connect(call grpc.BidiStreamingServer[pbftv1.ConnectRequest, pbftv1.ConnectResponse]) error {
	t := s.t
	remote := remoteAddr(call.Context())
	e := t.epoch.Load()
	p, err := t.greet(call, e)
	if err != nil {
		return err
	}

	l := newLink(p, remote, e, nil)
	if err := p.hold(call.Context(), l); err != nil {
		t.turnedAway(remote, p, err)
		return err
	}
	t.conns.linkBegan(remote)
	defer t.conns.linkEnded(remote)

	l.start(call, func(s stream) error { return p.sayHello(s, e) })
	<-l.closed // Returning earlier would end the stream.
	return l.cause()
}

// Bulk serves a peer's Bulk stream, which must use the same connection as its link.
func (s *service) Bulk(call grpc.BidiStreamingServer[pbftv1.BulkRequest, pbftv1.BulkResponse]) error {
	t := s.t
	remote := remoteAddr(call.Context())
	e := t.epoch.Load()
	p, err := t.greet(call, e)
	if err != nil {
		return err
	}

	l := p.held()
	followsConnect := l != nil && l.epoch == e && l.remote == remote
	if !followsConnect || !l.claimBulk() {
		err := status.Errorf(codes.FailedPrecondition,
			"replica %d must call Connect first, and then Bulk once on the same connection", p.index)
		t.turnedAway(remote, p, err)
		return err
	}

	if err := p.sayHello(call, e); err != nil {
		l.close(err)
		return err
	}

	l.run(call, l.bulk)
	<-l.closed
	return l.cause()
}

// greet reads a caller's hello and identifies the peer. If the caller is refused, greet logs why.
func (t *Transport) greet(s stream, e *epoch) (*peer, error) {
	p, err := t.identify(s, e)
	if err != nil {
		t.turnedAway(remoteAddr(s.Context()), p, err)
		return nil, err
	}
	return p, nil
}

// identify reads and checks a caller's hello. It returns the peer even with an error if the caller's identity was
// established before a check failed.
func (t *Transport) identify(s stream, e *epoch) (*peer, error) {
	// Under proofServerName the handshake admits any key, and decoding a hello can take 40 times its size.
	if key, err := callerKey(s.Context()); err == nil {
		if err := t.admitKey(key); err != nil {
			return nil, status.Error(codes.PermissionDenied, err.Error())
		}
	}

	h, err := t.awaitHello(s)
	if err != nil {
		return nil, err
	}
	if err := t.refuseDeparted(s, e, h); err != nil {
		return nil, err
	}

	// The hello only claims an index. Nothing is attributed to that peer until the connection's key has been checked.
	p, err := t.checkCaller(h)
	if err != nil {
		return nil, err
	}
	if err := t.checkChannel(s.Context(), p.index); err != nil {
		return nil, err
	}

	if wait := p.banLeft(); wait > 0 {
		return p, status.Errorf(codes.ResourceExhausted, "replica %d sent too many invalid messages: try again in %s",
			p.index, wait.Round(time.Millisecond))
	}

	// An old peer gets no hello, because it would take that for a link, and report only that the link has broken.
	if err := t.checkRelease(h); err != nil {
		return p, err
	}

	if err := t.checkAgreement(e, h, p.index); err != nil {
		// Send our hello anyway: the caller may be the misconfigured one, or the one that is
		// behind, and needs our values.
		_ = p.sayHello(s, e)
		return p, err
	}
	return p, nil
}

// awaitHello reads a caller's first frame, and gives up after helloTimeout. The goroutine that reads it then exits when
// the gRPC call ends.
func (t *Transport) awaitHello(s stream) (*pbftv1.Hello, error) {
	var h *pbftv1.Hello
	var err error
	read := make(chan struct{})
	t.wg.Go(func() {
		h, err = readHello(s)
		close(read)
	})

	select {
	case <-read:
		return h, err
	case <-time.After(helloTimeout):
		return nil, status.Errorf(codes.DeadlineExceeded, "no hello arrived within %s", helloTimeout)
	case <-t.ctx.Done():
		return nil, errStopping
	}
}

// turnedAway logs that a caller was refused, and records err as the last error of p. p is nil if the caller was not
// identified.
func (t *Transport) turnedAway(remote string, p *peer, err error) {
	t.conns.markKnown(remote)
	switch {
	case t.ctx.Err() != nil: // This transport has cut the caller off by stopping.
	case p != nil:
		p.noLink("refused a peer's link", slog.String("remote", remote), err)
	case mayBeReplica(err):
		t.strangers.warnIfLasting(t.log, "a caller on the peer port got no link", "remote", remote, "err", err)
	default:
		t.strangers.say(t.log, slog.LevelWarn, "stranger on the peer port refused", "remote", remote, "err", err)
	}
}

// mayBeReplica reports whether an unidentified caller that failed with err may be a correct replica. One that stops or
// enters a new epoch hangs up, and one in another epoch may disagree about the keys. A net.Error is either a broken
// connection, or the alert with which the caller has refused this replica's key.
func mayBeReplica(err error) bool {
	return unavailable(err) || errors.Is(err, errUnknownKey) || errors.As(err, new(net.Error))
}

// refuseClients answers calls to unknown services with an error that names the port for clients.
func (t *Transport) refuseClients(_ any, call grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(call)
	err := status.Errorf(codes.Unimplemented,
		"%s is not served here: this port is for replicas, and clients must use port %d",
		method, t.o.Config.Nodes[t.o.Index].Port)
	t.turnedAway(remoteAddr(call.Context()), nil, err)
	return err
}

func remoteAddr(ctx context.Context) string {
	if p, ok := grpcpeer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return "unknown"
}
