// Package clusterview puts questions to all members of a cluster, including those without a vote. The unary calls of
// the Go client, its backups, the pbft command and the web page are built on it.
package clusterview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	// ResolveTimeout bounds how long a call that needs a quorum waits for slow replicas.
	ResolveTimeout = time.Minute

	// resolveGrace is how long Resolve waits for the other replicas once a quorum has answered.
	resolveGrace = 200 * time.Millisecond
)

// A View holds what one call or command knows about a cluster's members, and its connections to them.
//
// Resolve follows the cluster's proofs to the current members, which may replace Known, Addrs and Conns, so a caller
// must not hold on to those across a call to Resolve. Addrs and Conns have the same length, and are indexed by replica.
//
// A View has no lock. Several goroutines may query replicas at once, as AskAll does, but not while another one
// modifies the View. A copy of a View is not affected by later changes, except that its connections may be closed.
type View struct {
	Dialer membership.Dialer // Dialer opens the connections. It must have a Pool.
	Fixed  bool              // Fixed makes Resolve keep the members as they are, without asking the cluster.

	Patience time.Duration  // Patience is added to AskTimeout for each query.
	Dissent  *evidence.Book // Dissent holds what the View's client has seen for itself. It may be nil.

	// Resolved, if it is not nil, is called whenever Resolve has updated the View. Resolve returns its error.
	Resolved func() error

	Known *membership.Cluster // Known has the epoch, its keys and voters, and the chain of proofs.
	Addrs []string            // Addrs holds the preferred address of each replica, or "" if it was removed.
	Conns []*membership.Link  // Conns holds the connection to each replica, or nil if it was removed.

	// Barred holds the replicas that must not be asked. A query fails at once, as if the replica were unavailable, and
	// quotes the reason.
	Barred map[int]error

	Found       membership.Resolution // Found is the result of the last call of Resolve.
	Unconfirmed error                 // Unconfirmed says why no quorum has confirmed Known. It is nil if one has.
}

// Voters returns the replicas whose answers count towards agreement.
func (v *View) Voters() quorum.Voters { return v.Known.Voters() }

// Timeout returns the time limit for one query, before the allowance for network round trips is added.
func (v *View) Timeout() time.Duration { return AskTimeout + v.Patience }

// CanChange reports whether the cluster's members can change while it runs, which requires clients to have keys.
func (v *View) CanChange() bool { return !v.Fixed && v.Dialer.Key != nil }

// Confirm finds the cluster's current members, and fails unless a quorum confirms them. Members that cannot change
// need no confirmation.
func (v *View) Confirm(ctx context.Context) error {
	if !v.CanChange() {
		return v.Resolve(ctx, AskTimeout)
	}
	if err := v.Resolve(ctx, ResolveTimeout); err != nil {
		return err
	}
	return v.NeedQuorum()
}

// NeedQuorum returns the error for a call that cannot continue with unconfirmed members, or nil if they are confirmed.
func (v *View) NeedQuorum() error {
	if v.Unconfirmed == nil {
		return nil
	}
	err := printableError{v.Unconfirmed}
	if errors.Is(err, membership.ErrDenied) {
		return err
	}
	if v.Found.Refused {
		return fmt.Errorf("%w\nthe cluster refuses this key; if it was granted just now, try again", err)
	}
	return fmt.Errorf("%w\nif the cluster was sealed, restored, moved or given new keys since the configuration file "+
		"was written, get the current file from an operator; otherwise start more replicas", err)
}

// A printableError is an error whose text may come from a replica.
type printableError struct{ error }

func (e printableError) Error() string { return escape.Printable(e.error.Error()) }
func (e printableError) Unwrap() error { return e.error }

// Resolve brings v up to date with the cluster. If no quorum confirms the members, Resolve does not fail, but records
// the reason in v.Unconfirmed. If that is membership.ErrOutdated, which waiting does not cure, Resolve also returns it.
func (v *View) Resolve(ctx context.Context, timeout time.Duration) error {
	return v.ResolveWith(ctx, timeout, resolveGrace)
}

// ResolveWith is like Resolve, but waits up to grace for the remaining replicas once a quorum has answered.
func (v *View) ResolveWith(ctx context.Context, timeout, grace time.Duration) error {
	if v.Fixed {
		return nil
	}
	limited, cancel := WithTrips(ctx, timeout, AskTrips, v.Dialer.Pool.RoundTrip)
	defer cancel()
	var failed error
	found, err := membership.Resolver{
		Dialer: v.Dialer, Grace: grace,
		Conn: func(e membership.Endpoint) grpc.ClientConnInterface {
			if failed != nil {
				return nil
			}
			return v.Conns[e.Index]
		},
		Learned: func(known *membership.Cluster) { failed = errors.Join(failed, v.Adopt(known)) },
	}.Resolve(limited, v.Known)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case failed != nil:
		return failed
	case errors.Is(err, membership.ErrConflict):
		return err
	}
	v.Found = found
	v.Unconfirmed = err
	if errors.Is(err, membership.ErrOutdated) {
		return err
	}
	if v.Resolved == nil {
		return nil
	}
	return v.Resolved()
}

// Config returns a copy of file with the cluster's id and its current shared values.
func (v *View) Config(file *config.Config) (*config.Config, error) {
	named := *file
	named.ClusterID, _ = v.Known.ID()
	cfg, err := v.Known.Config(&named)
	if reported := v.reportedSettings(file); reported != nil {
		cfg, err = named.WithShared(reported)
	}
	if err != nil {
		return nil, fmt.Errorf("this client does not understand the cluster's configuration, and may need an upgrade: %w",
			err)
	}
	return cfg, nil
}

// reportedSettings returns the settings that f+1 voters report, if the cluster is in a later epoch than file. A proof
// cannot always supply them, because an epoch that follows a seal has none.
func (v *View) reportedSettings(file *config.Config) []byte {
	if v.Found.Cluster == nil || v.Unconfirmed != nil || v.Known.Epoch() <= file.Epoch {
		return nil
	}

	latest, err := v.Found.Latest()
	if err != nil || latest.Pending {
		return nil
	}
	return config.EncodeValues(latest.Config.Shared())
}

// canReuse reports whether the existing connection to a replica can be kept for its new endpoint. If the addresses have
// changed, only a working connection is kept, because a broken one would keep failing calls while it tried the new
// addresses.
func (v *View) canReuse(e membership.Endpoint) bool {
	if e.Index >= len(v.Conns) || v.Conns[e.Index] == nil {
		return false
	}
	old := v.Known.Endpoint(e.Index)
	return old.Key == e.Key && (slices.Equal(old.Addrs, e.Addrs) || v.Conns[e.Index].GetState() == connectivity.Ready)
}

// Adopt replaces v.Known with known, and prepares a connection to each of its replicas.
func (v *View) Adopt(known *membership.Cluster) error {
	n := len(known.Replicas())
	addrs := make([]string, n)
	conns := make([]*membership.Link, n)
	for i := range n {
		e := known.Endpoint(i)
		if len(e.Addrs) == 0 {
			continue
		}
		addrs[i] = e.Addrs[0]
		if v.canReuse(e) {
			conns[i] = v.Conns[i]
			conns[i].SetAddrs(e.Addrs)
			continue
		}
		link, err := v.Dialer.Dial(e)
		if err != nil {
			closeExcept(conns, v.Conns)
			return fmt.Errorf("replica %d at %s: %w", i, addrs[i], err)
		}
		conns[i] = link
	}
	closeExcept(v.Conns, conns)
	v.Known = known
	v.Addrs = addrs
	v.Conns = conns
	return nil
}

// Close closes the View's connections.
func (v *View) Close() { closeExcept(v.Conns, nil) }

// closeExcept closes the links that are not in keep.
func closeExcept(links, keep []*membership.Link) {
	for _, l := range links {
		if l != nil && !slices.Contains(keep, l) {
			_ = l.Close() // Nothing is left to send.
		}
	}
}
