package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/voucher"
	"github.com/pbft-go/pbft/wire"
)

const (
	redialFirst = 50 * time.Millisecond
	redialMost  = 2 * time.Second
	// maxMessage bounds a message from a replica: twice what it queues for a slow
	// client.
	maxMessage = 64 << 20
	// maxAsks bounds the queued queries per replica. The rest is sent later.
	maxAsks = 1 << 16
)

// conn is the stream to one replica. It has two goroutines: a reader, which also opens
// the stream, and a sender.
type conn struct {
	c     *Client
	index int
	key   string           // its public key, if it has one
	grpc  *membership.Link // nil: the replica was removed
	wake  chan struct{}
	ctx   context.Context //nolint:containedctx // of its goroutines; cancelled when another conn takes its place
	end   context.CancelFunc

	// Guarded by the client's mutex.
	up     bool
	normal bool             // takes part in ordering
	behind bool             // has not read the last retransmissions yet
	err    error            // why it is down
	addr   string           // the first of its addresses
	info   *wire.ServerInfo // the last one
	cancel context.CancelFunc
	view   uint64
	terms  terms // zero before the replica's first message
	held   int   // bytes of results that are not confirmed by other replicas yet
	opens  []*Session
	closes []uint32 // handles of closed sessions
	asks   []wire.OutcomeQuery
	resend []outstanding
	reads  []wire.ReadQuery

	wasUp      bool  // it has had a stream before
	reopenedAt int64 // when the present stream followed another one; replies may have been lost before

	unconfirmed bool  // the stream is open, but is not up until the client's epoch is confirmed
	rejected    error // why the client ended the stream after the confirmation

	trips     roundTrips
	slowUntil int64 // it is asked last for reads until then

	voucherKey voucher.Key   // of the last ticket that was passed on; zero: none
	suspended  bool          // the client uses vouchers instead of a stream
	dismissed  bool          // the present stream ends for that reason
	resume     chan struct{} // closed when the client needs a stream again

	// Guarded by sending, which the sender holds, or a caller in its place.
	sending sync.Mutex
	out     grpc.ClientStream // nil: there is no sender
	frame   frame

	// Used by the reader only.
	raw     wire.Raw
	in      wire.SessionResponse
	owners  []*Session // sessions of the blocks of one message
	hasher  request.BlockHasher
	digests []blockDigest
	ended   []*Call
}

// outstanding identifies an outstanding request.
type outstanding struct {
	s      *Session
	number uint64
}

// blockDigest is the digest and the size of a block's results.
type blockDigest struct {
	digest crypto.Digest
	size   int
}

func newConn(c *Client, e membership.Endpoint) (*conn, error) {
	k := &conn{c: c, index: e.Index, key: e.Key, wake: make(chan struct{}, 1)}
	if e.Addrs != nil {
		var err error
		k.addr = e.Addrs[0]
		if k.grpc, err = c.dialer().Dial(e); err != nil {
			return nil, fmt.Errorf("pbftclient: replica %d at %s: %w", e.Index, k.addr, err)
		}
	}
	k.ctx, k.end = context.WithCancel(c.ctx)
	return k, nil
}

func (c *Client) dialer() membership.Dialer {
	options := append(wire.DialOptions(maxMessage), grpc.WithIdleTimeout(idleTimeout))
	return membership.Dialer{Key: c.o.Key, Name: request.NameOf(c.o.ClientID), Options: options, Pool: c.o.Pool}
}

// connected reports whether the replica has a stream, or answers through that of another one.
func (k *conn) connected() bool { return k.up || k.suspended || k.unconfirmed }

// absent reports whether the replica was removed from the cluster.
func (k *conn) absent() bool { return k.grpc == nil }

// start begins to connect.
func (k *conn) start() {
	if !k.absent() {
		k.c.wg.Go(k.run)
	}
}

func (k *conn) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// run reconnects until the client is closed, or another conn takes the place.
func (k *conn) run() {
	defer func() { _ = k.grpc.Close() }() // the error does not matter
	pause := redialFirst
	for {
		began := time.Now()
		if resume := k.down(k.stream()); resume != nil {
			select {
			case <-resume:
				continue
			case <-k.ctx.Done():
			}
		}
		if k.ctx.Err() != nil {
			return
		}
		if time.Since(began) > redialMost {
			pause = redialFirst
		}
		k.backOff(pause/2 + rand.N(pause/2+1))
		pause = min(2*pause, redialMost)
	}
}

// backOff waits before the next stream. While the replica cannot be reached, gRPC dials by itself, and its
// success ends the wait.
func (k *conn) backOff(pause time.Duration) {
	ctx, cancel := context.WithTimeout(k.ctx, pause)
	defer cancel()
	if k.grpc.GetState() == connectivity.TransientFailure {
		k.grpc.WaitForStateChange(ctx, connectivity.TransientFailure)
		return
	}
	<-ctx.Done()
}

// stream opens a stream and serves it until it fails.
func (k *conn) stream() error {
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()
	confirmations := k.c.confirmations()
	g, err := pbftv1.NewClientServiceClient(k.grpc).Session(ctx, grpc.MaxCallRecvMsgSize(maxMessage)) // a shared link may allow less
	if err != nil {
		return err
	}
	opened := time.Now() // the handshakes are over
	in, err := k.read(g)
	if err != nil {
		return err
	}
	if in.Info == nil {
		return errors.New("it does not introduce itself")
	}
	if err := k.begin(in.Info, cancel, confirmations, time.Since(opened)); err != nil {
		return err
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_ = k.send(ctx, g) // its error is the reader's, or a cancellation
	}()
	for err == nil {
		if in, err = k.read(g); err == nil {
			err = k.receive(in)
		}
	}
	cancel()
	<-sent
	return err
}

// read returns the next message. The next call overwrites it and its lists of reads and vouchers, but no results.
func (k *conn) read(g grpc.ClientStream) (*wire.SessionResponse, error) {
	k.raw = wire.Raw{} // an idle stream keeps no message alive
	k.in.Reset()
	if err := g.RecvMsg(&k.raw); err != nil {
		return nil, err
	}
	return &k.in, k.in.Parse(k.raw.Data)
}

// begin handles the first message of a stream. It holds the stream back unless the client's epoch
// has been confirmed since the stream was opened, when there had been so many confirmations.
func (k *conn) begin(info *wire.ServerInfo, cancel context.CancelFunc, confirmations uint64, trip time.Duration) error {
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.replaced() {
		return errReplaced
	}
	k.cancel = cancel
	defer k.measured(trip) // once the replica counts as connected
	if !c.membersCanChange() || c.confirm.confirmed > confirmations && c.confirm.refusal == nil {
		return k.admit(info)
	}
	k.unconfirmed, k.info = true, info
	c.confirmSoon()
	return nil
}

// admit marks the stream as up and opens the sessions on it. Replies may have been
// missed, so it queries the replica for the outcomes of the outstanding requests, and
// sends it those that all replicas were meant to have.
func (k *conn) admit(info *wire.ServerInfo) error {
	c := k.c
	if !c.settled {
		c.pace.reachedAt = c.now()
	}
	if err := c.introduce(k, info); err != nil {
		return err
	}
	if k.wasUp {
		k.reopenedAt = c.now()
	}
	k.up, k.wasUp, k.err = true, true, nil
	c.announce()
	c.each(func(s *Session) {
		if !c.conns[s.source].up {
			s.source = k.index
		}
		k.open(s)
		for _, q := range s.queries {
			k.ask(wire.OutcomeQuery{Handle: s.handle, Number: q.number})
		}
		s.askAll(k)
		s.out.each(func(r *slot) {
			switch {
			case r.sent && r.sentToAll():
				k.resend = append(k.resend, outstanding{s, r.number})
			case r.inFlight > 0 && r.to == k.index: // it was on the stream before this one
				r.lost = false
				s.requeue(r)
			}
		})
	})
	c.log.Debug("replica connected", "replica", k.index, "addr", k.addr, "view", info.View)
	k.wakeUp()
	return nil
}

// down marks the stream as failed. If the replica sent full results, another one takes
// over. If the client has suspended the stream, down returns when to open the next one.
func (k *conn) down(err error) (resume <-chan struct{}) {
	if _, ok := status.FromError(err); ok {
		err = errors.New(membership.Describe(err))
	}
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.replaced() || c.closed {
		return nil
	}
	k.opens, k.closes, k.asks, k.resend, k.reads = nil, nil, nil, nil, nil
	err, k.rejected, k.unconfirmed = cmp.Or(k.rejected, err), nil, false
	if k.dismissed {
		k.dismissed = false
		return k.resume
	}
	if k.err == nil || k.err.Error() != err.Error() {
		c.log.Warn("no stream to replica", "replica", k.index, "addr", k.addr, "err", err)
	}
	wasUp := k.up
	k.up, k.err = false, err
	if !wasUp {
		return nil
	}
	c.updateRoundTrip()
	c.useAllStreams("a stream has failed")
	c.each(func(s *Session) {
		s.opening[k.index] = false
		if s.source == k.index {
			s.moveSource()
		}
		s.sendElsewhere(k)
	})
	c.wakeTarget()
	return nil
}

// open queues the opening of a session: the session's source sends full results, the
// others one digest per batch.
func (k *conn) open(s *Session) {
	if !s.opening[k.index] {
		s.opening[k.index] = true
		k.opens = append(k.opens, s)
	}
	k.wakeUp()
}

// ask queues a query for an outcome.
func (k *conn) ask(q wire.OutcomeQuery) {
	if k.up && len(k.asks) < maxAsks {
		k.asks = append(k.asks, q)
		k.wakeUp()
	}
}
