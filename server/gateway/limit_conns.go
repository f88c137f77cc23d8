package gateway

import (
	"context"
	"net"
	"net/netip"
	"sync"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
)

// These limits bound what gRPC holds for all connections; see grpclimit.Limits. Strangers may hold as many bytes in
// each direction as fit into the lobby.
const (
	// maxRecvBytes bounds the received data of known clients that no call has read.
	maxRecvBytes = 128 << 20
	// maxUnsentBytes bounds the responses that known clients have not read.
	maxUnsentBytes = 256 << 20
	// maxCalls bounds the open calls of known clients, because even an idle call takes about 30 KiB.
	maxCalls = 16384
	// maxStrangerCalls is the equivalent of maxCalls for strangers. Health watches and reflection calls count towards it.
	maxStrangerCalls = 2048
)

// limiterOptions returns the limits on what gRPC holds. If clients have no keys, all callers count as known clients.
func (s *Server) limiterOptions() grpclimit.Options {
	return grpclimit.Options{
		Clients:   grpclimit.Limits{Unfinished: maxRecvBytes, Unread: maxUnsentBytes, Calls: maxCalls},
		Strangers: grpclimit.Limits{Unfinished: s.lobbyBytes(), Unread: s.lobbyBytes(), Calls: maxStrangerCalls},
		Buffered:  s.o.Key != nil, Logger: s.log,
	}
}

// A grpcConn is a gRPC connection, with what the server knows about its caller.
type grpcConn struct {
	net.Conn
	limited *grpclimit.Conn  // limited wraps this connection, and is what gRPC uses.
	key     crypto.PublicKey // key is the key in the client's certificate, or nil.
	source  netip.Prefix
	tokens  tokens

	mu    sync.Mutex
	owner principal // owner is the caller to whom the connection is attributed.
}

// connOf returns the connection of a gRPC call, or nil for any other context.
func connOf(ctx context.Context) *grpcConn {
	if c := grpclimit.ConnOf(ctx); c != nil {
		return c.Conn.(*grpcConn)
	}
	return nil
}

// grpcListener attributes each connection to the key in its certificate, and subjects it to the limits.
type grpcListener struct {
	net.Listener
	s *Server
}

func (l grpcListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	key := keyShown(raw)
	c := &grpcConn{Conn: raw, key: key, source: evict.Source(raw.RemoteAddr()), owner: l.s.holderOf(key)}
	c.limited = l.s.limiter.Track(c, c.owner.asOwner())
	return c.limited, nil
}

func (c principal) asOwner() grpclimit.Owner {
	return grpclimit.Owner{Name: c.name, Stranger: c.stranger()}
}

// claim attributes a connection to the caller of one of its calls. A connection may carry calls both with and without a
// key, so it goes back to the strangers only if its owner has become a stranger.
func (s *Server) claim(c *grpcConn, who principal) {
	c.mu.Lock()
	sameOwner := who.asOwner() == c.owner.asOwner()
	if sameOwner || (who.stranger() && !s.holderOf(c.owner.key).stranger()) {
		c.mu.Unlock()
		return
	}

	c.owner = who
	c.limited.SetOwner(who.asOwner())
	c.mu.Unlock()

	s.claimConn(c.Conn, who)
}
