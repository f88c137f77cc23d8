package transport

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/tcp"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	// A peer is banned if, within invalidWindow, it sends more than maxInvalid messages that no correct peer would send.
	// The first ban lasts penaltyFirst, and each further one twice as long, up to penaltyMost. The duration is reset once
	// penaltyMemory has passed since the end of the last ban.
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
	QueuedBytes int               // total size of the messages in both outboxes
	Rejected    uint64            // messages that failed a check
	Reasons     map[Reason]uint64 // Rejected, broken down by reason
	LastError   string            // the most recent reason for a refused or broken link, or a rejected message
	Unlinked    uint64            // a bitmap of the replicas to which the peer says that it has no link
}

// peer represents another replica, and holds the link to it if there is one.
type peer struct {
	t     *Transport
	index message.ReplicaID
	// addrs holds the peer's addresses, which are dialled in turn until one yields a link.
	addrs []string
	// route is the index of the address in use, modulo len(addrs).
	route atomic.Uint32
	// creds holds the credentials for dialling the peer.
	creds credentials.TransportCredentials
	// conn is the dialled connection, or nil. Only the redial goroutine uses it.
	conn *grpc.ClientConn
	// meter counts the bytes of the dialled connections.
	meter tcp.SilenceMeter

	link    atomic.Pointer[link] // the link on which messages are sent, or nil
	epoch   atomic.Uint64        // the epoch in the peer's latest hello
	dropped atomic.Uint64
	work    *rate.Limiter // limits the rate at which the peer's signatures are verified

	rebuilds atomic.Bool                       // whether the peer's latest valid hello asked for abridged view changes
	searches atomic.Bool                       // whether that hello said that the peer knows SUBJECT_WRITES
	wholes   [wholesKept]atomic.Pointer[entry] // the view changes that the peer may still ask for, by view

	// relaysPaused is the time, in Unix nanoseconds, until which the peer's relays are dropped unread.
	relaysPaused atomic.Int64

	// mu guards the fields from holder to lastError.
	mu          sync.Mutex
	holder      *link // the only link that may speak for the peer; kept until it has ended completely
	deciding    bool  // a ping is under way to decide whether holder is replaced
	rejected    map[Reason]uint64
	invalid     int // number of messages since windowStart that count towards a ban
	windowStart time.Time
	penalty     time.Duration
	bannedUntil time.Time
	lastError   string

	// links and refusals limit the log lines about links and about refused messages.
	links, refusals topic
}

func newPeer(t *Transport, i message.ReplicaID, addrs []string) *peer {
	return &peer{
		t:        t,
		index:    i,
		addrs:    addrs,
		creds:    insecure.NewCredentials(),
		rejected: make(map[Reason]uint64),
		work:     newWork(t.o.Config.CheckpointInterval),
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
	s := PeerState{Index: int(p.index), Dropped: p.dropped.Load()}

	// Failed attempts go round all the addresses, so the preferred one is reported unless another has led to the link.
	if len(p.addrs) > 0 {
		s.Address = p.addrs[0]
	}
	if l := p.link.Load(); l != nil {
		if slices.Contains(p.addrs, l.remote) {
			s.Address = l.remote
		}
		s.Connected = true
		s.Unlinked = l.unlinked.Load()
		s.QueuedBytes = l.connect.queued() + l.bulk.queued()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	s.LastError = p.lastError
	s.Reasons = maps.Clone(p.rejected)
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

	// The peer would refuse such a message, and hold it against this replica.
	if limit := maxMessage(p.t.o.Limits); size > limit {
		p.dropped.Add(1)
		p.refusals.say(p.t.log, slog.LevelWarn, "message is too large to send", "peer", int(p.index),
			"type", fmt.Sprintf("%T", original(m)), "bytes", size, "limit", limit)
		return
	}

	l.put(m, size)
}

// hold makes l the peer's holder. If there already is a holder and it answers a ping in time, hold fails. Otherwise
// hold closes the old link and waits for it to end.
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
		return status.Errorf(codes.Unavailable,
			"replica %d has a connection from %s, and another one is already waiting to replace it", p.index, old.remote)
	}
	p.deciding = true
	p.mu.Unlock()

	// The lock is not held meanwhile, because the old link needs it in order to end.
	err := p.displace(ctx, old)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.deciding = false
	if err != nil {
		return err
	}

	// A third link may have found the peer free since the old one ended. If it were overwritten, it would keep running,
	// and neither SetEpoch nor a later link could close it.
	if p.holder != nil {
		return status.Errorf(codes.Unavailable, "replica %d has meanwhile connected from %s", p.index, p.holder.remote)
	}
	p.holder = l
	return nil
}

// displace closes the old link and waits for it to end, unless it answers a ping.
func (p *peer) displace(ctx context.Context, old *link) error {
	if old.answersPing() {
		return status.Errorf(codes.AlreadyExists,
			"replica %d is already connected from %s, and that connection is still alive", p.index, old.remote)
	}

	old.close(status.Errorf(codes.Aborted, "the connection from %s did not answer a ping, so a new one replaces it",
		old.remote))
	select {
	case <-old.ended:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	case <-p.t.ctx.Done():
		return errStopping
	}
}

// release clears the peer's holder if that is l, which must have ended.
func (p *peer) release(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.holder == l {
		p.holder = nil
	}
}

// held returns the peer's holder, or nil.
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
	if p.t.o.Forged != nil && (reason == BadSignature || reason == WrongSender) {
		p.t.o.Forged(int(p.index))
	}
	ban := p.count(reason, err.Error(), time.Now())

	const msg = "refused a message from a peer"
	args := []any{"peer", int(p.index), "reason", reason.String(), "err", err}
	if reason.faulty() {
		p.refusals.say(p.t.log, slog.LevelWarn, msg, args...)
	} else {
		p.refusals.warnIfLasting(p.t.log, msg, args...)
	}

	if ban == 0 {
		return nil
	}
	if p.t.o.Banned != nil {
		p.t.o.Banned(p.index)
	}
	p.t.log.Warn("peer is temporarily banned because it sent too many invalid messages", "peer", int(p.index), "for", ban)
	return status.Errorf(codes.ResourceExhausted,
		"replica %d sent too many invalid messages (most recently: %v): try again in %s", p.index, err, ban)
}

// count records a refused message. It returns the duration of the ban that the message triggers, or zero if there is
// none.
func (p *peer) count(reason Reason, text string, now time.Time) (ban time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.rejected[reason]++
	p.lastError = text
	if !reason.faulty() {
		return 0
	}

	if now.Sub(p.windowStart) > invalidWindow {
		p.windowStart = now
		p.invalid = 0
	}
	p.invalid++

	// A single message in another replica's name is enough for a ban.
	if p.invalid <= maxInvalid && reason != WrongSender {
		return 0
	}

	if now.Sub(p.bannedUntil) > penaltyMemory {
		p.penalty = 0
	}
	p.penalty = min(max(2*p.penalty, penaltyFirst), penaltyMost)
	p.bannedUntil = now.Add(p.penalty)
	p.invalid = 0
	return p.penalty
}

// banLeft returns the remaining duration of the ban.
func (p *peer) banLeft() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.bannedUntil), 0)
}

// failed records why a link was refused or has ended, for PeerState.
func (p *peer) failed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastError = err.Error()
}
