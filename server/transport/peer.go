package transport

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/server/message"
)

const (
	// A peer that sends more than maxInvalid messages that only a faulty peer sends,
	// within invalidWindow, is banned with exponential backoff. After penaltyMemory
	// without such messages, the backoff starts again.
	maxInvalid    = 100
	invalidWindow = 10 * time.Second
	penaltyFirst  = time.Second
	penaltyMost   = time.Minute
	penaltyMemory = 10 * time.Minute
)

// errStopping closes the links when the transport stops.
var errStopping = status.Error(codes.Unavailable, "the replica is stopping")

// PeerState is the state of one link, for operators.
type PeerState struct {
	Index       int
	Address     string
	Connected   bool
	Dropped     uint64            // messages dropped because the outbox was full or they were too large
	QueuedBytes int               // in both outboxes
	Rejected    uint64            // messages that failed a check
	Reasons     map[Reason]uint64 // the same, by reason
	LastError   string            // why the last link was refused or broke, or a message was rejected
}

// peer is another replica and the link to it, if any.
type peer struct {
	t       *Transport
	index   message.ReplicaID
	addrs   []string                         // addrs are dialled in turn until one gives a link.
	route   atomic.Uint32                    // route is the position in addrs of the one in use.
	channel credentials.TransportCredentials // to dial it
	conn    *grpc.ClientConn                 // of redial; may be nil

	link    atomic.Pointer[link] // the link that messages are sent on
	epoch   atomic.Uint64        // in its last hello
	vouches atomic.Bool          // likewise
	dropped atomic.Uint64
	work    *rate.Limiter // signatures that this replica verifies for the peer

	relaysPaused atomic.Int64 // until when its relays are dropped unread, in nanoseconds since 1970

	mu        sync.Mutex
	holder    *link // holds the peer's identity until it has ended completely
	deciding  bool  // a ping decides whether holder is replaced
	rejected  map[Reason]uint64
	invalid   int // since windowAt
	windowAt  time.Time
	penalty   time.Duration
	bannedTil time.Time
	lastError string

	links, refusals limiter
}

func newPeer(t *Transport, i message.ReplicaID, addrs []string) *peer {
	return &peer{
		t: t, index: i, addrs: addrs, channel: insecure.NewCredentials(), rejected: make(map[Reason]uint64),
		work: newWork(t.o.Config.CheckpointInterval),
	}
}

// addr returns the address that is dialled for the peer, or "" if none is known.
func (p *peer) addr() string {
	if len(p.addrs) == 0 {
		return ""
	}
	return p.addrs[int(p.route.Load())%len(p.addrs)]
}

func (p *peer) state() PeerState {
	s := PeerState{Index: int(p.index), Address: p.addr(), Dropped: p.dropped.Load()}
	if l := p.link.Load(); l != nil {
		s.Connected, s.QueuedBytes = true, l.connect.queued()+l.bulk.queued()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.LastError, s.Reasons = p.lastError, maps.Clone(p.rejected)
	for _, n := range p.rejected {
		s.Rejected += n
	}
	return s
}

// send queues the output of encode on the link, if there is one.
func (p *peer) send(m message.Message, size int) {
	l := p.link.Load()
	if l == nil {
		return
	}
	if limit := maxMessage(p.t.o.Limits); size > limit {
		p.dropped.Add(1)
		p.refusals.say(p.t.log, slog.LevelWarn, "message is too large to send", "peer", int(p.index),
			"type", fmt.Sprintf("%T", original(m)), "bytes", size, "limit", limit)
		return
	}
	l.put(m, size)
}

// hold gives the peer's identity to a new link. If another link holds it and answers a
// ping in time, hold fails; otherwise it closes that link and waits until it has ended.
func (p *peer) hold(ctx context.Context, l *link) error {
	p.mu.Lock()
	old := p.holder
	if old == nil {
		p.holder = l
		p.mu.Unlock()
		return nil
	}
	if p.deciding {
		p.mu.Unlock()
		return status.Errorf(codes.Unavailable, "replica %d has a connection from %s, and another one is being decided on", p.index, old.remote)
	}
	p.deciding = true
	p.mu.Unlock()

	err := p.displace(ctx, old)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deciding = false
	if err == nil {
		p.holder = l
	}
	return err
}

func (p *peer) displace(ctx context.Context, old *link) error {
	if old.answers() {
		return status.Errorf(codes.AlreadyExists, "replica %d is connected from %s already, and that connection lives", p.index, old.remote)
	}
	old.close(status.Errorf(codes.Aborted, "the connection from %s did not answer a ping: another one takes its place", old.remote))
	select {
	case <-old.ended:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	case <-p.t.ctx.Done():
		return errStopping
	}
}

// release frees the identity of a link that has ended.
func (p *peer) release(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.holder == l {
		p.holder = nil
	}
}

// held returns the link that holds the identity, or nil.
func (p *peer) held() *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.holder
}

// disconnect closes the link, if there is one.
func (p *peer) disconnect(why error) {
	if l := p.held(); l != nil {
		l.close(why)
	}
}

// refuse counts a message that failed a check. It returns an error if the link must be
// closed.
func (p *peer) refuse(err error) error {
	reason := reasonOf(err)
	ban := p.count(reason, err.Error(), time.Now())
	p.refusals.say(p.t.log, slog.LevelWarn, "message of a peer refused", "peer", int(p.index), "reason", reason.String(), "err", err)
	if ban == 0 {
		return nil
	}
	p.t.log.Warn("peer is kept out: it sent too much that is invalid", "peer", int(p.index), "for", ban)
	return status.Errorf(codes.ResourceExhausted, "replica %d sent too much that is invalid, last: %v: come back in %s", p.index, err, ban)
}

// count counts a refused message and returns how long the peer is banned for it.
func (p *peer) count(reason Reason, text string, now time.Time) (ban time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejected[reason]++
	p.lastError = text
	if !reason.faulty() {
		return 0
	}
	if now.Sub(p.windowAt) > invalidWindow {
		p.windowAt, p.invalid = now, 0
	}
	p.invalid++
	if p.invalid <= maxInvalid && reason != WrongSender {
		return 0
	}
	if now.Sub(p.bannedTil) > penaltyMemory {
		p.penalty = 0
	}
	p.penalty = min(max(2*p.penalty, penaltyFirst), penaltyMost)
	p.bannedTil, p.invalid = now.Add(p.penalty), 0
	return p.penalty
}

// banned returns the remaining duration of the ban.
func (p *peer) banned() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.bannedTil), 0)
}

func (p *peer) failed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastError = err.Error()
}
