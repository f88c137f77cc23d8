package transport

import (
	"google.golang.org/grpc/mem"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/wire"
)

// gRPC queues up to 64 KiB for each stream, and a stream's turn ends with each frame, however small. If the sender of
// the Connect stream handed its frames over as they came, every queued vote would wait for a chunk of bulk data of its
// own, and relays would pile up where no vote can overtake them. It therefore waits until gRPC has written one
// frame before it takes the next. Meanwhile, the messages collect in the outbox, and then share a frame.

// send sends a frame that was taken from out. On the Connect stream, it then waits until the frame has been written and
// there is more to send, or until the link is closed.
func (l *link) send(s stream, out *outbox, parts [][]byte) error {
	if out != l.connect {
		return s.SendMsg(&wire.Segments{Parts: parts})
	}
	if err := s.SendMsg(l.marker.after(parts)); err != nil {
		return err
	}

	// Waiting for the next message first saves a wake-up, because the frame has usually been written by then.
	if out.queued() == 0 {
		l.await(out.bell)
	}
	l.await(l.marker.written)
	return nil
}

// await waits until the bell rings or the link is closed.
func (l *link) await(bell wait.Bell) {
	select {
	case <-bell:
	case <-l.closed:
	}
}

// markerRoom gives a marker its capacity, and is never modified. gRPC does not release buffers of up to 1 KiB.
var markerRoom [2 << 10]byte

// A marker is an empty buffer at the end of a frame, which gRPC releases once it has written the frame.
type marker struct {
	mem.NopBufferPool
	data    []byte
	written wait.Bell
}

func newMarker() *marker { return &marker{data: markerRoom[:0], written: wait.NewBell()} }

// Put implements mem.BufferPool.
func (m *marker) Put(*[]byte) { m.written.Ring() }

// after returns a frame that consists of the parts and the marker.
func (m *marker) after(parts [][]byte) mem.BufferSlice {
	frame := make(mem.BufferSlice, 0, len(parts)+1)
	for _, part := range parts {
		frame = append(frame, mem.SliceBuffer(part))
	}
	return append(frame, mem.NewBuffer(&m.data, m))
}
