package gateway

import (
	"slices"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

const (
	// manyClients is the number of streams from which one stream per client costs less than one to each replica.
	manyClients = 16
	// maxSubscriptions bounds the sessions for which one replica collects vouchers. Further ones get none, so
	// their clients connect to all replicas.
	maxSubscriptions = 16384
	// maxAhead bounds the vouchers of a peer between two of this replica's own blocks of a session. More are
	// dropped: their batches may never come.
	maxAhead = 64
)

// subscriptions collects the other replicas' vouchers for clients that are connected to this one only
// (docs/protocol.md 4.10). Blocks and vouchers wait in the client's outbox until they are enough for an
// answer, so that the client is woken once. Only the client can tell whether a voucher is right.
type subscriptions struct {
	s *Server

	mu   sync.Mutex
	byID map[uint64]*subscription
	last uint64 // id
}

// subscription is one session of a client with tickets.
type subscription struct {
	id       uint64
	key      sessionKey
	out      *outbox
	handle   uint32
	peers    []peerProgress
	own      uint64 // the batch of this replica's last block
	answered uint64 // up to this batch the client has what it needs
}

// peerProgress is how far a peer has vouched for a session.
type peerProgress struct {
	ticket wire.Ticket
	n      uint64
	ahead  int // see maxAhead
}

func newSubscriptions(s *Server) *subscriptions {
	return &subscriptions{s: s, byID: map[uint64]*subscription{}}
}

// open subscribes to the vouchers for a session. It returns nil if it gets none.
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

// close ends a subscription, which may be nil, and sends the client what waits for vouchers.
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
	x.out.signal()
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

// block takes this replica's own results. Large ones do not wait.
func (u *subscriptions) block(x *subscription, b wire.Block) {
	u.mu.Lock()
	defer u.mu.Unlock()
	x.out.queueBlock(b)
	if !isSmall(b.Results) {
		x.out.signal()
	}
	x.own = b.N
	for i := range x.peers {
		x.peers[i].ahead = 0
	}
	u.tryAnswer(x, b.N)
}

// take takes a peer's voucher.
func (u *subscriptions) take(from int, m *message.Voucher) {
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.byID[m.ID]
	if x == nil || m.N <= x.answered {
		return // the usual case: f others were faster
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
		x.out.signal()
	}
}
