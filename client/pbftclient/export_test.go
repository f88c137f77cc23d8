package pbftclient

import "github.com/pbft-go/pbft/internal/membership"

// Dialer returns the dialer with which the client connects to replicas.
func (c *Client) Dialer() membership.Dialer { return c.dialer() }
