package gateway

import (
	"context"
	"log/slog"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"github.com/pbft-go/pbft/internal/base/grpclimit"
	"github.com/pbft-go/pbft/wire"
)

// A Guard applies the public port's limits on buffers and requests to another gRPC server, whose callers have no keys.
// That server must have the Guard's options, serve only the listeners of Guards, and read every message with Receive.
//
// Deprecated: Guard is an implementation detail of the proxy for etcd's API, and is kept only for compatibility.
type Guard struct{ guard *grpclimit.Guard }

// NewGuard returns a Guard that lets callers hold the given numbers of bytes in unfinished messages and in responses
// that they have not read.
//
// Deprecated: See [Guard].
func NewGuard(log *slog.Logger, unfinished, unread int64) *Guard {
	return &Guard{grpclimit.NewGuard(log, unfinished, unread)}
}

// Options returns the options on which the limits depend. They include a codec. If wrap is not nil, the server uses
// the codec that wrap returns, which may encode responses differently but must delegate decoding to wrap's argument.
func (*Guard) Options(wrap func(encoding.CodecV2) encoding.CodecV2) []grpc.ServerOption {
	codec := wire.Codec()
	if wrap != nil {
		codec = wrap(codec)
	}
	return append(grpclimit.ServerOptions(), grpc.ForceServerCodecV2(codec))
}

// Listener returns a listener whose connections count towards the limits.
func (g *Guard) Listener(ln net.Listener) net.Listener { return g.guard.Listener(ln) }

// Receive reads and unpacks a call's next message, which may have up to limit bytes. It returns the error busy if too
// many messages are being unpacked at once.
func (g *Guard) Receive(ctx context.Context, recv func(any) error, limit int, busy error) ([]byte, error) {
	var raw wire.Raw
	if err := recv(&raw); err != nil {
		return nil, err
	}
	return g.guard.Open(ctx, raw.Data, limit, busy)
}
