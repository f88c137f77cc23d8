package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// openView returns a view of the cluster for one call, and a context that also ends when the client is closed. Unlike
// the client's streams, a view reaches the members that have no vote, and works without a quorum. The caller must call
// done when it has finished.
func (c *Client) openView(ctx context.Context) (_ context.Context, view *clusterview.View, done func(), err error) {
	c.mu.Lock()
	known := c.known
	closed := c.closed
	c.mu.Unlock()
	if closed {
		return nil, nil, nil, ErrClosed
	}

	// A view that a command shares with the client belongs to that command, and must stay open afterwards.
	view = c.o.shared().View
	if view == nil {
		view = &clusterview.View{Dialer: c.dialer(), Dissent: &c.dissent.book}
		if err := view.Adopt(known); err != nil {
			return nil, nil, nil, fmt.Errorf("pbftclient: %w", err)
		}
	}

	ctx, release := wait.While(ctx, c.ctx, ErrClosed)
	done = func() {
		release()
		if view != c.o.shared().View {
			view.Close()
		}
	}
	return ctx, view, done, nil
}

// resolveAnew asks the cluster for its members and settings, and leaves what the client knows as it is.
func (c *Client) resolveAnew(ctx context.Context) (membership.Resolution, error) {
	c.mu.Lock()
	known := c.known
	c.mu.Unlock()
	return membership.Resolver{Dialer: c.dialer(), Grace: c.o.Retry}.Resolve(ctx, known)
}

// votersView returns a view of the current voters. It borrows the connections of the client's streams, so it costs
// little, and must be neither resolved nor closed. If the client is closed or its configuration is outdated, the error
// matches ErrNotSent.
//
// f+1 of these replicas may have retired keys, so the caller must believe only a quorum, or what it can verify without
// them. Otherwise it needs confirmedView.
func (c *Client) votersView() (*clusterview.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lendConns()
}

var errNotConfirmed = errors.New("the replica is not connected, or has not been confirmed as a member")

// confirmedView is like votersView, but f+1 of its replicas may be believed. A replica without an admitted stream may
// have been retired, or gRPC may have connected to a thief of its key. If there is such a replica, confirmedView
// therefore needs a recent round. Failing that, it bars the replica.
func (c *Client) confirmedView(ctx context.Context) (*clusterview.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.awaitVerdict(ctx); err != nil {
		return nil, err
	}

	confirmed := !c.membersCanChange() || c.upMembers() == c.n || c.awaitRound(ctx)
	if c.confirm.refusal != nil {
		return nil, c.confirm.refusal
	}

	v, err := c.lendConns()
	if err != nil || confirmed {
		return v, err
	}

	v.Barred = map[int]error{}
	for _, k := range c.conns {
		if !k.up {
			v.Barred[k.index] = cmp.Or(k.err, errNotConfirmed)
		}
	}
	return v, nil
}

// lendConns is votersView for a caller that holds the client's mutex.
func (c *Client) lendConns() (*clusterview.View, error) {
	if c.closed {
		return nil, errUnsent
	}
	if c.leftBehind() {
		return nil, c.confirm.refusal
	}

	v := &clusterview.View{Known: c.known, Patience: 2 * c.patience()}
	for _, k := range c.conns {
		v.Conns = append(v.Conns, k.grpc)
	}
	return v, nil
}

// reasonOf returns the reason for an error from votersView or confirmedView, without the promise that nothing was sent.
func reasonOf(err error) error {
	if marked, ok := errors.AsType[markedError](err); ok {
		return marked.error
	}
	if errors.Is(err, ErrClosed) {
		return ErrClosed
	}
	return err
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

// ReplicaConn returns a connection to the replica with the given index, for use with the generated gRPC clients of
// package pbftv1. It presents this client's key, checks the replica's key, and follows the replica if it moves or is
// replaced. It need not be closed.
//
// Any response on the connection is the unverified claim of one replica, which may be faulty.
func (c *Client) ReplicaConn(index int) grpc.ClientConnInterface {
	return replicaConn{c: c, index: index}
}

// A replicaConn looks up its replica anew for each call.
type replicaConn struct {
	c     *Client
	index int
}

func (r replicaConn) dial() (*membership.Link, error) {
	r.c.mu.Lock()
	known := r.c.known
	closed := r.c.closed
	r.c.mu.Unlock()

	if closed {
		return nil, ErrClosed
	}
	if r.index < 0 || len(known.Endpoint(r.index).Addrs) == 0 {
		return nil, fmt.Errorf("pbftclient: the cluster has no replica %d", r.index)
	}
	return r.c.dialer().Dial(known.Endpoint(r.index))
}

// Invoke implements grpc.ClientConnInterface.
func (r replicaConn) Invoke(ctx context.Context, method string, in, out any, options ...grpc.CallOption) error {
	link, err := r.dial()
	if err != nil {
		return err
	}

	defer func() { _ = link.Close() }()
	defer context.AfterFunc(r.c.ctx, func() { _ = link.Close() })()
	return link.Invoke(ctx, method, in, out, options...)
}

// NewStream implements grpc.ClientConnInterface.
func (r replicaConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	link, err := r.dial()
	if err != nil {
		return nil, err
	}
	stream, err := link.NewStream(ctx, desc, method, options...)
	if err != nil {
		_ = link.Close() // The first error is the one to report.
		return nil, err
	}

	// The caller has nothing to close, so the link is released when its stream ends.
	go func() {
		select {
		case <-stream.Context().Done():
		case <-r.c.ctx.Done():
		}
		_ = link.Close() // The stream has ended, or must end now.
	}()
	return stream, nil
}
