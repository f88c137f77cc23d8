package driver

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const (
	// PeerShare is the number of bytes that one peer may have waiting, which is enough for several full frames. Beyond
	// that, the reader of its stream blocks, and flow control slows the peer down.
	PeerShare = 16 << 20
	// MessageCost is the memory that a message is charged for in addition to its encoded size, in bytes.
	MessageCost = 256
	// PeerWork limits the work that one iteration does for one peer, in units of one vote. The rest waits for later
	// iterations, so that a flood does not delay other messages. For comparison, an iteration in a busy cluster
	// handles a few dozen units.
	PeerWork = 4096
	// clientShare is the number of bytes that all clients together may have waiting. Beyond that, requests are refused.
	clientShare = 32 << 20
	// clientItems limits the number of waiting client items, because an item takes more memory than its encoded size.
	clientItems = 1 << 16
)

// Item is one entry in the inbox: a single input, several messages from one peer, or a function.
type Item struct {
	From     int    // From is the index of a peer, FromClient or FromSelf.
	Epoch    uint64 // Epoch is the epoch in which a peer sent the item.
	Bytes    int    // Bytes is the size that counts against the sender's share.
	Work     int    // Work is the cost of a peer's messages (see the function Work).
	Messages []message.Message
	Input    consensus.Input // Input is passed to the core if there are no Messages.
	// Decided, if not nil, is called with the core's decision on the client's group in Input.
	Decided func(consensus.Reason)
	Run     func() // Run, if not nil, is called on the event loop instead of stepping the core.
}

// These are the values of Item.From for senders that are not peers.
const (
	FromClient = -1
	FromSelf   = -2
)

// Work returns what a message costs the core to handle, in units of one vote.
func Work(m message.Message) int {
	switch m := m.(type) {
	case *message.Relay:
		return 1 + m.Group.Count/16 // Each request is looked up.
	case *message.FetchBody:
		return 1 + len(m.Digests)*8 // The whole log is searched, and each digest may add a body to send.
	}
	return 1
}

// Inbox is the event loop's queue. A peer that exceeds its share must wait, clients that exceed theirs are refused,
// and the replica's own inputs always have room. An Inbox is not safe for concurrent use.
type Inbox struct {
	next    []Item // next holds the items for the next iteration.
	peers   []peerQueue
	clients Load
	own     int // own is the number of waiting items from this replica itself.
}

// peerQueue tracks the items of one peer.
type peerQueue struct {
	next  Load   // next covers the peer's items in Inbox.next.
	work  int    // work is the total Work of those items.
	later []Item // later holds the items that have to wait for a later iteration.
	rest  int    // rest is the total size of later, in bytes.
}

// Load is a number of items and their size.
type Load struct{ Items, Bytes int }

// NewInbox returns an empty inbox for a cluster of n replicas.
func NewInbox(n int) *Inbox { return &Inbox{peers: make([]peerQueue, n)} }

// Grow makes room for the items of n peers.
func (b *Inbox) Grow(n int) { b.peers = append(b.peers, make([]peerQueue, max(n-len(b.peers), 0))...) }

// Room reports whether a peer has room for an item of the given size. A peer with nothing waiting always has room.
func (b *Inbox) Room(peer, bytes int) bool {
	p := &b.peers[peer]
	return p.bytes() == 0 || p.bytes()+bytes <= PeerShare
}

// Put appends an item. It returns false if the item is from a client and is refused.
func (b *Inbox) Put(it Item) bool {
	switch {
	case it.From >= 0:
		// Once one of a peer's items has been postponed, all later ones follow it, so that they stay in order.
		if p := &b.peers[it.From]; len(p.later) > 0 || !p.fits(&it) {
			p.later = append(p.later, it)
			p.rest += it.Bytes
			return true
		}
	case it.From == FromClient:
		if b.clients.Items >= clientItems || b.clients.Bytes+it.Bytes > clientShare {
			return false
		}
		b.clients.Items++
		b.clients.Bytes += it.Bytes
	default:
		b.own++
	}

	b.add(it)
	return true
}

func (p *peerQueue) bytes() int { return p.next.Bytes + p.rest }

// fits reports whether the next iteration can take one more of the peer's items.
func (p *peerQueue) fits(it *Item) bool { return p.work == 0 || p.work+it.Work <= PeerWork }

// add appends an item for the next iteration.
func (b *Inbox) add(it Item) {
	if it.From >= 0 {
		p := &b.peers[it.From]
		p.next.Items++
		p.next.Bytes += it.Bytes
		p.work += it.Work
	}
	b.next = append(b.next, it)
}

// Empty reports whether the inbox has no items.
func (b *Inbox) Empty() bool { return len(b.next) == 0 }

// Take removes and returns the items of the next iteration. The inbox reuses the memory of spare.
func (b *Inbox) Take(spare []Item) []Item {
	items := b.next
	b.next = spare[:0]
	b.clients = Load{}
	b.own = 0

	// A peer's first item always fits, so only a peer with items in this iteration can have postponed ones. Moving them
	// up now keeps the inbox from looking empty while they wait.
	for i := range b.peers {
		if p := &b.peers[i]; p.next.Items > 0 {
			p.next = Load{}
			p.work = 0
			b.refill(p)
		}
	}
	return items
}

// refill moves a peer's oldest postponed items into the next iteration, as far as they fit.
func (b *Inbox) refill(p *peerQueue) {
	moved := 0
	for ; moved < len(p.later) && p.fits(&p.later[moved]); moved++ {
		p.rest -= p.later[moved].Bytes
		b.add(p.later[moved])
	}

	// The array must not keep the moved messages alive, and is itself released once the flood is over.
	clear(p.later[:moved])
	p.later = p.later[moved:]
	if len(p.later) == 0 {
		p.later = nil
	}
}

// Waiting summarises the content of an inbox by sender.
type Waiting struct {
	Peers, Clients Load
	Own            int
}

// Waiting returns how much is waiting in the inbox.
func (b *Inbox) Waiting() Waiting {
	w := Waiting{Clients: b.clients, Own: b.own}
	for i := range b.peers {
		p := &b.peers[i]
		w.Peers.Items += p.next.Items + len(p.later)
		w.Peers.Bytes += p.bytes()
	}
	return w
}
