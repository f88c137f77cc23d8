package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/wire"
)

// The pause between attempts to dial a peer starts at redialFirst and doubles up to redialMost.
const (
	redialFirst = 50 * time.Millisecond
	redialMost  = 2 * time.Second
)

// redialNewEpoch is the pause after a peer has closed a link to enter a new epoch. It is short, because nothing has
// failed, and clients are waiting.
const redialNewEpoch = redialFirst / 5

// redial maintains the link to a peer with a smaller index until Stop is called, retrying with exponential backoff. The
// backoff is reset by a link that lasts longer than redialMost, and by a new epoch.
func (p *peer) redial() {
	defer p.hangUp()

	retry := wait.Backoff{First: redialFirst, Max: redialMost}
	for p.t.ctx.Err() == nil {
		e := p.t.epoch.Load()
		lasted, err := p.runLink(e)
		if lasted > redialMost {
			retry.Reset()
		}

		// The jitter keeps replicas that have lost the same peer from all dialling it at once.
		pause := retry.Next()
		pause = pause/2 + rand.N(pause/2)

		// Keep the connection across a change of epoch. Otherwise clients would have to wait until every pair of replicas had
		// repeated its handshake.
		switch {
		case p.t.epoch.Load() != e:
			pause = 0
			retry.Reset()
		case errors.Is(err, errNewEpoch):
			pause = redialNewEpoch
			retry.Reset()
		case p.epoch.Load() == epochNumber(e.start), status.Code(err) == codes.DeadlineExceeded:
			// A connection on which no hello arrives may have been forgotten between two links.
			p.hangUp()
		}

		wait.Sleep(p.t.ctx, max(p.banLeft(), pause))
	}
}

// runLink dials the peer, and waits for the link to end. It returns how long the link lasted, and why it ended or could
// not be established.
func (p *peer) runLink(e *epoch) (time.Duration, error) {
	l, err := p.dial(e)
	if err != nil {
		p.dialFailed(err)
		return 0, err
	}

	began := time.Now()
	<-l.ended
	return time.Since(began), l.cause()
}

// dialFailed reports a failed attempt, and moves on to the peer's next address if this one gave no connection.
func (p *peer) dialFailed(err error) {
	if p.t.ctx.Err() != nil {
		return // Stop has cancelled the attempt.
	}

	p.noLink("no link to peer", slog.String("addr", p.addr()), err)
	if !p.hasConnection() {
		p.route.Add(1)
	}
}

// noLink records and logs why an attempt to establish a link has failed.
func (p *peer) noLink(msg string, where slog.Attr, err error) {
	p.failed(err)

	args := []any{"peer", int(p.index), where, "err", err}
	switch {
	case unavailable(err):
		p.links.say(p.t.log, slog.LevelInfo, msg, args...)
	case errors.As(err, new(tooOldError)), // This does not pass until an operator acts.
		status.Code(err) == codes.InvalidArgument: // No correct replica sends an invalid hello.
		p.links.say(p.t.log, slog.LevelWarn, msg, args...)
	default:
		p.links.warnIfLasting(p.t.log, msg, args...)
	}
}

// unavailable reports whether an error only means that the other end is absent, or has hung up.
func unavailable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// newClient returns a gRPC client for a peer port. It connects with its first call.
func (t *Transport) newClient(addr string, creds credentials.TransportCredentials) (*grpc.ClientConn, error) {
	// Clipping makes append copy the options, which several goroutines share.
	options := append(slices.Clip(t.dialOptions), grpc.WithTransportCredentials(creds))
	return grpc.NewClient(wire.Target(addr), options...)
}

func (p *peer) hasConnection() bool { return p.conn != nil && p.conn.GetState() == connectivity.Ready }

func (p *peer) hangUp() {
	if p.conn != nil {
		_ = p.conn.Close() // No stream is open, so nothing can be lost.
		p.conn = nil
	}
}

// dial makes one attempt to establish a link. It connects if necessary, then opens the Connect and Bulk streams and
// exchanges hellos on each. On success, the link is already in use when dial returns.
func (p *peer) dial(e *epoch) (*link, error) {
	if !p.hasConnection() {
		p.hangUp()
		conn, err := p.t.newClient(p.addr(), shortQueue{TransportCredentials: p.creds, meter: &p.meter})
		if err != nil {
			return nil, fmt.Errorf("dialling %s: %w", p.addr(), err)
		}
		p.conn = conn
	}

	ctx, cancel := context.WithCancel(p.t.ctx)
	l := newLink(p, p.addr(), e, cancel)
	if err := p.establish(ctx, l); err != nil {
		err = p.explain(err)
		l.abandon(err)
		return nil, err
	}
	return l, nil
}

// establish opens the streams of a dialled link, and starts it.
func (p *peer) establish(ctx context.Context, l *link) error {
	// The streams live as long as ctx, so a deadline on it would end the link too.
	timeout := time.AfterFunc(helloTimeout, l.cancel)
	connect, bulk, err := p.open(ctx, l.epoch, pbftv1.NewPeerServiceClient(p.conn))
	timedOut := !timeout.Stop()
	if timedOut && p.t.ctx.Err() == nil {
		return status.Errorf(codes.DeadlineExceeded, "%s did not send a hello within %s", p.addr(), helloTimeout)
	}
	if err != nil {
		return err
	}

	// This does not block, because no other dial is in progress.
	if err := p.hold(ctx, l); err != nil {
		return err
	}

	l.start(connect, func(stream) error { return nil }) // The hellos have already been exchanged.
	l.run(bulk, l.bulk)
	p.t.wg.Go(func() { l.watch(ctx, &p.meter) })
	return nil
}

// open opens both streams. It fails immediately if nothing is listening, and leaves the waiting to redial.
func (p *peer) open(ctx context.Context, e *epoch, client pbftv1.PeerServiceClient) (connect, bulk stream, err error) {
	connect, err = client.Connect(ctx, grpc.WaitForReady(false))
	if err != nil {
		return nil, nil, err
	}
	if err := p.introduce(connect, e); err != nil {
		return nil, nil, err
	}

	// The peer accepts a Bulk stream only once it has answered on the Connect stream.
	bulk, err = client.Bulk(ctx, grpc.WaitForReady(false))
	if err != nil {
		return nil, nil, err
	}
	return connect, bulk, p.introduce(bulk, e)
}

// introduce sends the hello on a dialled stream and checks the answer.
func (p *peer) introduce(s stream, e *epoch) error {
	// io.EOF means that the other end has closed the stream. In that case the read below returns the reason.
	if err := p.sayHello(s, e); err != nil && !errors.Is(err, io.EOF) {
		return err
	}

	h, err := readHello(s)
	if err != nil {
		return err
	}
	return p.t.checkAnswer(e, h, p.index)
}
