package gateway

import (
	"slices"
	"sync"
	"sync/atomic"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
)

const (
	// maxHandles bounds the sessions that are open on one stream.
	maxHandles = 65536
	// maxClientHandles bounds the sessions on all streams of one client. It allows for a full stream and its replacement.
	maxClientHandles = 2 * maxHandles
	// maxStrangerHandles bounds the sessions on a stranger's stream. Exceeding it ends the stream.
	maxStrangerHandles = 64
	// maxSessions bounds the sessions on all streams. A client may have no more sessions than the number that remain free.
	maxSessions = 1 << 20
	// maxSubscribers bounds the streams on which one session is open. A client has
	// several when it reconnects before this replica notices the lost connection, or
	// when several programs send the same request under the same number.
	maxSubscribers = 64
)

// sessionKey identifies the receiver of replies.
type sessionKey struct {
	client  string
	session uint64
}

// subscriber is one stream's subscription to a session.
type subscriber struct {
	out     *outbox
	handle  uint32
	digests bool          // digests is set if large results may be replaced by one digest per batch.
	vouched *subscription // vouched is nil if the client listens to the other replicas itself.
}

// sessions maps sessions to the streams that receive their replies.
type sessions struct {
	mu      sync.RWMutex
	byKey   map[sessionKey][]subscriber // byKey lists the subscribers of each session, oldest first.
	byID    map[string]int              // byID counts the sessions in byKey for each client id. It is created on demand.
	streams map[*outbox]struct{}
	count   int // count is the total number of subscribers.
	closed  int // closed counts the handles that lack the right to subscribe.

	writers atomic.Int64 // writers counts the streams whose callers may submit requests.

	// misinformed is set if a stream's greeting disagreed with the last announcement about whether there is a crowd. The
	// next announcement is then needed even if it is the same as the last, as when all clients reconnect at once.
	misinformed bool
	announced   announcement
}

// A crowd says which streams are told that there are many clients.
//
// A client in a crowd brings no witness against a slow primary. Those that write therefore go only by the streams that
// may write too, or anybody could disarm them by opening a few idle ones.
type crowd struct{ writers, others bool }

// crowd returns the current crowd. The caller must hold the lock.
func (s *sessions) crowd() crowd {
	return crowd{writers: s.writers.Load() >= manyClients, others: len(s.streams) >= manyClients}
}

// inform sends the replica's state to a stream.
func (c crowd) inform(o *outbox, info wire.ServerInfo) {
	info.ManyClients = c.others
	if o.writes.Load() {
		info.ManyClients = c.writers
	}
	o.addInfo(&info)
}

// addWriter notes that a stream's caller may submit requests. It must be called at most once for each stream.
func (s *sessions) addWriter(o *outbox) {
	o.writes.Store(true)
	s.writers.Add(1)
}

// join adds a stream and sends it the replica's state. It reads that state under the
// lock, so that a concurrent announce cannot be missed.
func (s *sessions) join(o *outbox, info func() wire.ServerInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.streams[o] = struct{}{}
	crowd := s.crowd()
	s.misinformed = s.misinformed || crowd != s.announced.crowd
	crowd.inform(o, info())
}

// quit removes a stream, which must have no subscriptions left.
func (s *sessions) quit(o *outbox) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.streams, o)
	if o.writes.Load() {
		s.writers.Add(-1)
	}
}

// reserve counts a handle that is not subscribed. The argument is the number of sessions that the handle's client
// already has. reserve returns false if too many sessions are open.
func (s *sessions) reserve(has int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.count+s.closed+has >= maxSessions {
		return false
	}
	s.closed++
	return true
}

// unreserve undoes reserve.
func (s *sessions) unreserve() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed--
}

// open subscribes a stream to a session, or updates its subscription. The last argument is the number of sessions that
// the stream's client already has. open returns false if too many sessions are open. If the session has too many
// streams, the oldest is unsubscribed, because only the newest is certain to be alive.
func (s *sessions) open(key sessionKey, sub subscriber, has int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	subs := s.byKey[key]
	if i := find(subs, sub.out, sub.handle); i >= 0 {
		subs[i] = sub // Replacing it in place ensures that no reply is lost.
		return true
	}

	// The client's own sessions count twice in the sum, which limits it to as many as remain free.
	if s.count+s.closed+has >= maxSessions {
		return false
	}

	if len(subs) >= maxSubscribers {
		subs[0].out.addRefusal(wire.Refusal{
			Handle: subs[0].handle, Reason: pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA,
			Message: "the session was opened on newer streams and gets no more replies on this one",
		})
		subs = slices.Delete(subs, 0, 1)
		s.count--
	}

	if len(subs) == 0 {
		if s.byID == nil {
			s.byID = make(map[string]int)
		}
		s.byID[key.client]++
	}
	s.count++
	s.byKey[key] = append(subs, sub)
	return true
}

// areOpen reports whether a session is open, and whether other sessions of its client id are.
func (s *sessions) areOpen(key sessionKey) (own, others bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	all := s.byID[key.client]
	own = len(s.byKey[key]) > 0
	return own, all > 1 || (all == 1 && !own)
}

// close unsubscribes a stream from a session.
func (s *sessions) close(key sessionKey, o *outbox, number uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()

	subs := s.byKey[key]
	i := find(subs, o, number)
	if i < 0 {
		return // Newer streams have displaced this one.
	}

	s.count--
	if len(subs) == 1 {
		delete(s.byKey, key)
		s.byID[key.client]--
		if s.byID[key.client] == 0 {
			delete(s.byID, key.client)
		}
		return
	}
	s.byKey[key] = slices.Delete(subs, i, i+1)
}

func find(subs []subscriber, o *outbox, number uint32) int {
	return slices.IndexFunc(subs, func(x subscriber) bool { return x.out == o && x.handle == number })
}

// each calls f for every stream that is subscribed to a session. f must not block.
func (s *sessions) each(key sessionKey, f func(subscriber)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, sub := range s.byKey[key] {
		f(sub)
	}
}

// An announcement is what all streams have last been told.
type announcement struct {
	info  wire.ServerInfo
	crowd crowd
}

// announce sends the replica's state to all streams if any of them has been told otherwise. Only one goroutine may
// call it, because it changes fields under the read lock, so as not to hold up replies.
func (s *sessions) announce(info wire.ServerInfo) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	now := announcement{info: info, crowd: s.crowd()}
	if now == s.announced && !s.misinformed {
		return
	}

	s.announced = now
	s.misinformed = false
	for o := range s.streams {
		now.crowd.inform(o, info)
	}
}

// size returns the number of streams and of subscriptions.
func (s *sessions) size() (streams, open int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.streams), s.count
}

// DeliverBlock sends the outcomes of one session in batch n to the subscribed streams.
// view is the replica's current view. It does not block: a stream whose queue is full
// is closed.
func (s *Server) DeliverBlock(n, view uint64, block *execution.Block) {
	s.vouching.block(n, block)
	s.collector.announce(block.Client, block.Session, block.Results)
	s.signing.executed(block.Client, block.Results)

	s.sessions.each(sessionKey{client: block.Client, session: block.Session}, func(sub subscriber) {
		out := wire.Block{Handle: sub.handle, N: n, View: view}
		if sub.digests && !isSmall(block.Results) {
			out.Digest = block.Digest
		} else {
			out.Results = block.Results
		}

		if sub.vouched != nil {
			s.subscriptions.block(sub.vouched, out)
		} else {
			sub.out.addBlock(out)
		}
	})
}

const (
	// smallBlock is the size in bytes up to which results are sent in full even if a digest would suffice. This costs
	// little, and saves the client from waiting for the one replica from which it requested full results, which may be the
	// slowest.
	smallBlock  = 512
	resultBytes = 24 // resultBytes is the size of a result without its value.
)

func isSmall(results []request.Result) bool {
	size := len(results) * resultBytes
	for i := 0; i < len(results) && size <= smallBlock; i++ {
		size += len(results[i].Value)
	}
	return size <= smallBlock
}

// DeliverReply passes on one replica's reply: to callers that wait for f+1 equal
// outcomes and, if it is this replica's own, to the subscribed streams. It does not
// block and does not retain m.
func (s *Server) DeliverReply(m *message.Reply) {
	s.collector.deliver(m)

	// A stream's client counts what arrives as this replica's own word, so the replies of peers must not be passed on.
	if int(m.Replica) != s.index {
		return
	}
	s.sessions.each(sessionKey{client: m.Client, session: m.Session}, func(sub subscriber) {
		sub.out.addSingle(wire.Single{
			Handle: sub.handle, View: m.View, Client: m.Client, Session: m.Session,
			Replica: s.index, Result: m.Result,
		})
	})
}
