package transport

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// Below gRPC, the two streams of a link share one queue: gRPC's write buffer, and then the kernel's
// send buffer, which grows to several MiB. Both are kept short, so that bulk data waits where a vote
// can still overtake it.
const (
	// maxUnsent is how many bytes the kernel takes beyond those that it has sent. It does not limit
	// the bytes in flight, so it costs no throughput at a distance.
	maxUnsent = 32 << 10
	// tlsWriteBuffer is the size of gRPC's write buffer with TLS. A larger one saves nothing, because
	// each record of 16 KiB is a system call of its own.
	tlsWriteBuffer = 32 << 10
)

// shortQueue is the credentials of a dialled link, which are the only hook that gets its socket.
type shortQueue struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (s shortQueue) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	limitUnsent(raw)
	return s.TransportCredentials.ClientHandshake(ctx, authority, raw)
}

// Clone implements credentials.TransportCredentials.
func (s shortQueue) Clone() credentials.TransportCredentials {
	return shortQueue{s.TransportCredentials.Clone()}
}
