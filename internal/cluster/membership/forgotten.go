package membership

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

// silencePatience is the Patience of a tcp.SilenceCheck. It is longer than between replicas, because the trials of a
// whole crowd of clients would add to the load of a replica that is merely starved.
const silencePatience = 1500 * time.Millisecond

// A watchdog closes a channel's socket if a firewall has forgotten it, so that gRPC dials again. It runs only while a
// message is unanswered, and leaves idle connections to gRPC's keepalive.
type watchdog struct {
	channel *channel
	ctx     context.Context //nolint:containedctx // It ends when the channel is closed.
	stop    context.CancelFunc
	redial  func() (*channel, error) // redial prepares another channel to the same replica.

	receivedAtSend atomic.Int64 // receivedAtSend is the number of bytes that had arrived when the last message was sent.
	running        atomic.Bool
}

// options returns the interceptors that tell the watchdog about each message.
func (w *watchdog) options() []grpc.DialOption {
	unary := func(
		ctx context.Context, method string, in, out any, cc *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption,
	) error {
		w.expectAnswer()
		return next(ctx, method, in, out, cc, o...)
	}

	stream := func(
		ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		w.expectAnswer()
		s, err := next(ctx, d, cc, method, o...)
		if err != nil {
			return nil, err
		}
		return watchedStream{ClientStream: s, watchdog: w}, nil
	}

	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

type watchedStream struct {
	grpc.ClientStream
	watchdog *watchdog
}

func (s watchedStream) SendMsg(m any) error {
	s.watchdog.expectAnswer()
	return s.ClientStream.SendMsg(m)
}

// expectAnswer notes that a message is about to be sent.
func (w *watchdog) expectAnswer() {
	w.receivedAtSend.Store(w.channel.meter.Received())
	if w.running.CompareAndSwap(false, true) {
		go w.run()
	}
}

// run watches the connection until the last message has been followed by a sign of life.
func (w *watchdog) run() {
	ch := w.channel
	for {
		received := w.receivedAtSend.Load()
		check := tcp.SilenceCheck{
			Patience: silencePatience,
			Alive:    func() bool { return !w.isSilentSince(received) },
			Ping:     func(ctx context.Context) { ch.answers(ctx) },
			Dial:     func(ctx context.Context) bool { return !ch.meter.Uploading() && w.answersAfresh(ctx) },
		}
		if check.Forgotten(w.ctx) {
			ch.meter.HangUp()
		}

		// The flag is cleared first, so that a message that is being sent now is seen either here or by expectAnswer.
		w.running.Store(false)
		if !w.isSilentSince(w.receivedAtSend.Load()) || !w.running.CompareAndSwap(false, true) {
			return
		}
	}
}

// isSilentSince reports whether the channel is connected, and has received no more than the given number of bytes.
func (w *watchdog) isSilentSince(received int64) bool {
	ch := w.channel
	return w.ctx.Err() == nil && ch.meter.Received() == received && ch.conn.GetState() == connectivity.Ready
}

// answersAfresh reports whether the replica answers on a new connection.
func (w *watchdog) answersAfresh(ctx context.Context) bool {
	fresh, err := w.redial()
	if err != nil {
		return false
	}
	defer func() { _ = fresh.close() }() // The trial is over, whatever the error.

	fresh.watchdog.stop() // A trial must not start further trials.
	return fresh.answers(ctx)
}

// answers reports whether the replica answers a health check, if only with a refusal.
func (ch *channel) answers(ctx context.Context) bool {
	_, err := healthv1.NewHealthClient(ch.conn).Check(ctx, &healthv1.HealthCheckRequest{})
	code := status.Code(err)
	return code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.Canceled
}
