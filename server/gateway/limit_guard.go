package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"github.com/pbft-go/pbft/wire"
)

// A Guard applies the public port's limits on buffers and requests to another gRPC server, whose callers have no keys.
// That server must have the Guard's options, serve only the listeners of Guards, and read every message with Receive.
type Guard struct{ s Server }

// NewGuard returns a Guard that lets callers hold the given numbers of bytes in unfinished messages and in responses
// that they have not read.
func NewGuard(log *slog.Logger, unfinished, unread int64) *Guard {
	g := &Guard{Server{recvLimit: recvLimit{log: log, conns: map[*recvConn]struct{}{}}}}
	u := &g.s.recvLimit
	u.setLimits(0)
	u.bytes.most, u.unsent.most, u.calls.most = unfinished, unread, 2*maxCalls // The server refuses calls before that.
	return g
}

// Options returns the options on which the limits depend. They include a codec. If wrap is not nil, the server uses
// the codec that wrap returns, which may encode responses differently but must delegate decoding to wrap's argument.
func (*Guard) Options(wrap func(encoding.CodecV2) encoding.CodecV2) []grpc.ServerOption {
	codec := wire.Codec()
	if wrap != nil {
		codec = wrap(codec)
	}
	return append(countingOptions(), grpc.ForceServerCodecV2(codec))
}

func countingOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.InTapHandle(countCall), grpc.StatsHandler(sendStats{}),
		grpc.ReadBufferSize(0),              // recvConn.open relies on gRPC not reading ahead.
		grpc.RPCDecompressor(leavePacked{}), //nolint:staticcheck // its successor would affect the whole process
	}
}

// Listener returns a listener whose connections count towards the limits.
func (g *Guard) Listener(ln net.Listener) net.Listener { return &recvListener{ln, &g.s} }

// Receive reads and unpacks a call's next message, which may have up to limit bytes. It returns the error busy if too
// many messages are being unpacked at once.
func (g *Guard) Receive(ctx context.Context, recv func(any) error, limit int, busy error) ([]byte, error) {
	c := call{stream: streamOf(ctx), load: &load{s: &g.s, account: new(account)}, limit: limit}
	defer c.load.release()
	var raw wire.Raw
	err := c.receive(recv, &raw)
	if errors.Is(err, errBusy) {
		return nil, busy
	}
	return raw.Data, err
}
