package transport

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/wire"
)

// pingTimeout is how long a link has to answer a ping when another connection claims to be the same peer.
const pingTimeout = time.Second

// stream is one end of a Connect or Bulk stream, which carries encoded frames.
type stream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
	Context() context.Context
}

// link is one connection to a peer: two streams, each with an outbox, a sender and a
// reader. If any of them fails, the link closes.
type link struct {
	router
	p      *peer
	epoch  *epoch
	remote string // address of the other end
	// cancel ends the streams of a dialled link. It is nil for an accepted link, whose streams end when their handlers
	// return.
	cancel func()
	pongs  chan uint64
	closed chan struct{} // closed when the link starts to close
	ended  chan struct{} // closed when all its goroutines have ended

	backlog    backlog
	delivering atomic.Int32 // number of readers that are in a call of Handler.Receive

	told     uint64        // the value of Transport.unlinked that was last sent
	unlinked atomic.Uint64 // the bitmap of the links that the peer says it lacks

	mu sync.Mutex // guards the fields below, and the closing of the closed channel
	// err is the reason why the link was closed, or nil while it is open.
	err     error
	started bool
	hasBulk bool
	wg      sync.WaitGroup // tracks the senders and readers
}

func newLink(p *peer, remote string, e *epoch, cancel func()) *link {
	return &link{
		p:       p,
		epoch:   e,
		remote:  remote,
		cancel:  cancel,
		router:  router{connect: newOutbox(&p.dropped), bulk: newBulkOutbox(&p.dropped)},
		pongs:   make(chan uint64, 1),
		backlog: backlog{connect: newMarker(), bulk: newMarker()},
		closed:  make(chan struct{}),
		ended:   make(chan struct{}),
	}
}

// dialled reports whether this replica dialled the link, rather than accepting it.
func (l *link) dialled() bool { return l.cancel != nil }

// close closes the link. Only the first reason is kept.
func (l *link) close(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}
	l.err = why
	close(l.closed)
}

// cause returns the reason why the link was closed.
func (l *link) cause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// start puts a link into use. The link must already be its peer's holder (see peer.hold). start calls hello before
// anything else is sent, because an accepted link has yet to send its hello.
func (l *link) start(connect stream, hello func(stream) error) {
	p := l.p
	p.links.resolve(p.t.log, "link to peer is up", "peer", int(p.index), "remote", l.remote)

	p.link.Store(l) // This comes first, because the handler may send messages from Connected.
	if p.t.epoch.Load() != l.epoch {
		l.close(errNewEpoch) // SetEpoch may have run before this link became the holder, and missed it.
	}
	p.t.noteLink(p, true)
	p.t.h.Connected(p.index, true)

	// The peer opens its Bulk stream as soon as it has the hello, so claimBulk must succeed by then.
	l.mu.Lock()
	l.started = true
	l.mu.Unlock()
	if err := hello(connect); err != nil {
		l.close(err)
	}

	l.run(connect, l.connect)
	p.t.wg.Go(l.finish)
}

// finish waits for the link to close and for its senders and readers to exit. It then notifies the handler and releases
// the peer, so that another link can hold it.
func (l *link) finish() {
	<-l.closed
	p := l.p
	p.link.CompareAndSwap(l, nil)
	p.t.noteLink(p, false)
	if l.dialled() {
		l.cancel()
	}
	l.wg.Wait()

	// The readers have exited, so the handler receives no message after this notice.
	p.failed(l.cause())
	p.t.h.Connected(p.index, false)
	p.links.say(p.t.log, slog.LevelInfo, "link to peer is down",
		"peer", int(p.index), "remote", l.remote, "err", l.cause())

	p.release(l)
	close(l.ended)
}

// abandon closes a link that was never started.
func (l *link) abandon(why error) {
	l.close(why)
	l.cancel()
	l.p.release(l)
	close(l.ended)
}

// claimBulk reserves the link for a Bulk stream. It succeeds at most once, and only while the link is in use.
func (l *link) claimBulk() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.started || l.hasBulk || l.err != nil {
		return false
	}
	l.hasBulk = true
	return true
}

// run starts the sender and the reader of a stream, unless the link is closed.
func (l *link) run(s stream, out *outbox) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}

	l.wg.Go(func() {
		// If the other end closed the stream, the reader gets the reason.
		if err := l.write(s, out); !errors.Is(err, io.EOF) {
			l.close(err)
		}
	})
	l.wg.Go(func() { l.close(l.read(s)) })
}

// write sends the queued messages as frames until the link is closed.
func (l *link) write(s stream, out *outbox) error {
	var buf []entry
	for {
		if out == l.connect {
			if err := l.tellUnlinked(s); err != nil {
				return err
			}
		}

		// The peer keeps a closed link until finish has run, so the queue may already hold messages of the next epoch.
		// They must not leave in a frame that names this one.
		urgent, entries := out.take(buf)
		if err := l.cause(); err != nil {
			return err
		}

		if len(urgent) == 0 && len(entries) == 0 {
			l.await(out.bell)
			continue
		}

		parts := encodeFrame(l.epoch.verifier.Epoch, urgent, entries)
		clear(entries) // The buffer is reused, and must not keep the messages alive.
		buf = entries
		if err := l.send(s, out, parts); err != nil {
			return err
		}
	}
}

// read decodes frames until the stream ends.
func (l *link) read(s stream) error {
	d := newDecoder(l)
	for {
		// Each frame gets a buffer of its own, because the messages may alias it.
		var raw wire.Raw
		if err := s.RecvMsg(&raw); err != nil {
			return l.broken(err)
		}

		msgs, err := d.frame(raw.Data)
		if err != nil {
			return err
		}
		if len(msgs) > 0 {
			l.delivering.Add(1)
			l.p.t.h.Receive(l.p.index, l.epoch.verifier.Epoch, msgs, len(raw.Data))
			l.delivering.Add(-1)
		}
	}
}

// broken converts the error with which a stream ended into the reason for closing the link. On an accepted link,
// ResourceExhausted means that a frame exceeded the size limit, which counts against the peer. On a dialled link it
// does not count, because the peer may have returned that code itself.
func (l *link) broken(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return status.Error(codes.Unavailable, "the peer closed the stream")
	case !l.dialled() && status.Code(err) == codes.ResourceExhausted:
		if ban := l.p.refuse(reject(TooLarge, "frame: %w", err)); ban != nil {
			return ban
		}
	}
	return err
}

// pinged answers a ping.
func (l *link) pinged(nonce uint64) { l.connect.putUrgent(appendNonce(nil, kindPong, nonce)) }

// ponged handles the answer to a ping.
func (l *link) ponged(nonce uint64) {
	select {
	case l.pongs <- nonce:
	default: // The pong is unsolicited or a duplicate.
	}
}

// answersPing reports whether the other end answers a ping in time. It must not be called concurrently.
func (l *link) answersPing() bool {
	nonce := rand.Uint64()
	select {
	case <-l.pongs: // Discard a stale or unsolicited pong.
	default:
	}

	l.connect.putUrgent(appendNonce(nil, kindPing, nonce))
	timeout := time.After(pingTimeout)
	for {
		select {
		case got := <-l.pongs:
			if got == nonce {
				return true
			}
		case <-timeout:
			return false
		case <-l.closed:
			return false
		}
	}
}
