package gateway

import (
	"slices"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

const (
	// manyClients is the number of streams from which it is cheaper for each client to use a single stream instead of a
	// stream to every replica.
	manyClients = 16
	// maxSubscriptions bounds the sessions for which one replica collects vouchers. Further sessions get no vouchers, so
	// their clients connect to all replicas.
	maxSubscriptions = 16384
	// maxAhead bounds the vouchers that one peer may send for a session between two of this replica's own blocks. Further
	// vouchers are dropped, because their batches may never be executed.
	maxAhead = 64
)

// subscriptions collects the other replicas' vouchers for clients that are connected to this replica only
// (extensions.md 4.10). Blocks and vouchers wait in the client's outbox until there are enough for an answer, so
// that the client is woken only once. Only the client can tell whether a voucher is valid.
type subscriptions struct {
	s *Server

	mu   sync.Mutex
	byID map[uint64]*subscription
	last uint64 // last is the id of the latest subscription.
}

// subscription is the state of one session whose client has provided tickets.
type subscription struct {
	id       uint64
	key      sessionKey
	out      *outbox
	handle   uint32
	peers    []peerProgress
	own      uint64 // own is the batch of this replica's latest block for the session.
	answered uint64 // answered is the batch up to which the client has everything that it needs.
}

// peerProgress records how far a peer has vouched for a session.
type peerProgress struct {
	ticket wire.Ticket
	n      uint64
	ahead  int // ahead counts the peer's vouchers since this replica's latest block; see maxAhead.
}

// open subscribes to the peers' vouchers for a session. It returns nil if there are no tickets, or if there are too
// many subscriptions.
func (u *subscriptions) open(key sessionKey, out *outbox, handle uint32, tickets []wire.Ticket) *subscription {
	if len(tickets) == 0 {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.byID) >= maxSubscriptions {
		return nil
	}
	u.last++
	x := &subscription{id: u.last, key: key, out: out, handle: handle}
	u.byID[x.id] = x
	for _, t := range tickets {
		x.peers = append(x.peers, peerProgress{ticket: t})
		u.send(x, t)
	}
	return x
}

func (u *subscriptions) send(x *subscription, t wire.Ticket) {
	u.s.send(t.Replica, &message.Subscribe{ID: x.id, Client: x.key.client, Session: x.key.session, Ticket: t.Ticket})
}

// close ends a subscription, which may be nil, and sends the client any blocks that were waiting for vouchers.
func (u *subscriptions) close(x *subscription) {
	if x == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, x.id)
	for _, p := range x.peers {
		u.send(x, wire.Ticket{Replica: p.ticket.Replica})
	}
	x.out.wake.Ring()
}

// renew sends all subscriptions to a peer again.
func (u *subscriptions) renew(peer int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, x := range u.byID {
		if p := x.peer(peer); p != nil {
			u.send(x, p.ticket)
		}
	}
}

func (x *subscription) peer(index int) *peerProgress {
	if i := slices.IndexFunc(x.peers, func(p peerProgress) bool { return p.ticket.Replica == index }); i >= 0 {
		return &x.peers[i]
	}
	return nil
}

// block queues this replica's own results. Large results are sent at once, without waiting for vouchers.
func (u *subscriptions) block(x *subscription, b wire.Block) {
	u.mu.Lock()
	defer u.mu.Unlock()
	x.out.queueBlock(b)
	if !isSmall(b.Results) {
		x.out.wake.Ring()
	}
	x.own = b.N
	for i := range x.peers {
		x.peers[i].ahead = 0
	}
	u.tryAnswer(x, b.N)
}

// take queues a peer's voucher for the client.
func (u *subscriptions) take(from int, m *message.Voucher) {
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.byID[m.ID]
	if x == nil || m.N <= x.answered {
		return // This is the usual case: f other peers were faster.
	}
	p := x.peer(from)
	if p == nil || p.ahead >= maxAhead {
		return
	}
	p.n = m.N
	p.ahead++
	x.out.queueVoucher(wire.Voucher{Handle: x.handle, Replica: from, N: m.N, Epoch: m.Epoch, Digest: m.Digest, MAC: m.MAC})
	u.tryAnswer(x, min(m.N, x.own))
}

// tryAnswer wakes the client if f peers have reached batch n, which this replica has executed.
func (u *subscriptions) tryAnswer(x *subscription, n uint64) {
	reached := 0
	for _, p := range x.peers {
		if p.n >= n {
			reached++
		}
	}
	if n > x.answered && reached >= protocol.MaxFaulty(len(*u.s.members.Load())) {
		x.answered = n
		x.out.wake.Ring()
	}
}
