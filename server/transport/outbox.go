package transport

import (
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/server/message"
)

// class is a class of messages with a queue limit of its own, so that no class
// displaces another.
type class uint8

const (
	control   class = iota // votes and gossip
	proposals              // PrePrepare
	bodies                 // Body and state, on the Bulk stream
	vouchers               // and what asks for them
	relays                 // Relay and Reply, which carry what clients send and get
	numClasses
)

// maxQueued bounds the queue of each class and peer, in bytes. A full queue drops and
// counts its oldest messages: Status repairs the loss, and newer messages are more
// likely to be useful.
var maxQueued = [numClasses]int{control: 8 << 20, proposals: 64 << 20, bodies: 64 << 20, vouchers: 8 << 20, relays: 16 << 20}

const (
	// maxFrame is the largest size of a frame with several messages.
	maxFrame = 4 << 20
	// maxBulkFrame is the same on the Bulk stream. The receiver sees nothing of a frame before its
	// end, and takes a long silence for a loss.
	maxBulkFrame = 64 << 10
	// maxUrgent bounds the queued pings and pongs, in bytes. More are dropped: a peer
	// has one ping in flight at a time.
	maxUrgent = 1 << 10
)

func classOf(m message.Message) class {
	switch m := original(m).(type) {
	case *message.PrePrepare:
		return proposals
	case *message.Body, *message.Manifest, *message.Nodes, *message.Piece:
		return bodies
	case *message.Subscribe, *message.Read, *message.Voucher:
		return vouchers
	case *message.Relay, *message.Reply:
		return relays
	case *message.Pace:
		if len(m.Padding) > 0 {
			return bodies
		}
	}
	return control
}

// entry is a queued message.
type entry struct {
	seq  uint64 // order of arrival in the outbox
	msg  message.Message
	size int
}

// outbox is the send queue of one stream. put never blocks; a single goroutine takes.
type outbox struct {
	bell    chan struct{}  // signals a new message
	dropped *atomic.Uint64 // of the peer, on all its links
	shared  bool           // the classes take turns, instead of keeping their order

	mu     sync.Mutex
	seq    uint64
	turn   class // that was taken last, if they take turns
	queues [numClasses]fifo
	urgent []byte // pings and pongs, encoded
}

func newOutbox(dropped *atomic.Uint64) *outbox {
	return &outbox{bell: make(chan struct{}, 1), dropped: dropped}
}

// newBulkOutbox returns the outbox of a Bulk stream, where a state transfer must not hold up the
// proposals, nor the other way round.
func newBulkOutbox(dropped *atomic.Uint64) *outbox {
	o := newOutbox(dropped)
	o.shared = true
	return o
}

// hasRoom reports whether a class would stay within limit bytes with a message of this size.
func (o *outbox) hasRoom(c class, size, limit int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queues[c].bytes+size <= limit
}

// dropOldest drops the oldest messages of a class for as long as they are obsolete.
func (o *outbox) dropOldest(c class, obsolete func(message.Message) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for q := &o.queues[c]; !q.empty() && obsolete(q.first().msg); {
		q.pop()
	}
}

// put queues a message.
func (o *outbox) put(m message.Message, size int) { o.putAs(classOf(m), m, size) }

// putAs queues a message with those of a class.
func (o *outbox) putAs(c class, m message.Message, size int) {
	o.mu.Lock()
	o.seq++
	q := &o.queues[c]
	q.push(entry{seq: o.seq, msg: m, size: size})
	for q.bytes > maxQueued[c] {
		q.pop()
		o.dropped.Add(1)
	}
	o.mu.Unlock()
	o.ring()
}

// putUrgent queues an encoded ping or pong ahead of all messages.
func (o *outbox) putUrgent(field []byte) {
	o.mu.Lock()
	if len(o.urgent)+len(field) <= maxUrgent {
		o.urgent = append(o.urgent, field...)
	}
	o.mu.Unlock()
	o.ring()
}

func (o *outbox) ring() {
	select {
	case o.bell <- struct{}{}:
	default:
	}
}

// take moves queued messages, up to one frame, into buf, in the order in which they
// were queued. Urgent fields are returned separately: they are sent first.
func (o *outbox) take(buf []entry) (urgent []byte, taken []entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	urgent, o.urgent = o.urgent, nil
	taken = buf[:0]
	if o.shared {
		return urgent, o.takeTurn(taken)
	}
	bytes := len(urgent)
	for {
		q := o.oldest()
		if q == nil || len(taken) > 0 && bytes+q.first().size > maxFrame {
			return urgent, taken
		}
		e := q.pop()
		bytes += e.size
		taken = append(taken, e)
	}
}

// takeTurn appends one frame of the next class that has messages.
func (o *outbox) takeTurn(taken []entry) []entry {
	for range numClasses {
		o.turn = (o.turn + 1) % numClasses
		q := &o.queues[o.turn]
		for bytes := 0; !q.empty() && (bytes == 0 || bytes+q.first().size <= maxBulkFrame); {
			bytes += q.first().size
			taken = append(taken, q.pop())
		}
		if len(taken) > 0 {
			break
		}
	}
	return taken
}

// oldest returns the queue with the oldest message, or nil if all are empty.
func (o *outbox) oldest() (found *fifo) {
	for c := range o.queues {
		q := &o.queues[c]
		if !q.empty() && (found == nil || q.first().seq < found.first().seq) {
			found = q
		}
	}
	return found
}

// queued returns the size of all queued messages in bytes.
func (o *outbox) queued() (bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.queues {
		bytes += o.queues[c].bytes
	}
	return bytes
}

// fifo is a queue in one slice. Taken entries leave a gap at the start, which is
// removed when it makes up half of the slice.
type fifo struct {
	entries []entry
	head    int
	bytes   int
}

func (q *fifo) empty() bool { return q.head == len(q.entries) }

func (q *fifo) first() *entry { return &q.entries[q.head] }

func (q *fifo) push(e entry) {
	if q.head > 0 && len(q.entries) == cap(q.entries) && q.head >= len(q.entries)/2 {
		n := copy(q.entries, q.entries[q.head:])
		clear(q.entries[n:])
		q.entries, q.head = q.entries[:n], 0
	}
	q.entries = append(q.entries, e)
	q.bytes += e.size
}

func (q *fifo) pop() entry {
	e := q.entries[q.head]
	q.entries[q.head] = entry{} // releases the message
	q.head++
	q.bytes -= e.size
	if q.empty() {
		q.entries, q.head = q.entries[:0], 0
	}
	return e
}
