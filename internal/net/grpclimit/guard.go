package grpclimit

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// guardCalls bounds the open calls of a Guard. The server should refuse calls before that.
	guardCalls = 32768
	// guardUnpacking bounds the messages that a Guard is unpacking, in bytes. One message may take no more than the amount
	// that remains free.
	guardUnpacking = 256 << 20
)

// A Guard applies the limits to a server whose callers have no keys. That server must be created with ServerOptions,
// serve only the listeners of Guards, and pass every message that it receives to Open.
type Guard struct {
	limiter   *Limiter
	unpacking atomic.Int64 // unpacking is the size of the messages that are being unpacked, in bytes.
}

// NewGuard returns a Guard that lets callers hold the given numbers of bytes in unfinished messages and in responses
// that they have not read.
func NewGuard(log *slog.Logger, unfinished, unread int64) *Guard {
	limits := Limits{Unfinished: unfinished, Unread: unread, Calls: guardCalls}
	return &Guard{limiter: New(Options{Clients: limits, Logger: log})}
}

// Listener returns a listener whose connections count towards the limits.
func (g *Guard) Listener(ln net.Listener) net.Listener {
	return listener{Listener: ln, limiter: g.limiter}
}

// CloseAll is like [Limiter.CloseAll], for the connections of the Guard's listeners.
func (g *Guard) CloseAll() int { return g.limiter.CloseAll() }

type listener struct {
	net.Listener
	limiter *Limiter
}

func (l listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.limiter.Track(raw, Owner{}), nil
}

// errFull ends the unpacking of a message. It is a gRPC status, so that Unpack returns it unchanged.
var errFull = status.Error(codes.ResourceExhausted, "too many messages are being unpacked")

// Open takes a message that a call has received, and returns its unpacked content, which may have up to limit bytes. It
// returns the error busy if too many messages are being unpacked at once.
func (g *Guard) Open(ctx context.Context, message []byte, limit int, busy error) ([]byte, error) {
	packed, err := Take(ctx, message, limit)
	if err != nil {
		return nil, err
	}
	var own int64
	defer func() { g.unpacking.Add(-own) }()
	count := func(n int) error {
		own += int64(n)
		if g.unpacking.Add(int64(n))+own > guardUnpacking {
			return errFull
		}
		return nil
	}
	err = count(len(message))
	if err == nil && packed {
		message, err = Unpack(message, limit, count)
	}
	if errors.Is(err, errFull) {
		return nil, busy
	}
	return message, err
}
