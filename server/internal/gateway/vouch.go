package gateway

import (
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Receive handles a message from another replica's gateway. Of the reads, it handles only roll calls; the others belong
// to ReceiveReads. It does not block.
func (s *Server) Receive(from int, m message.Message) {
	switch m := m.(type) {
	case *message.Subscribe:
		s.vouching.subscribe(from, m)
	case *message.Read:
		s.vouching.answerRoll(from, m)
	case *message.FetchSignature:
		s.signing.serve(from, m)
	case *message.Signature:
		s.signing.take(from, m)
	case *message.Voucher:
		// Only the voucher for a block names a batch, and that for a roll call has no digest either.
		switch {
		case m.N != 0:
			s.subscriptions.take(from, m)
		case !m.Digest.IsZero() || !s.rollCalls.take(from, m):
			s.reads.take(from, m)
		}
	}
}

// ReceiveReads handles the reads in one frame from another replica. It retains them, and does not block.
func (s *Server) ReceiveReads(from int, reads []*message.Read) {
	for len(reads) > 0 {
		// Consecutive reads are answered together, so that their MACs can be computed at once. They must have the same
		// owner, because the backend is told only one.
		n := 1
		for n < min(len(reads), crypto.HashesAtOnce) && reads[n].Owner == reads[0].Owner {
			n++
		}
		s.vouching.read(from, reads[:n])
		reads = reads[n:]
	}
}

// Linked must be called when a link to a peer is established, before the link's first message is delivered.
// Subscriptions start afresh in both directions, since either side may have restarted.
func (s *Server) Linked(peer int) {
	s.vouching.forget(peer)
	s.subscriptions.renew(peer)
	s.signing.linked(peer)
}

func (s *Server) send(to int, m message.Message) bool { return s.o.Send != nil && s.o.Send(to, m) }

// vouching issues vouchers for this replica's answers to clients that are connected to another replica
// (extensions.md 4.10).
type vouching struct {
	s      *Server
	issuer *issuer

	mu     sync.Mutex
	routes map[sessionKey][]clientRoute // routes has at most one route per session and peer, to bound the MACs.
	count  [protocol.MaxReplicas]int    // count is each peer's number of routes, at most maxSubscriptions.
	recent recentBlocks
}

// clientRoute says how vouchers reach a client: through the peer that has subscribed to its session.
type clientRoute struct {
	peer int
	id   uint64
	key  message.Key
}

func (v *vouching) subscribe(peer int, m *message.Subscribe) {
	key := sessionKey{client: m.Client, session: m.Session}
	ends := m.Ticket == message.Ticket{}

	v.mu.Lock()
	defer v.mu.Unlock()

	// A new subscription replaces the peer's previous one, but an ending removes only the subscription that it names: a
	// client that reconnects may open its session before the old stream has ended.
	v.remove(key, func(r clientRoute) bool { return r.peer == peer && (!ends || r.id == m.ID) })
	if ends || v.count[peer] >= maxSubscriptions {
		return
	}

	v.count[peer]++
	route := clientRoute{peer: peer, id: m.ID, key: v.issuer.Key(m.Ticket)}
	v.routes[key] = append(v.routes[key], route)

	// This replica may be ahead of the peer, whose client would then wait in vain for these vouchers.
	if m.From != 0 {
		for _, b := range v.recent.take(peer, key, m.From) {
			v.vouch(route, b)
		}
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

	executed := blockDigest{key: sessionKey{client: b.Client, session: b.Session}, n: n, digest: b.Digest}
	v.recent.add(executed)
	for _, r := range v.routes[executed.key] {
		v.vouch(r, executed)
	}
}

func (v *vouching) vouch(r clientRoute, b blockDigest) {
	epoch := v.s.backend.Info().Epoch
	mac := r.key.Block(epoch, b.n, b.key.client, b.key.session, b.digest)
	v.s.send(r.peer, &message.Voucher{ID: r.id, N: b.n, Epoch: epoch, Digest: b.digest, MAC: mac})
}

// read vouches for the results of reads. It waits until it has all of them, because MACs are cheaper in a batch.
func (v *vouching) read(peer int, reads []*message.Read) {
	ops := make([][]byte, len(reads))
	out := make([]message.Voucher, len(reads))
	for i, m := range reads {
		ops[i] = m.Op
	}

	var answered atomic.Int32
	v.s.backend.AnswerReads(peer, reads[0].Owner, ops, func(i int, epoch uint64, result []byte, ok bool) {
		out[i].ID = reads[i].ID
		out[i].Epoch = epoch
		if ok {
			out[i].Digest = v.s.cluster.ValueDigest(result)
		}
		if int(answered.Add(1)) == len(reads) {
			v.sendReads(peer, reads, out)
		}
	})
}

// sendReads sends the vouchers for reads. A voucher gets a MAC if there is a result and the client has a ticket.
func (v *vouching) sendReads(peer int, reads []*message.Read, out []message.Voucher) {
	var batch message.VoucherBatch
	for i, m := range reads {
		if o := &out[i]; !o.Digest.IsZero() && m.Ticket != (message.Ticket{}) {
			batch.Read(&o.MAC, v.issuer.Key(m.Ticket), o.Epoch, m.Nonce, m.Op, o.Digest)
		}
	}

	batch.Flush()
	for i := range out {
		v.s.send(peer, &out[i])
	}
}

// An issuer issues tickets and derives their keys from a replica's secret. The secret exists only in memory, so
// tickets become invalid when the process exits. An issuer is safe for concurrent use.
type issuer struct {
	secret message.Key

	// Every read carries its ticket, and deriving the key costs as much as computing the voucher, so keys are cached in
	// recent, in a slot that is chosen by the ticket. mu guards recent.
	mu     sync.Mutex
	recent [recentKeys]issued
}

const recentKeys = 1 << 12

type issued struct {
	ticket message.Ticket
	key    message.Key // zero if the slot is empty
}

// newIssuer returns an issuer with a new random secret.
func newIssuer() *issuer {
	var i issuer
	_, _ = rand.Read(i.secret[:]) // never fails
	return &i
}

// Issue returns a new ticket and its key. The ticket is random, so that a client cannot obtain the key to
// somebody else's ticket by asking for it.
func (i *issuer) Issue() (t message.Ticket, k message.Key) {
	_, _ = rand.Read(t[:]) // never fails
	return t, i.Key(t)
}

// Key returns the key of a ticket.
func (i *issuer) Key(t message.Ticket) message.Key {
	i.mu.Lock()
	defer i.mu.Unlock()
	r := &i.recent[binary.BigEndian.Uint16(t[:])%recentKeys]
	if r.ticket != t || r.key == (message.Key{}) {
		*r = issued{ticket: t, key: i.secret.Derive(t)}
	}
	return r.key
}
