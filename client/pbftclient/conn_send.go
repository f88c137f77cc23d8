package pbftclient

import (
	"context"
	"runtime"
	"slices"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// maxFrame is the approximate size limit of a message in bytes; only a single large request may exceed it. A
	// replica cannot use any part of a message until all of it has arrived, so larger messages would leave the
	// replica's other links idle for longer.
	maxFrame = 64 << 10

	// requestBytes is the encoding overhead of a request. groupBytes is the overhead of a group, not counting its
	// client id.
	requestBytes = 8 + 1 + 4 + 8 + 4
	groupBytes   = 4 + 8 + 4 + 4 + request.GroupSignatureSize + 2
)

// send is the sender's loop. It sends whatever is queued for this replica until the stream fails.
func (k *conn) send(ctx context.Context, stream grpc.ClientStream) error {
	// Ringing the bell when ctx ends is cheaper than a select for each message.
	defer context.AfterFunc(ctx, k.wakeUp)()

	k.sending.Lock()
	defer k.sending.Unlock()
	k.out = stream
	defer func() { k.out = nil }()

	for ctx.Err() == nil {
		more, err := k.sendMessage()
		if err != nil {
			return err // the reader reports the cause
		}

		// An idle sender gives up the lock, so that a caller can send in its place; see trySend.
		if !more {
			k.sending.Unlock()
			<-k.wake
			k.c.yieldToCallers()
			k.sending.Lock()
		}
	}
	return ctx.Err()
}

// enoughToSign is the number of queued requests at which a sender stops waiting for more.
const enoughToSign = 8

// yieldToCallers lets other runnable goroutines go first when a sender has just been woken and the client is busy.
// Otherwise the scheduler would run the sender as soon as the caller that woke it blocks. With many concurrent callers,
// each call would then get its own message and its own signature, which every replica has to verify.
//
// If several requests are already queued, their caller does not wait for each answer. Yielding would then collect
// nothing more, and would only delay those requests until the client has handled the answers that are waiting.
func (c *Client) yieldToCallers() {
	c.mu.Lock()
	busy := c.outstanding+len(c.reads) > 1
	collected := len(c.waiting) > 0 && len(c.waiting[0].queue) >= enoughToSign
	c.mu.Unlock()

	if busy && !collected {
		runtime.Gosched()
	}
}

// sendMessage sends one message if anything is queued, and reports whether more is left.
func (k *conn) sendMessage() (more bool, err error) {
	b, more := k.gather()
	if len(b) > 0 {
		err = k.out.SendMsg(&wire.Segments{Parts: [][]byte{b}})
		if err != nil {
			k.c.wakeOther(k)
		}
	}
	return more, err
}

// sendAndUnlock arranges for the calls that were just placed to be sent, and releases the client's mutex.
//
// If the client has one stream and only one call in flight, the calling goroutine sends the message itself, which saves
// waking the sender. This does not block the caller. gRPC blocks only behind earlier messages, and the replica must
// have read all of those, because it has answered all earlier calls.
func (c *Client) sendAndUnlock() {
	c.retryLoop.wake()

	// The replica has read all earlier messages if it has acted on the tickets, no caller has given up, and there is no
	// other call. Even then, an external signer could block the caller beyond the end of its context.
	s := &c.streams
	through := c.streams.through
	alone := s.phase == vouched && s.served && s.lost == 0 && c.outstanding+len(c.reads) == 1
	if target, _ := c.target(); alone && through == target && !c.o.external() {
		c.mu.Unlock()
		if !through.trySend() {
			through.wakeUp()
		}
		return
	}

	defer c.mu.Unlock()
	c.wakeTarget()
	if through != nil && len(through.reads) > 0 { // askThrough queues a read without waking the sender.
		through.wakeUp()
	}
}

// trySend sends one message on the calling goroutine, unless the sender is busy. It reports whether everything
// that was queued has been sent.
func (k *conn) trySend() bool {
	if !k.sending.TryLock() {
		return false
	}
	defer k.sending.Unlock()

	if k.out == nil {
		return false
	}
	more, err := k.sendMessage()
	return !more && err == nil
}

// wakeOther wakes the sender of the replica that now gets new requests, after k's stream has failed.
func (c *Client) wakeOther(k *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t, _ := c.target(); t != k {
		c.wakeTarget()
	}
}

// gather builds one message from what is queued, and reports whether more is left. A caller may modify its
// operation as soon as its call has ended, so operations are copied while the client's mutex is held. Signing
// is slower, and happens after the mutex is released.
func (k *conn) gather() (message []byte, more bool) {
	c := k.c
	f := &k.frame
	c.mu.Lock()
	more, ok := k.fill(f)
	if !ok {
		c.mu.Unlock()
		return nil, more
	}

	// With nothing to sign, encoding under the mutex is the only copy that the operations need.
	if c.o.Signer == nil {
		defer c.mu.Unlock()
		return f.encode(), more
	}

	f.detach()
	c.mu.Unlock()
	if c.o.external() {
		c.signExternally(f)
	} else {
		f.sign(c.o.Key)
	}
	return f.encode(), more
}

// fill adds queued items to a message. It reports whether more items are left, and whether it added any.
func (k *conn) fill(f *frame) (more, some bool) {
	c := k.c
	if !c.settled || (!k.up && k.rollCall == nil) {
		return false, false
	}

	f.reset(&c.limits)
	f.to = k.index
	f.now = c.now()

	// A stream that is held back gets nothing but the roll call that is to confirm it.
	f.out.RollCall = k.rollCall
	k.rollCall = nil
	if !k.up {
		return false, true
	}

	// Everything else refers to a session by its handle, and has to wait until all sessions are open.
	k.gatherOpens(f)
	if len(k.opens) > 0 {
		return true, !f.empty()
	}

	n := min(len(k.asks), wire.MaxItems)
	f.out.Outcomes = k.asks[:n]
	k.asks = k.asks[n:]
	k.gatherReads(f)
	k.gatherResends(f)

	// New requests go to one replica only. If that is a backup, it is told that no other replica has them. A primary
	// that the client is leaving gets none, because its successor would need them again.
	target, isPrimary := c.target()
	takesNew := target == k && k != c.streams.move.former && (isPrimary || !c.expectsPrimary(f.now))
	if takesNew && !c.gathering.isOpen() {
		f.begin(!isPrimary, false)
		c.pace.throttle.aim(k.index)
		c.gatherQueues(f)

		// A throttled sender must sleep instead of spinning. It is woken by landed or by the retry loop.
		more = len(c.waiting) > 0 && !c.pace.throttle.blocked
	}

	more = k.gatherCopies(f) || more

	// Closing sessions is not usually worth a message of its own.
	if !f.empty() || k.closeNow {
		n := min(len(k.closes), wire.MaxItems)
		f.out.Closes = slices.Clone(k.closes[:n])
		k.closes = k.closes[n:]
		k.closeNow = k.closeNow && len(k.closes) > 0
	}

	more = more || k.closeNow || len(k.asks)+len(k.resend)+len(k.reads) > 0
	return more, !f.empty()
}

func (k *conn) gatherReads(f *frame) {
	n := 0
	for n < min(len(k.reads), wire.MaxItems) && f.size < maxFrame {
		f.size += requestBytes + len(k.reads[n].Op)
		n++
	}

	f.out.Reads = k.reads[:n]
	k.reads = k.reads[n:]
	if len(k.reads) == 0 {
		k.reads = nil
	}
}

func (k *conn) gatherResends(f *frame) {
	f.begin(false, true)
	k.resend = f.addAgain(k.resend)
}

// addAgain adds further copies of requests to a message, and returns those that did not fit.
func (f *frame) addAgain(requests []outstanding) (rest []outstanding) {
	for i, q := range requests {
		r := q.s.out.at(q.number)
		if r == nil {
			continue
		}
		if !f.add(q.s, r) {
			return requests[i:]
		}

		// The throttle may still be holding the original back.
		if !r.sent {
			r.sent = true
			r.sentAt = f.now
		}
	}
	return nil
}

// gatherQueues adds queued requests to a message, session by session. If a session's queue does not fit, that
// session moves to the back of the line.
func (c *Client) gatherQueues(f *frame) {
	for range len(c.waiting) {
		s := c.waiting[0]
		fits := s.gatherQueue(f)
		if !fits && len(c.waiting) == 1 {
			return
		}

		copy(c.waiting, c.waiting[1:])
		if !fits {
			c.waiting[len(c.waiting)-1] = s
			return
		}

		s.listed = false
		c.waiting = c.waiting[:len(c.waiting)-1]
	}
}

// gatherQueue adds the session's queued requests to a message, and reports whether all of them fitted.
func (s *Session) gatherQueue(f *frame) bool {
	// The lowest numbers go first, because they hold the window back.
	if s.progress.requeued {
		s.progress.requeued = false
		slices.Sort(s.queue)
	}

	for i, number := range s.queue {
		r := s.out.at(number)
		if r == nil || !r.queued {
			continue // the request has ended, or was already sent
		}
		if !s.c.pace.throttle.admits(r.size(), f.now) || !f.add(s, r) {
			left := copy(s.queue, s.queue[i:])
			s.queue = s.queue[:left]
			return false
		}

		isNew := r.serial == 0
		s.c.launched(r, f.to, f.now)
		s.choosePilot(r, isNew)
	}

	s.queue = s.queue[:0]
	return true
}
