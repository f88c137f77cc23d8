package transport

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

// A firewall that restarts may forget its connections, and drop their packets without telling either end. gRPC's
// keepalive would take 15 seconds to notice, so the replica that has dialled a link watches it too. The other one gives
// up its end when the new link arrives (see peer.hold).

// silencePatience is the Patience of a tcp.SilenceCheck. It need not grow with the distance, because the trial does.
const silencePatience = time.Second

var errForgotten = status.Error(codes.Unavailable,
	"the connection has fallen silent although a new one works, so a firewall or NAT has probably forgotten it")

// watch closes a dialled link if its connection has been forgotten. It returns once ctx has ended, if not before.
func (l *link) watch(ctx context.Context, meter *tcp.SilenceMeter) {
	// With the default settings, even an idle peer sends its Status often enough. Otherwise everything depends on the
	// ping, which may be queued behind an upload.
	talkative := 2*l.p.t.o.Config.SyncInterval <= silencePatience
	dial := func(ctx context.Context) bool { return (talkative || !meter.Uploading()) && l.p.answersAfresh(ctx) }

	for ctx.Err() == nil {
		received := meter.Received()
		check := tcp.SilenceCheck{
			Patience: silencePatience,
			// While the handler blocks, it may be this replica's own flow control that silences the peer.
			Alive: func() bool { return meter.Received() != received || l.delivering.Load() > 0 },
			Ping:  func(context.Context) { l.connect.putUrgent(appendNonce(nil, kindPing, 1)) },
			Dial:  dial,
		}
		if check.Forgotten(ctx) {
			l.close(errForgotten)
			meter.HangUp()
			return
		}
	}
}

// answersAfresh reports whether the peer completes the handshakes of a new connection. It opens no stream, because a
// hello would give the existing link only pingTimeout to prove itself.
func (p *peer) answersAfresh(ctx context.Context) bool {
	conn, err := p.t.newClient(p.addr(), p.creds)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // Nothing was sent, so nothing can be lost.

	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if state == connectivity.TransientFailure || !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
	return true
}
