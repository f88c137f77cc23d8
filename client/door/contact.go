package door

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/private"
)

const (
	// minSilence is how long a quorum must be silent before a proxy counts as cut off. A lease of ten seconds, which is
	// renewed after a third of its time, then leaves its holder three seconds to reach another proxy.
	minSilence = 3 * time.Second
	// firstContactTime is how long a new proxy may take to connect.
	firstContactTime = 10 * time.Second
)

// ContactCheck returns the check for a proxy's ingress.Dismisser. It fails if the cluster may be working without the
// proxy. If fewer than a quorum of the replicas are silent, the proxy either still works, or no other proxy does, and
// its callers are better off where they are.
func ContactCheck(key *Keeper, c *config.Config) func(context.Context) error {
	// Operators raise view_change_timeout if their links are slow.
	usual := max(minSilence, c.ViewChangeTimeout)
	var known *pbftclient.Client

	return func(ctx context.Context) error {
		patience := usual
		client := key.Client()
		if client != known {
			patience = max(usual, firstContactTime)
			known = client
		}

		// A client that has been replaced fails because it is closed.
		err := private.Of(client).CheckContact(ctx, patience)
		if err != nil && client == key.Client() {
			return fmt.Errorf("this proxy has lost the cluster: %w", err)
		}
		return nil
	}
}
