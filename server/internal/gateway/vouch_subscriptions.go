package gateway

import (
	"slices"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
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
	sub := &subscription{id: u.last, key: key, out: out, handle: handle}
	u.byID[sub.id] = sub
	for _, t := range tickets {
		sub.peers = append(sub.peers, peerProgress{ticket: t})
		u.send(sub, t)
	}
	return sub
}

func (u *subscriptions) send(x *subscription, t wire.Ticket) {
	u.s.send(t.Replica, &message.Subscribe{
		ID: x.id, Client: x.key.client, Session: x.key.session, Ticket: t.Ticket, From: u.s.vouching.recent.latest.Load(),
	})
}

// close ends a subscription, which may be nil, and sends the client any blocks that were waiting for vouchers.
func (u *subscriptions) close(sub *subscription) {
	if sub == nil {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, sub.id)

	// A blank ticket tells the peer that the subscription has ended.
	for _, p := range sub.peers {
		u.send(sub, wire.Ticket{Replica: p.ticket.Replica})
	}
	sub.out.wake.Ring()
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
func (u *subscriptions) block(sub *subscription, b wire.Block) {
	u.mu.Lock()
	defer u.mu.Unlock()

	sub.out.queueBlock(b)
	if !isSmall(b.Results) {
		sub.out.wake.Ring()
	}

	sub.own = b.N
	for i := range sub.peers {
		sub.peers[i].ahead = 0
	}
	u.tryAnswer(sub, b.N)
}

// take queues a peer's voucher for the client.
func (u *subscriptions) take(from int, m *message.Voucher) {
	u.mu.Lock()
	defer u.mu.Unlock()

	sub := u.byID[m.ID]
	if sub == nil || m.N <= sub.answered {
		return // This is the usual case: f other peers were faster.
	}
	peer := sub.peer(from)
	if peer == nil || peer.ahead >= maxAhead {
		return
	}

	peer.n = m.N
	peer.ahead++
	sub.out.queueVoucher(wire.Voucher{
		Handle: sub.handle, Replica: from, N: m.N, Epoch: m.Epoch, Digest: m.Digest, MAC: m.MAC,
	})

	// The peer may be ahead, and its voucher is of no use to the client without this replica's results.
	u.tryAnswer(sub, min(m.N, sub.own))
}

// tryAnswer wakes the client if f peers have reached batch n, which this replica has executed.
func (u *subscriptions) tryAnswer(sub *subscription, n uint64) {
	reached := 0
	for _, p := range sub.peers {
		if p.n >= n {
			reached++
		}
	}

	// Together with this replica's own results, f vouchers make the f+1 replies that the client needs.
	if n > sub.answered && reached >= protocol.MaxFaulty(len(*u.s.members.Load())) {
		sub.answered = n
		sub.out.wake.Ring()
	}
}
