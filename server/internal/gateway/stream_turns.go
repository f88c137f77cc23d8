package gateway

// A few bytes of reads can ask for far more results than an outbox may hold, so a full outbox would not show that the
// client has stopped reading. Results therefore enter it only as fast as they leave.

const (
	// shortQueue is the number of queued bytes at which results begin to wait. It is enough to keep a fast link busy,
	// and it is all that a reply to a write has to wait behind.
	shortQueue = 2 << 20
	// longQueue replaces shortQueue for a small result, so that it overtakes the large ones.
	longQueue = 2 * shortQueue
	// maxLineBytes bounds the memory of one stream's waiting reads. Further reads are refused as busy.
	maxLineBytes = 4 << 20
	// readMargin is the part of a stream's share that large results leave free. Without it, a crowd of readers would
	// shrink the shares until the streams that have queued their results already are closed.
	readMargin = longQueue + maxLineBytes
	// waitingReadCost is the memory that a waiting read takes in addition to its operation, in bytes.
	waitingReadCost = 192
)

// A readLine holds the reads of one stream whose results wait for room in the outbox, oldest first.
type readLine struct {
	reads    []*streamRead
	bytes    int // bytes is the memory of those reads. It is a part of outbox.bytes.
	expected int // expected is the size of the results that have had their turn, and are being computed again.
}

// A turn says what happens to the result of a read.
type turn int

const (
	sendNow    turn = iota // The result may be queued.
	sendLater              // The read has joined the line, and dueReads will return it.
	noRoomNow              // The read can neither be answered nor wait.
	noRoomEver             // The result is too large for any outbox.
)

func (r *streamRead) cost() int { return waitingReadCost + len(r.query.Op) }

// takeTurn decides whether a result of the given size may be queued. Unless the read has to wait, the caller must queue
// some answer, because only a message that is sent makes the line move.
func (o *outbox) takeTurn(r *streamRead, size int) turn {
	o.mu.Lock()
	defer o.mu.Unlock()

	line := &o.line
	hasWaited := r.size > 0
	line.expected -= r.size
	r.size = 0

	queued := o.bytes - line.bytes
	isNext := len(line.reads) == 0 && queued+line.expected < shortQueue
	if hasWaited || size <= smallResult {
		isNext = queued < longQueue
	}

	room := min(o.quota.mostEach, o.share()-readMargin) - o.bytes
	if size <= smallResult {
		room = min(o.quota.mostEach, o.share()) - o.bytes
	}

	switch {
	case o.err != nil, size <= r.cost(): // Waiting would take more memory than the result does.
		return sendNow
	case size+readSize > o.quota.mostEach:
		return noRoomEver
	case isNext && size+readSize <= room:
		return sendNow
	case queued+line.expected == 0:
		// The room is taken by other streams, and nothing on this one would end the wait.
		return noRoomNow
	case line.bytes+r.cost() > maxLineBytes, r.cost() > room:
		return noRoomNow
	}

	r.size = size
	line.reads = append(line.reads, r)
	line.bytes += r.cost()
	o.hold(r.cost())
	return sendLater
}

// dueReads removes the reads whose turn has come from the line. The caller must make each of them again.
func (o *outbox) dueReads() (due []*streamRead) {
	o.mu.Lock()
	defer o.mu.Unlock()

	line := &o.line
	for len(line.reads) > 0 && o.bytes-line.bytes+line.expected < shortQueue {
		r := line.reads[0]
		line.reads[0] = nil
		line.reads = line.reads[1:]

		line.expected += r.size
		line.bytes -= r.cost()
		o.hold(-r.cost())
		due = append(due, r)
	}
	return due
}
