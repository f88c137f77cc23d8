package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// class is a class of messages. Each class has its own queue and limit, so that one class cannot crowd out another.
type class uint8

const (
	control   class = iota // votes and gossip
	proposals              // PrePrepare
	bodies                 // Body, state transfer and padded Pace messages, which use the Bulk stream
	vouchers               // Voucher, and the Subscribe and Read messages that ask for vouchers
	relays                 // Relay and Reply, which carry the requests and results of clients
	offers                 // a Relay that must not wait for the others
	numClasses
)

// maxQueued is the maximum size of each class's queue in an outbox, in bytes. A full queue drops its oldest messages
// and counts them: Status messages repair the loss, and newer messages are more likely to be useful.
var maxQueued = [numClasses]int{
	control:   8 << 20,
	proposals: 64 << 20,
	bodies:    64 << 20,
	vouchers:  8 << 20,
	relays:    16 << 20,
	offers:    4 << 20,
}

const (
	// maxFrame is the maximum size, in bytes, of a frame that holds more than one message.
	maxFrame = 4 << 20
	// maxBulkFrame is the corresponding limit for the Bulk stream. It is small because the receiver sees nothing of a
	// frame until all of it has arrived, and interprets a long silence as a loss.
	maxBulkFrame = 64 << 10
	// maxFrameRelays is the number of bytes of relays, and likewise of offers, at which a frame of the Connect stream
	// takes no more of them. Clients decide how many there are, so a backlog must not delay the votes behind it. While
	// the Bulk stream is busy, about one frame fits into each write buffer, so this also sets their share of the link.
	maxFrameRelays = 8 << 10
	// maxUrgent is the maximum total size of the queued pings, pongs and requests for whole view changes, in bytes. Any
	// more are dropped, since a correct peer causes only a few at a time.
	maxUrgent = 1 << 10
)

func classOf(m message.Message) class {
	switch m := original(m).(type) {
	case *message.PrePrepare:
		return proposals
	case *message.Body, *message.Manifest, *message.Nodes, *message.Piece, *message.HistoryAnswer:
		return bodies
	case *message.Subscribe, *message.Read, *message.Voucher, *message.FetchSignature, *message.Signature:
		return vouchers
	case *message.Relay:
		if m.Offer {
			return offers
		}
		return relays
	case *message.Reply:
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
	at   time.Time // when it was queued; set only on the Bulk stream
}

// outbox is the send queue of one stream. Any goroutine may call put, which never blocks. Only the stream's sender
// calls take.
type outbox struct {
	bell       wait.Bell      // signals a new message
	dropped    *atomic.Uint64 // counts the messages dropped on all of the peer's links
	takesTurns bool           // if set, the classes take turns instead of being sent in order of arrival

	mu     sync.Mutex
	seq    uint64
	turn   class // the class that was served last, if takesTurns is set
	queues [numClasses]fifo
	urgent []byte // the fields that putUrgent has queued
}

func newOutbox(dropped *atomic.Uint64) *outbox {
	return &outbox{bell: wait.NewBell(), dropped: dropped}
}

// newBulkOutbox returns an outbox for a Bulk stream. Its classes take turns, so that a state transfer cannot hold up
// proposals, or vice versa.
func newBulkOutbox(dropped *atomic.Uint64) *outbox {
	o := newOutbox(dropped)
	o.takesTurns = true
	return o
}

// hasRoom reports whether the queue of class c would stay within limit bytes if a message of the given size were added.
func (o *outbox) hasRoom(c class, size, limit int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queues[c].bytes+size <= limit
}

// dropOldest drops messages from the front of a class's queue until it reaches one that is not obsolete.
func (o *outbox) dropOldest(c class, obsolete func(*entry) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for q := &o.queues[c]; !q.empty() && obsolete(q.first()); {
		q.pop()
	}
}

// put queues a message.
func (o *outbox) put(m message.Message, size int) { o.putAs(classOf(m), m, size) }

// putAs queues a message in class c, regardless of its type.
func (o *outbox) putAs(c class, m message.Message, size int) {
	var at time.Time
	if o.takesTurns {
		at = time.Now()
	}

	o.mu.Lock()
	o.seq++
	q := &o.queues[c]
	q.push(entry{seq: o.seq, msg: m, size: size, at: at})
	for q.bytes > maxQueued[c] {
		q.pop()
		o.dropped.Add(1)
	}
	o.mu.Unlock()

	o.bell.Ring()
}

// putUrgent queues the output of appendNonce ahead of all messages.
func (o *outbox) putUrgent(field []byte) {
	o.mu.Lock()
	if len(o.urgent)+len(field) <= maxUrgent {
		o.urgent = append(o.urgent, field...)
	}
	o.mu.Unlock()
	o.bell.Ring()
}

// take removes up to one frame's worth of messages and returns them in buf. They come in the order in which they were
// queued, unless the classes take turns or relays have to wait for a later frame. Pings and pongs are returned
// separately, because they are sent first.
func (o *outbox) take(buf []entry) (urgent []byte, taken []entry) {
	o.mu.Lock()
	defer o.mu.Unlock()

	urgent = o.urgent
	o.urgent = nil
	taken = buf[:0]
	if o.takesTurns {
		return urgent, o.takeTurn(taken)
	}

	bytes := len(urgent)
	var framed [numClasses]int
	for c := o.oldest(framed); c < numClasses; c = o.oldest(framed) {
		q := &o.queues[c]

		// The first message is taken whatever its size, or a large one would never leave.
		bytes += q.first().size
		if bytes > maxFrame && len(taken) > 0 {
			break
		}

		framed[c] += q.first().size
		taken = append(taken, q.pop())
	}
	return urgent, taken
}

// takeTurn appends up to one frame's worth of messages from the next class that has any. The caller must hold o.mu.
func (o *outbox) takeTurn(taken []entry) []entry {
	for range numClasses {
		o.turn = (o.turn + 1) % numClasses
		q := &o.queues[o.turn]

		bytes := 0
		for !q.empty() {
			bytes += q.first().size
			if bytes > maxBulkFrame && len(taken) > 0 {
				break
			}
			taken = append(taken, q.pop())
		}
		if len(taken) > 0 {
			break
		}
	}
	return taken
}

// oldest returns the class of the oldest message that may join a frame, given the bytes of each class that the frame
// already has. It returns numClasses if there is none.
func (o *outbox) oldest(framed [numClasses]int) class {
	found := numClasses
	for c := range numClasses {
		q := &o.queues[c]
		hasEnough := (c == relays || c == offers) && framed[c] >= maxFrameRelays
		if q.empty() || hasEnough {
			continue
		}
		if found == numClasses || q.first().seq < o.queues[found].first().seq {
			found = c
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
	full := len(q.entries) == cap(q.entries)
	halfIsGap := q.head > 0 && q.head >= len(q.entries)/2
	if full && halfIsGap {
		n := copy(q.entries, q.entries[q.head:])
		clear(q.entries[n:])
		q.entries = q.entries[:n]
		q.head = 0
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
		q.entries = q.entries[:0]
		q.head = 0
	}
	return e
}
