package pbftclient

import (
	"context"

	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// Dialer returns the dialer with which the client connects to replicas.
func (c *Client) Dialer() membership.Dialer { return c.dialer() }

// ReadAtWithHint is like ReadAt, as the client itself calls it to find out why a read with a hint had no result.
func (c *Client) ReadAtWithHint(ctx context.Context, n uint64, op []byte, hint private.Hint) (Snapshot, error) {
	return c.first.readAt(ctx, n, op, hint)
}
