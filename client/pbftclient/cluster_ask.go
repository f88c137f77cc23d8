package pbftclient

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
)

// askTimeout is the timeout for a unary call to one replica, before the allowance for distance is added.
const askTimeout = 5 * time.Second

// A panel is a snapshot of the voters of one epoch and the connections to them. It is used for unary calls,
// without holding the client's mutex.
type panel struct {
	c       *Client
	voters  agree.Voters
	known   *membership.Cluster
	links   []*membership.Link // links holds the connections by index.
	timeout time.Duration
}

// panel returns the current voters, or errUnsent if the client is closed.
func (c *Client) panel() (*panel, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errUnsent
	}
	p := &panel{c: c, voters: c.voters, known: c.known, timeout: askTimeout + 2*c.patience()}
	for _, k := range c.conns {
		p.links = append(p.links, k.grpc)
	}
	return p, nil
}

// asking adapts a unary call to the signature that package agree expects. The call is cancelled when the
// panel's timeout expires or the client is closed.
func asking[T any](
	p *panel, call func(context.Context, grpc.ClientConnInterface) (T, error),
) func(context.Context, int) (T, error) {
	return func(ctx context.Context, replica int) (value T, err error) {
		if p.links[replica] == nil {
			return value, errReplaced
		}
		ctx, cancel := context.WithTimeout(ctx, p.timeout)
		defer cancel()
		defer context.AfterFunc(p.c.ctx, cancel)()
		return call(ctx, p.links[replica])
	}
}

// denied reports whether a replica has refused a call for lack of rights.
func denied(err error) bool {
	code := status.Code(err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

// pause waits before a query is repeated. It fails if ctx ends or the client is closed first.
func (c *Client) pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.ctx.Done():
		return ErrClosed
	}
}
