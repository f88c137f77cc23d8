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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/net/tcp"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// The pause before a failed stream is reopened doubles from redialFirst to redialMost.
	redialFirst = 50 * time.Millisecond

	redialMost = 2 * time.Second

	// quietOutage is how long a replica may be out of reach before the client warns. A restart or a change of members
	// takes less.
	quietOutage = time.Minute

	// maxMessage is the size limit for a message from a replica, in bytes. It is twice the amount that a replica
	// queues for a slow client.
	maxMessage = 64 << 20

	// maxAsks is the maximum number of outcome queries that are queued for one replica. Further queries are
	// dropped, and repeated later.
	maxAsks = 1 << 16
)

// A conn is the connection to one replica, and outlives the individual streams on it. It has two goroutines:
// the reader (run), which also opens each stream, and the sender (send), which lives as long as one stream. If
// the replica gets a new key or loses its vote, Client.replace puts another conn in its place.
type conn struct {
	c     *Client
	index int
	key   string           // the replica's public key, or "" if it has none
	grpc  *membership.Link // nil if the replica was removed or has no vote
	wake  wait.Bell        // wakes the sender
	ctx   context.Context  //nolint:containedctx // it ends the goroutines when the conn is replaced
	end   context.CancelFunc

	reading readProgress

	// These fields are guarded by the client's mutex.
	up     bool                // set while the stream is open and in use
	normal bool                // set if the replica reports that it takes part in ordering
	behind bool                // set if the stream is down, or earlier retransmissions are still queued
	err    error               // the reason why the stream is down
	addr   string              // the replica's first address, for messages
	info   *wire.ServerInfo    // the replica's latest description of itself
	cancel context.CancelFunc  // ends the current stream
	view   uint64              // the highest view that the replica has reported
	limits clusterLimits       // the limits that the replica reports; zero before its first message
	opens  []*Session          // queued sessions to open
	closes []uint32            // queued handles of sessions to close
	asks   []wire.OutcomeQuery // queued outcome queries
	resend []outstanding       // queued retransmissions
	reads  []wire.ReadQuery    // queued reads

	rollCall *wire.RollCall // the queued roll call, or nil

	closeNow bool // set if closes must be sent even if nothing else is queued; see Client.Claim

	wasUp      bool  // set once any stream has been up
	reopenedAt int64 // when the current stream replaced an earlier one, or 0; replies may have been lost until then

	unconfirmed bool  // set while an open stream waits for the client's epoch to be confirmed
	rejected    error // the reason why the client ended the stream after that confirmation

	unexpected bool  // set if the last stream failed because another key or another cluster answered
	warnAt     int64 // when the current outage deserves a warning, or 0 if there is nothing to warn of

	notReady   string // the reason that the replica last gave for accepting no requests
	notReadyAt int64  // when it gave that reason

	trips     roundTrips
	slowUntil int64 // until this time, the replica is the last choice for reads
	oversized bool  // set once the replica has sent a page above the usual limit; see feedSource.pageLimit

	voucherKey message.Key   // the key of the last ticket that was given to the primary, or zero
	suspended  bool          // set while the client relies on the replica's vouchers instead of a stream
	dismissed  bool          // set while the current stream is ending because it was suspended
	resume     chan struct{} // closed when the client needs a stream again

	// sending guards out and frame. It is held by the sender, or by a caller that sends in its place (trySend).
	sending sync.Mutex
	out     grpc.ClientStream // nil while no sender is running
	frame   frame

	// These buffers are used only by the reader.
	raw     wire.Raw
	in      wire.SessionResponse
	owners  []*Session          // the session of each block in the current message
	blocks  []replies.BlockVote // the vote in each of those blocks
	answers []replies.ReadVote  // the vote in each answer to a read
	ended   []*Call
}

// outstanding identifies an outstanding request.
type outstanding struct {
	s      *Session
	number uint64
}

func newConn(c *Client, e membership.Endpoint) (*conn, error) {
	k := &conn{c: c, index: e.Index, key: e.Key, wake: wait.NewBell()}
	if e.Addrs != nil {
		var err error
		k.addr = e.Addrs[0]
		k.grpc, err = c.dialer().Dial(e)
		if err != nil {
			return nil, fmt.Errorf("pbftclient: replica %d at %s: %w", e.Index, k.addr, err)
		}
	}

	k.ctx, k.end = context.WithCancel(c.ctx)
	return k, nil
}

func (c *Client) dialer() membership.Dialer {
	options := wire.DialOptions(maxMessage)
	name := request.NameOf(c.o.ClientID)
	return membership.Dialer{Key: c.o.Signer, Name: name, Options: options, Pool: c.o.shared().Pool}
}

// connected reports whether the replica has an open stream, or answers through the primary's stream.
func (k *conn) connected() bool { return k.up || k.suspended || k.unconfirmed }

// absent reports whether the conn is only a placeholder, as it is for a replica that was removed or has no vote.
func (k *conn) absent() bool { return k.grpc == nil }

// start starts the reader, which connects to the replica.
func (k *conn) start() {
	if !k.absent() {
		k.c.wg.Go(k.run)
	}
}

// wakeUp wakes the sender. It never blocks.
func (k *conn) wakeUp() { k.wake.Ring() }

// run opens one stream after another, until the client is closed or the conn is replaced.
func (k *conn) run() {
	defer func() { _ = k.grpc.Close() }() // the error does not matter

	backoff := wait.Backoff{First: redialFirst, Max: redialMost}
	for {
		began := time.Now()
		err := k.stream()
		if status.Code(err) == codes.Unimplemented {
			k.c.giveUpOnProxy(err)
		}

		// A stream that the client has suspended did not fail, so it reopens without a pause.
		if resume := k.down(err); resume != nil {
			select {
			case <-resume:
				continue
			case <-k.ctx.Done():
			}
		}
		if k.ctx.Err() != nil {
			return
		}

		// Only a stream that has lasted resets the pause, or a replica that accepts streams and drops them at once
		// would keep the client spinning. The jitter spreads out the clients of a restarted replica.
		if time.Since(began) > redialMost {
			backoff.Reset()
		}
		pause := backoff.Next()
		tcp.DialPause(k.ctx, k.grpc, pause/2+rand.N(pause/2+1))
	}
}

// A streamOrigin describes how a stream was opened.
type streamOrigin struct {
	cancel        context.CancelFunc // cancel ends the stream.
	asked         time.Time          // asked is when the client asked for the stream.
	confirmations uint64             // confirmations is the number of rounds that had confirmed the epoch by then.
}

// stream opens a stream and serves it until it fails.
func (k *conn) stream() error {
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()

	// The count is taken first, so that begin can tell whether a confirmation is newer than this stream.
	origin := streamOrigin{cancel: cancel, confirmations: k.c.confirmations(), asked: time.Now()}

	// The size limit is repeated here because a shared link may have been dialled with a lower one.
	stream, err := pbftv1.NewClientServiceClient(k.grpc).Session(ctx, grpc.MaxCallRecvMsgSize(maxMessage))
	if err != nil {
		return err
	}

	// The handshakes are complete, so the wait for the first message measures one round trip.
	opened := time.Now()
	in, err := k.read(stream)
	if err != nil {
		return err
	}
	if in.Info == nil {
		return errors.New("its first message does not contain the server information")
	}
	if err := k.begin(in.Info, origin, time.Since(opened)); err != nil {
		return err
	}

	senderDone := make(chan struct{})
	go func() {
		defer close(senderDone)
		_ = k.send(ctx, stream) // the reader sees the same error, unless the stream was cancelled
	}()

	for err == nil {
		in, err = k.read(stream)
		if err == nil {
			err = k.receive(in)
		}
	}

	// The sender must be gone before the next stream opens, because all senders share the conn's queues.
	cancel()
	<-senderDone
	return err
}

// read returns the next message. The next call overwrites it.
func (k *conn) read(stream grpc.ClientStream) (*wire.SessionResponse, error) {
	// Clearing the buffers before the wait keeps an idle stream from holding its previous message in memory.
	k.raw = wire.Raw{}
	k.in.Reset()
	if err := stream.RecvMsg(&k.raw); err != nil {
		return nil, err
	}

	k.reading.start.Store(k.grpc.Received())
	return &k.in, k.in.Parse(k.raw.Data)
}

// begin handles the first message of a stream. If the members can change, it holds the stream back unless the client's
// epoch has been confirmed since the stream was opened. trip is how long the message took to arrive.
func (k *conn) begin(info *wire.ServerInfo, origin streamOrigin, trip time.Duration) error {
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()

	if k.replaced() {
		return errReplaced
	}
	k.cancel = origin.cancel

	// The measurement is recorded last, because only connected replicas count towards the client's round trip.
	defer k.measured(trip)
	if k.wasUp {
		k.trips.schedule(c.now(), trip) // A probe would only repeat the measurement.
	}

	confirmedSince := c.confirm.confirmed > origin.confirmations && c.confirm.refusal == nil
	if c.membersCanChange() && !confirmedSince {
		k.unconfirmed = true
		k.info = info
	} else if err := k.admit(info); err != nil {
		return err
	}

	if k.isSuccessor() {
		c.advanceMove(nil)
	} else {
		k.welcomeBack(origin.asked)
	}
	c.confirmHeld()
	return nil
}

// errUnexpected matches the error for a replica whose description of itself does not fit the client's configuration.
var errUnexpected = errors.New("the replica is not the expected one")

// admit marks the stream as up and opens all sessions on it. The client may have missed replies, so admit asks
// the replica for the outcomes of the outstanding requests. It also sends the replica the requests that were
// meant for all replicas.
func (k *conn) admit(info *wire.ServerInfo) error {
	c := k.c
	if !c.settled {
		c.pace.reachedAt = c.now()
	}
	if err := c.onServerInfo(k, info); err != nil {
		return markedError{error: err, mark: errUnexpected}
	}

	if k.wasUp {
		k.reopenedAt = c.now()
	}
	if k.err != nil { // logOutage has reported this error.
		c.log.Info("stream to replica is up", "replica", k.index, "addr", k.addr)
	}
	k.up = true
	k.wasUp = true
	k.err = nil
	k.unexpected = false
	c.announce()

	c.each(func(s *Session) {
		// Digests alone complete no request, so every session needs a connected replica to send full results.
		if !c.conns[s.source].up {
			s.source = k.index
		}
		k.open(s)

		for _, q := range s.queries {
			k.ask(wire.OutcomeQuery{Handle: s.handle, Number: q.number})
		}

		// A successor is about to get the requests themselves.
		if !k.isSuccessor() {
			s.askAll(k)
		}

		s.out.each(func(r *slot) {
			switch {
			case r.sent && r.sentToAll():
				k.resend = append(k.resend, outstanding{s: s, number: r.number})
			case r.inFlight > 0 && r.to == k.index: // the request was sent on this replica's previous stream
				r.lost = false
				s.requeue(r)
			}
		})
	})

	c.log.Debug("replica connected", "replica", k.index, "addr", k.addr, "view", info.View)
	k.wakeUp()
	return nil
}

// down records that the stream has ended. If the replica was sending full results, another one takes over. If
// the client suspended the stream on purpose, down returns a channel that is closed when a stream is needed
// again.
func (k *conn) down(err error) (resume <-chan struct{}) {
	// The error is classified first, because rewording it loses its type.
	unexpected := membership.HasOtherKey(err) || errors.Is(err, errUnexpected)
	if _, ok := status.FromError(err); ok {
		err = errors.New(membership.Describe(err))
	}

	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.replaced() || c.closed {
		return nil
	}

	// What was queued belongs to the old stream. On the next one, admit opens the sessions and queues the queries and
	// retransmissions afresh.
	k.opens = nil
	k.closes = nil
	k.asks = nil
	k.resend = nil
	k.reads = nil
	k.rollCall = nil
	c.excuseReads(k)

	// If the client has ended the stream itself, err only reports the cancellation.
	err = cmp.Or(k.rejected, err)
	k.rejected = nil
	k.unconfirmed = false
	if k.dismissed {
		k.dismissed = false
		return k.resume
	}

	k.logOutage(err)
	k.unexpected = unexpected
	if c.amongStrangers() && !c.confirm.resting {
		c.confirmSoon()
	}

	wasUp := k.up
	k.up = false
	k.err = err
	c.noticeOutage()
	c.confirm.reopening.drop(k.index)
	if k.isSuccessor() {
		c.useAllStreams("the successor's stream has failed")
	}
	c.confirmHeld()
	if !wasUp {
		return nil
	}

	c.updateRoundTrip()
	if k == c.streams.through {
		c.leavePrimary("the primary's stream has failed", c.view)
	}
	if k == c.streams.move.former {
		c.loseFormer()
	} else {
		c.useAllStreams("a stream has failed")
	}

	c.each(func(s *Session) {
		s.opening[k.index] = opening{}
		if s.source == k.index {
			s.moveSource()
		}
		s.sendElsewhere(k)
	})
	c.wakeTarget()
	return nil
}

// logOutage logs why a stream has failed, and warns once if the outage lasts.
func (k *conn) logOutage(err error) {
	c := k.c
	if k.err == nil {
		k.warnAt = c.now() + int64(quietOutage)
	}

	switch {
	case k.warnAt != 0 && c.now() >= k.warnAt:
		k.warnAt = 0
		c.log.Warn("no stream to replica", "replica", k.index, "addr", k.addr, "for", quietOutage, "err", err)
	case k.err == nil || k.err.Error() != err.Error():
		c.log.Info("no stream to replica", "replica", k.index, "addr", k.addr, "err", err)
	}
}

// ask queues an outcome query. It drops the query if the stream is down or the queue is full.
func (k *conn) ask(q wire.OutcomeQuery) {
	if k.up && len(k.asks) < maxAsks {
		k.asks = append(k.asks, q)
		k.wakeUp()
	}
}
