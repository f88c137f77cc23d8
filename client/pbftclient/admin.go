package pbftclient

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// An admin inspects and administers a cluster on behalf of a Client. The files admin_*.go hold its methods, and
// client_admin.go documents those that have a counterpart on Client.
//
// It uses the client only through the two interfaces below, so it has nothing to do with the client's mutex, streams or
// goroutines. It is safe for concurrent use.
type admin struct {
	o       *Options
	cluster clusterAccess
	ids     idAccess

	spent     atomic.Bool   // spent is set once the id "admin" is known to have no numbers left.
	removedIn atomic.Uint64 // removedIn is the epoch in which a change by this client removes its own key, or 0.
}

// clusterAccess is what an admin needs in order to put questions to the replicas.
type clusterAccess interface {
	awaitLimits(ctx context.Context) error
	openView(ctx context.Context) (_ context.Context, v *clusterview.View, done func(), err error)
	votersView() (*clusterview.View, error)
	confirmedView(ctx context.Context) (*clusterview.View, error)
	resolveAnew(ctx context.Context) (membership.Resolution, error)
	pause(ctx context.Context, d time.Duration) error
}

// idAccess is what an admin needs in order to choose a client id and a number for a request, and to send it.
type idAccess interface {
	standing() standing
	IDs(ctx context.Context, name string) ([]string, error)
	nextNumber(ctx context.Context, id string) (uint64, error)
	freeNumber(ctx context.Context, id string, spread uint64) (uint64, error)
	Session(id string) (*Session, error)
}

// withView calls f with a view of the cluster. See Client.openView.
func withView[T any](
	ctx context.Context, cluster clusterAccess, f func(context.Context, *clusterview.View) (T, error),
) (none T, err error) {
	ctx, v, done, err := cluster.openView(ctx)
	if err != nil {
		return none, err
	}
	defer done()
	return f(ctx, v)
}
