package wire

import (
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/net/tcp"
)

// These settings apply to every connection.
const (
	// pingAfter is how long a connection may be idle before it is pinged, and pingTimeout is how long the answer may take.
	// A dead peer is therefore noticed after their sum. gRPC clients do not allow a pingAfter of less than ten seconds.
	pingAfter   = 10 * time.Second
	pingTimeout = 5 * time.Second

	// minPingInterval is the shortest ping interval that a server accepts. It is below
	// pingAfter, because two pings may arrive closer together than they were sent.
	minPingInterval = 5 * time.Second

	// handshakeTimeout bounds the handshake of an accepted connection.
	handshakeTimeout = 10 * time.Second

	// maxHeaderBytes bounds a call's metadata. This project uses metadata only for tokens, but proxies add some of their
	// own.
	maxHeaderBytes = 16 << 10
)

// link holds the settings for both ends of one kind of connection.
type link struct {
	// These are the flow-control windows, in bytes. streamWindow limits what the dialling side sends on a stream, and
	// replyWindow limits what it receives. The windows are static because gRPC's default, a dynamic estimate, sends a ping
	// for each read and costs a third of the throughput.
	streamWindow, replyWindow, connWindow int32

	bufferSize int // bufferSize is the size of each of gRPC's read and write buffers, in bytes.

	maxStreams   uint32 // maxStreams limits the concurrent streams on one connection.
	waitForReady bool   // waitForReady makes calls wait for a connection instead of failing.
	proxy        bool   // proxy enables the proxy that the environment specifies.
}

// clientLink is the connection between a client and a replica. The stream window is
// smaller than the connection's, so that one call cannot block the others.
//
// A stream can carry at most one window of data per round trip. Requests need no more than streamWindow, since
// client_pending_bytes admits 4 MiB by default and a write takes two and a half round trips. Results and backups have
// no such limit, so replyWindow is larger. A client can afford that because it has few streams to buffer.
var clientLink = link{
	streamWindow: 2 << 20,
	replyWindow:  8 << 20,
	connWindow:   16 << 20,
	// The buffers are small because there may be thousands of connections.
	bufferSize: 32 << 10,
	// This limits the unary calls in flight, each of which may hold a window of memory. Sessions share one stream.
	maxStreams:   256,
	waitForReady: false,
	proxy:        true,
}

// peerLink is the connection between two replicas. A window holds several batches, so
// that a large body does not hold up the votes after it.
var peerLink = link{
	streamWindow: 16 << 20,
	replyWindow:  16 << 20,
	connWindow:   16 << 20,
	// With 32 KiB, each fragment of a batch would need its own system call. Larger buffers gain nothing.
	bufferSize: 128 << 10,
	// This leaves room for the Connect and Bulk streams, and for the old streams that they replace.
	maxStreams:   16,
	waitForReady: true,
	proxy:        false,
}

// ServerOptions returns the options of the public port. Messages above maxMessageBytes
// are refused in both directions. The caller adds credentials.
func ServerOptions(maxMessageBytes int) []grpc.ServerOption {
	return clientLink.server(maxMessageBytes)
}

// Target returns the gRPC target for a host and port. A target is a URL, so the percent sign
// before the zone of an IPv6 address must be escaped.
func Target(addr string) string { return "passthrough:///" + strings.ReplaceAll(addr, "%", "%25") }

// DialOptions returns the options for a client of the public port. If there is no connection, calls fail immediately,
// so that the caller can try another replica. Pass grpc.WaitForReady(true) to wait instead.
func DialOptions(maxMessageBytes int) []grpc.DialOption {
	return clientLink.dial(maxMessageBytes)
}

// PeerServerOptions returns the options of the peer port.
func PeerServerOptions(maxMessageBytes int) []grpc.ServerOption {
	return append(peerLink.server(maxMessageBytes), refuseGzip())
}

// PeerDialOptions returns the options of a replica that dials a peer. Calls wait for
// the connection.
func PeerDialOptions(maxMessageBytes int) []grpc.DialOption {
	return peerLink.dial(maxMessageBytes)
}

func (l link) server(maxMessageBytes int) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(Codec()),
		grpc.StaticStreamWindowSize(l.streamWindow),
		grpc.StaticConnWindowSize(l.connWindow),
		grpc.ReadBufferSize(l.bufferSize),
		grpc.WriteBufferSize(l.bufferSize),
		grpc.MaxRecvMsgSize(maxMessageBytes),
		grpc.MaxSendMsgSize(maxMessageBytes),
		grpc.MaxConcurrentStreams(l.maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             minPingInterval,
			PermitWithoutStream: true,
		}),
	}
}

func (l link) dial(maxMessageBytes int) []grpc.DialOption {
	options := []grpc.DialOption{
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(Codec()),
			grpc.MaxCallRecvMsgSize(maxMessageBytes),
			grpc.MaxCallSendMsgSize(maxMessageBytes),
			grpc.WaitForReady(l.waitForReady),
		),

		grpc.WithStaticStreamWindowSize(l.replyWindow),
		grpc.WithStaticConnWindowSize(l.connWindow),
		grpc.WithReadBufferSize(l.bufferSize),
		grpc.WithWriteBufferSize(l.bufferSize),
		grpc.WithMaxHeaderListSize(maxHeaderBytes),

		// Retries would keep every message of a stream in memory.
		grpc.WithDisableRetry(),
		// Do not take configuration from DNS records.
		grpc.WithDisableServiceConfig(),

		// Keep idle connections open: the next call should not have to wait for a new
		// one.
		grpc.WithIdleTimeout(0),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                pingAfter,
			Timeout:             pingTimeout,
			PermitWithoutStream: true,
		}),
		tcp.Backoff(),
	}

	if !l.proxy {
		options = append(options, grpc.WithNoProxy())
	}
	if dial := testhook.Dialer(); dial != nil {
		options = append(options, grpc.WithContextDialer(dial))
	}
	return options
}
