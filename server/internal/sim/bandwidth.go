package sim

import (
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A plan can limit each replica's link to a number of bytes per second in each direction. The replica's
// connections share that bandwidth equally, as TCP connections do. Each connection has two streams, one of
// them for bulk data, as in package transport. The buffers of the sockets, in which nothing can overtake, are left out.

const (
	// chunkBytes is how much one stream sends before the next stream gets its turn.
	chunkBytes = 4 << 10
	// inlineBytes is the size above which a proposal or a relay is sent on the bulk stream.
	inlineBytes = 16 << 10
	// frameRelayBytes is roughly how many bytes of small relays can be ahead of a vote.
	frameRelayBytes = 8 << 10
	// streamWindow is roughly how many bytes a client's stream may have in flight.
	streamWindow = 256 << 10
	// headerBytes is the size of a message without its lists, including its share of the packet headers.
	headerBytes = 100
)

// shaper limits the bandwidth of one direction of a replica's link.
type shaper struct {
	w       *world
	streams [][]chunk // streams holds the queued chunks, at index 2*node+stream.
	active  []int     // active lists the streams that have chunks, in the order of their turns.
	busy    bool
	passed  int64 // passed is the number of bytes transmitted so far.
	rate    int64 // rate, if set by a test, replaces the plan's rate for this link.
}

// chunk is a part of a message.
type chunk struct {
	bytes int
	done  func()
}

// put queues a chunk. c.done is called once the chunk has been transmitted.
func (s *shaper) put(stream int, c chunk) {
	if len(s.streams[stream]) == 0 {
		s.active = append(s.active, stream)
	}
	s.streams[stream] = append(s.streams[stream], c)
	s.next()
}

// next gives the next stream its turn, unless a turn is in progress. Several small messages can share a turn.
func (s *shaper) next() {
	if s.busy || len(s.active) == 0 {
		return
	}
	stream := s.active[0]
	waiting := s.streams[stream]
	count := 0
	bytes := 0
	for ; count < len(waiting) && bytes < chunkBytes; count++ {
		bytes += waiting[count].bytes
	}
	s.active = s.active[1:]
	s.streams[stream] = waiting[count:]
	if count < len(waiting) {
		s.active = append(s.active, stream)
	}
	s.busy = true
	s.w.after(int64(bytes)*1_000_000/cmp.Or(s.rate, s.w.plan.Net.Rate), func() {
		s.passed += int64(bytes)
		for _, c := range waiting[:count] {
			c.done()
		}
		s.busy = false
		s.next()
	})
}

// isBlocked reports whether flow control would make a client wait before it sends more to a replica.
func (t *network) isBlocked(client, replica int) bool {
	bytes := 0
	for _, c := range t.down[replica].streams[2*client] {
		bytes += c.bytes
	}
	return bytes > streamWindow
}

// newShapers returns a shaper for one direction of each replica's link.
func newShapers(w *world, nodes int) []shaper {
	list := make([]shaper, w.plan.slots())
	for i := range list {
		list[i] = shaper{w: w, streams: make([][]chunk, 2*nodes)}
	}
	return list
}

// carry is like transmit, but first passes a message of the given size through the shapers of both nodes. The
// bandwidth of clients is unlimited.
func (t *network) carry(from, to, bytes int, bulk bool, f func()) {
	t.shape(from, to, bytes, bulk, func() { t.transmit(from, to, f) })
}

// relays is a link's backlog of small relays, which all other messages overtake.
type relays struct {
	waiting  []chunk
	underWay int // underWay is the number of bytes in the shapers.
}

// carryRelay is like carry, for a relay that is too small for the bulk stream.
func (t *network) carryRelay(from, to int, isOffer bool, relay chunk) {
	q := &t.relays[t.link(from, to)]
	if isOffer {
		q = &t.offers[t.link(from, to)]
	}
	q.waiting = append(q.waiting, relay)
	t.releaseRelays(from, to, q)
}

// releaseRelays lets a link's waiting relays into the shapers, as far as there is room.
func (t *network) releaseRelays(from, to int, q *relays) {
	for len(q.waiting) > 0 && q.underWay < frameRelayBytes {
		next := q.waiting[0]
		q.waiting = q.waiting[1:]
		q.underWay += next.bytes

		t.shape(from, to, next.bytes, false, func() {
			q.underWay -= next.bytes
			t.transmit(from, to, next.done)
			t.releaseRelays(from, to, q)
		})
	}
}

// shape passes a message through the shapers of both nodes, and then calls f.
func (t *network) shape(from, to, bytes int, bulk bool, f func()) {
	if t.plan.Rate == 0 || t.cut(from, to) {
		f()
		return
	}
	stream := 0
	if bulk {
		stream = 1
	}
	pass := func(links []shaper, at, other, bytes int, done func()) {
		if at < len(links) {
			links[at].put(2*other+stream, chunk{bytes: bytes, done: done})
		} else {
			done()
		}
	}
	for left := bytes; left > 0; left -= chunkBytes {
		size := min(left, chunkBytes)
		done := func() {}
		if left <= chunkBytes {
			done = f
		}
		pass(t.up, from, to, size, func() { pass(t.down, to, from, size, done) })
	}
}

// routeProposal reports whether a proposal is sent on the bulk stream. After a large proposal, small ones use
// that stream for a while too, so that they do not overtake it.
func (t *network) routeProposal(link int, large bool) bool {
	const run = 64
	left := &t.bulkRuns[link]
	*left = max(*left-1, 0)
	if large {
		*left = run
	}
	return *left > 0
}

// sizeOf estimates the size of a message on the wire, and reports whether it is bulk data.
func sizeOf(m message.Message) (bytes int, bulk bool) {
	const digest, entry, vote = len(crypto.Digest{}), 48, 160
	switch m := m.(type) {
	case *message.PrePrepare:
		bytes = bodySize(m.Batch)
		bulk = bytes > inlineBytes
	case *message.Relay:
		bytes = len(m.Group.Raw)
		bulk = bytes > inlineBytes
	case *message.Body:
		bytes = bodySize(m.Batch)
		bulk = true
	case *message.Piece:
		return len(m.Data) + entry, true // Many pieces share one frame.
	case *message.HistoryAnswer:
		bytes = len(m.Data)
		bulk = true
	case *message.Nodes:
		bytes = len(m.Digests)*digest + len(m.Same)
		bulk = true
	case *message.Pace:
		bytes = len(m.Padding)
		bulk = len(m.Padding) > 0
	case *message.FetchPieces:
		bytes = 4*len(m.Indexes) + len(m.Prints)
	case *message.FetchNodes:
		bytes = 4*len(m.Indexes) + len(m.Prints)
	case *message.FetchBody:
		bytes = len(m.Digests) * digest
	case *message.Committed:
		bytes = len(m.Entries) * entry
	case *message.Status:
		bytes = 8 * len(m.Accepted)
	case *message.ViewChange:
		bytes = (len(m.P)+len(m.Q))*entry + len(m.Certificate.Votes)*vote
	case *message.StableCertificate:
		bytes = len(m.Certificate.Votes) * vote
	}
	return headerBytes + bytes, bulk
}

// bodySize returns the size of a batch's body. A liar may send a message without one.
func bodySize(b *message.Batch) int {
	if b == nil {
		return 0
	}
	return len(b.Body)
}
