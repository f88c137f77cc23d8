package gateway

import (
	"slices"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/voucher"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// Receive takes a message of another replica's gateway. It does not block.
func (s *Server) Receive(from int, m message.Message) {
	switch m := m.(type) {
	case *message.Subscribe:
		s.vouching.subscribe(from, m)
	case *message.Read:
		s.vouching.read(from, m)
	case *message.Voucher:
		if m.N == 0 {
			s.reads.take(from, m)
		} else {
			s.subscriptions.take(from, m)
		}
	}
}

// Linked reports a new link to a replica, before its first message. Subscriptions begin anew in both directions,
// since either side may have restarted.
func (s *Server) Linked(peer int) {
	s.vouching.forget(peer)
	s.subscriptions.renew(peer)
}

func (s *Server) send(to int, m message.Message) bool { return s.o.Send != nil && s.o.Send(to, m) }

// vouching vouches for this replica's answers to clients that are connected to another one (docs/protocol.md 4.10).
type vouching struct {
	s      *Server
	issuer *voucher.Issuer

	mu     sync.Mutex
	routes map[sessionKey][]clientRoute // at most one per peer, so that a block costs few MACs
	count  [protocol.MaxReplicas]int    // routes by peer; above maxSubscriptions they are ignored
}

// clientRoute is the way to a client: through a peer that subscribed to its session.
type clientRoute struct {
	peer int
	id   uint64
	key  voucher.Key
}

func newVouching(s *Server) *vouching {
	return &vouching{s: s, issuer: voucher.NewIssuer(), routes: map[sessionKey][]clientRoute{}}
}

func (v *vouching) subscribe(peer int, m *message.Subscribe) {
	key, ends := sessionKey{m.Client, m.Session}, m.Ticket == voucher.Ticket{}
	v.mu.Lock()
	defer v.mu.Unlock()
	// A client that reconnects may open its session before the old stream has ended.
	v.remove(key, func(r clientRoute) bool { return r.peer == peer && (!ends || r.id == m.ID) })
	if !ends && v.count[peer] < maxSubscriptions {
		v.count[peer]++
		v.routes[key] = append(v.routes[key], clientRoute{peer, m.ID, v.issuer.Key(m.Ticket)})
	}
}

// forget ends all subscriptions of a peer.
func (v *vouching) forget(peer int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for key := range v.routes {
		v.remove(key, func(r clientRoute) bool { return r.peer == peer })
	}
}

func (v *vouching) remove(key sessionKey, match func(clientRoute) bool) {
	routes := v.routes[key]
	i := slices.IndexFunc(routes, match)
	if i < 0 {
		return
	}
	v.count[routes[i].peer]--
	if len(routes) == 1 {
		delete(v.routes, key)
		return
	}
	v.routes[key] = slices.Delete(routes, i, i+1)
}

// block vouches for a session's results in batch n.
func (v *vouching) block(n uint64, b *execution.Block) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range v.routes[sessionKey{b.Client, b.Session}] {
		epoch := v.s.backend.Info().Epoch
		mac := r.key.Block(epoch, n, b.Client, b.Session, b.Digest)
		v.s.send(r.peer, &message.Voucher{ID: r.id, N: n, Epoch: epoch, Digest: b.Digest, MAC: mac})
	}
}

// read vouches for the result of a read.
func (v *vouching) read(peer int, m *message.Read) {
	v.s.backend.AnswerRead(peer, m.Op, func(epoch uint64, result []byte, ok bool) {
		out := &message.Voucher{ID: m.ID, Epoch: epoch}
		if ok {
			out.Digest = v.s.cluster.ValueDigest(result)
		}
		if ok && m.Ticket != (voucher.Ticket{}) {
			key := v.issuer.Key(m.Ticket)
			out.MAC = key.Read(epoch, m.Nonce, m.Op, out.Digest)
		}
		v.s.send(peer, out)
	})
}
