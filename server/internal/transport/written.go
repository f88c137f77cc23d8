package transport

import (
	"sync/atomic"

	"google.golang.org/grpc/mem"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/wire"
)

// gRPC queues up to 64 KiB for each stream, and a stream's turn ends with each frame, however small. If the sender of
// the Connect stream always handed its frames over as they came, every queued vote would wait for a chunk of bulk data
// of its own, and relays would pile up where no vote can overtake them. The sender therefore pauses until gRPC has
// written its frames. Meanwhile, the messages collect in the outbox, and then share a frame.
//
// A pause after every frame would cost a busy replica several percent of its throughput. While the Bulk stream is idle,
// a vote waits only for the bytes ahead of it, however many frames they fill, so the sender pauses less often.

// pauseEvery is the number of bytes after which the sender of the Connect stream pauses if the Bulk stream is idle.
const pauseEvery = maxFrameRelays

// A backlog holds what the sender of the Connect stream needs to know about the frames that gRPC has yet to write.
type backlog struct {
	connect, bulk *marker
	sincePause    int // the number of bytes sent on the Connect stream since its sender last paused
}

// send sends a frame that was taken from out. On the Connect stream, it then pauses if the Bulk stream is busy or
// pauseEvery bytes have been sent. A pause lasts until the frame has been written or the link is closed.
func (l *link) send(s stream, out *outbox, parts [][]byte) error {
	b := &l.backlog
	if out == l.bulk {
		return s.SendMsg(b.bulk.after(parts))
	}

	for _, part := range parts {
		b.sincePause += len(part)
	}
	if b.sincePause < pauseEvery && b.bulk.unwritten.Load() == 0 {
		return s.SendMsg(&wire.Segments{Parts: parts})
	}

	b.sincePause = 0
	if err := s.SendMsg(b.connect.after(parts)); err != nil {
		return err
	}
	l.await(b.connect.written)
	return nil
}

// await waits until the bell rings or the link is closed.
func (l *link) await(bell wait.Bell) {
	select {
	case <-bell:
	case <-l.closed:
	}
}

// markerData is the content of every marker, and is never modified. It needs some capacity, because gRPC does not
// release buffers of up to 1 KiB.
var markerData = make([]byte, 0, 2<<10)

// A marker is an empty buffer at the end of a frame, which gRPC releases once it has written the frame.
type marker struct {
	mem.NopBufferPool
	unwritten atomic.Int32 // the number of marked frames that gRPC still holds
	written   wait.Bell
}

func newMarker() *marker { return &marker{written: wait.NewBell()} }

// Put implements mem.BufferPool.
func (m *marker) Put(*[]byte) {
	m.unwritten.Add(-1)
	m.written.Ring()
}

// after returns a frame that consists of the parts and the marker.
func (m *marker) after(parts [][]byte) mem.BufferSlice {
	frame := make(mem.BufferSlice, 0, len(parts)+1)
	for _, part := range parts {
		frame = append(frame, mem.SliceBuffer(part))
	}

	m.unwritten.Add(1)
	return append(frame, mem.NewBuffer(&markerData, m))
}
