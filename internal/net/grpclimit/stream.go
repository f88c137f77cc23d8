package grpclimit

import (
	"context"
	"math"

	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/tap"
)

const (
	// frameCost is the memory overhead of a DATA frame, which may hold a single byte.
	frameCost = 128
	// frameBytes is the smallest average size that a message's frames are assumed to have. They are smaller only if a
	// client splits the message in order to use up memory.
	frameBytes = 1 << 10
)

// A stream counts the bytes that gRPC buffers for one call. It is open until either side resets its HTTP/2 stream
// or the trailers are written, which may be long after the handler has returned. conn.mu guards the counters.
type stream struct {
	conn *Conn
	id   uint32
	held int // held is the number of unread bytes, plus frameCost for each frame.
	data int // data is the number of unread DATA frames.
	// unsent is the size of the messages that were queued, less the data that was written, in bytes. It is briefly
	// negative if a message is written before it is counted.
	unsent int
}

// A discard is the buffered data of a call that its client has cancelled. gRPC drops that data on the goroutine that
// writes to the connection, so a client that does not read can keep the data in memory. That goroutine works in order:
// once it writes a frame for a stream that began after the cancellation, the data is gone.
type discard struct {
	bytes  int
	latest uint32 // latest is the id of the last stream that began before the cancellation.
}

type streamKey struct{}

// streamOf returns the stream of a gRPC call.
func streamOf(ctx context.Context) *stream { return ctx.Value(streamKey{}).(*stream) }

// countCall is a tap.ServerInHandle that starts counting a call.
func countCall(ctx context.Context, _ *tap.Info) (context.Context, error) {
	return ConnOf(ctx).open(ctx), nil
}

// open counts the call whose headers were read last, and adds its stream to ctx. gRPC does not reveal a call's stream
// id, but it calls countCall before it reads the next frame.
func (c *Conn) open(ctx context.Context) context.Context {
	c.mu.Lock()
	p := c.pool
	t := &stream{conn: c, id: c.latest}
	if !c.gone {
		c.streams[t.id] = t
		p.calls.Add(1)
	}
	c.mu.Unlock()
	c.all.enforce(p, &p.calls, func(c *Conn) (weight, rank int64) {
		return int64(len(c.streams)), int64(len(c.streams))
	})
	return context.WithValue(ctx, streamKey{}, t)
}

// received accounts for a frame from the client. gRPC drops the data of streams that are not open.
func (c *Conn) received(f frame) {
	c.mu.Lock()
	p := c.pool
	t := c.streams[f.stream]
	switch {
	case f.kind == frameHeaders:
		c.latest = f.stream
	case t == nil:
	case f.kind == frameData && f.size > 0:
		t.data++
		t.held += f.size + frameCost
		c.hold(f.size + frameCost)
	case f.kind == frameReset:
		if n := max(t.unsent, 0) + t.held; n > 0 {
			c.discards = append(c.discards, discard{bytes: n, latest: c.latest})
			c.addUnsent(n)
		}
		t.close()
	}
	c.mu.Unlock()
	if f.kind == frameReset {
		c.all.enforceUnsent(p)
	}
	c.all.enforce(p, &p.bytes, func(c *Conn) (weight, rank int64) {
		if c.held <= smallBytes {
			return 0, 0
		}
		// Ages would not be comparable, because the clock moves on from one connection to the next.
		return int64(c.held), int64(c.all.created.Sub(c.since))
	})
}

// written accounts for a frame to the client.
func (c *Conn) written(f frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settle(f.stream)
	switch t := c.streams[f.stream]; {
	case t == nil:
	case f.kind == frameData:
		t.unsent -= f.size
		c.addUnsent(-f.size)
	case f.kind == frameReset, f.kind == frameHeaders && f.flags&flagEndStream != 0:
		t.close()
	}
}

// settle stops counting the calls that were cancelled before the stream with that id began. The caller holds c.mu.
func (c *Conn) settle(id uint32) {
	for len(c.discards) > 0 && c.discards[0].latest < id {
		c.addUnsent(-c.discards[0].bytes)
		c.discards = c.discards[1:]
	}
}

// settleIfIdle stops counting all cancelled calls, unless gRPC may be waiting for the client to read.
func (c *Conn) settleIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.writing.Load() {
		c.settle(math.MaxUint32)
	}
}

// isOpen reports whether the stream is still counted. The caller holds conn.mu.
func (t *stream) isOpen() bool { return t.conn.streams[t.id] == t }

// close stops counting an open stream. The caller holds conn.mu.
func (t *stream) close() {
	c := t.conn
	delete(c.streams, t.id)
	c.pool.calls.Add(-1)
	c.addUnsent(-t.unsent)
	c.release(t.held)
}

// messageTaken records that the call has read a message of size bytes.
func (t *stream) messageTaken(size int) {
	t.conn.mu.Lock()
	defer t.conn.mu.Unlock()
	if !t.isOpen() {
		return
	}
	data := min(t.data, 2+size/frameBytes)
	size = min(size+messagePrefix+data*frameCost, t.held)
	t.data -= data
	t.held -= size
	t.conn.release(size)
}

// queued records that the call has queued size bytes for the client.
func (t *stream) queued(size int) {
	c := t.conn
	c.mu.Lock()
	p := c.pool
	if t.isOpen() {
		t.unsent += size
		c.addUnsent(size)
	}
	c.mu.Unlock()
	c.all.enforceUnsent(p)
}

// sendStats is a stats.Handler that adds each message that a call queues to the unsent bytes of its stream.
type sendStats struct{}

func (sendStats) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if out, ok := s.(*stats.OutPayload); ok {
		streamOf(ctx).queued(out.WireLength)
	}
}

func (sendStats) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (sendStats) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (sendStats) HandleConn(context.Context, stats.ConnStats)                       {}
