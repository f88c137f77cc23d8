package transport

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

// The two streams of a link ultimately share one queue, made up of gRPC's write buffer and the kernel's send buffer,
// which can grow to several MiB. Both buffers are kept short, so that bulk data waits where a vote can still overtake
// it.
const (
	// maxUnsent is the number of unsent bytes that the kernel may buffer. It does not limit the bytes in flight, so it
	// does not reduce throughput over long distances.
	maxUnsent = 32 << 10
	// tlsWriteBuffer is the size of gRPC's write buffer with TLS, in bytes. A larger buffer would save nothing, because
	// each 16 KiB record takes its own system call.
	tlsWriteBuffer = 32 << 10
)

// shortQueue wraps the credentials of a dialled link in order to call limitUnsent, and to meter the socket. The
// credentials are the only hook through which the socket is available.
type shortQueue struct {
	credentials.TransportCredentials
	meter *tcp.SilenceMeter
}

// ClientHandshake implements credentials.TransportCredentials.
func (s shortQueue) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	limitUnsent(raw)
	return s.TransportCredentials.ClientHandshake(ctx, authority, s.meter.Wrap(tcp.Quiet(raw)))
}

// Clone implements credentials.TransportCredentials.
func (s shortQueue) Clone() credentials.TransportCredentials {
	return shortQueue{TransportCredentials: s.TransportCredentials.Clone(), meter: s.meter}
}
