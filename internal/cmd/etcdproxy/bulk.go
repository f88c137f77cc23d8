package etcdproxy

import (
	"runtime"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

const (
	// Processing at least bulkEvents events counts as bulk work. Encoding that many takes about a millisecond.
	bulkEvents = 4096
	// A response with at least hugeEvents events is huge.
	hugeEvents = 16 * bulkEvents
	// chunkSize is the number of elements that a goroutine copies before it yields.
	chunkSize = 4096
)

// bulkWork is a semaphore that confines the work on large watch responses to half of the proxy's threads. While all
// threads are busy, the Go runtime polls the network and preempts goroutines only every 10 ms, and a small call would
// wait that long at each of its many steps.
type bulkWork chan struct{}

func newBulkWork() bulkWork { return make(bulkWork, max(1, runtime.GOMAXPROCS(0)/2)) }

// do calls work, which processes the given number of events and must not block. Bulk work first waits for its turn.
func (b bulkWork) do(events int, work func()) {
	if events < bulkEvents {
		work()
		return
	}
	b <- struct{}{}
	work()
	<-b
	runtime.Gosched() // The garbage collector may be occupying the other threads.
}

// A bulkCodec encodes a large watch response in chunks, which take turns with those of other streams. The bytes are
// the same as usual, because the events are the last field, and protobuf encodes a list one element after another.
type bulkCodec struct {
	encoding.CodecV2
	bulk bulkWork
	// huge is a semaphore for the huge responses that are being encoded. A response counts towards the limit on unread
	// bytes only once it is complete, so hundreds of them must not advance side by side.
	huge chan struct{}
}

// codec returns a bulkCodec that leaves all other messages to base.
func (b bulkWork) codec(base encoding.CodecV2) encoding.CodecV2 {
	return bulkCodec{base, b, make(chan struct{}, cap(b))}
}

func (c bulkCodec) Marshal(v any) (mem.BufferSlice, error) {
	r, ok := v.(*pb.WatchResponse)
	if !ok || len(r.Events) < bulkEvents {
		return c.CodecV2.Marshal(v)
	}
	if len(r.Events) >= hugeEvents {
		c.huge <- struct{}{}
		defer func() { <-c.huge }()
	}
	var out mem.BufferSlice
	// A response with events sets no other fields than these.
	part := &pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Fragment: r.Fragment}
	for part.Events = range slices.Chunk(r.Events, bulkEvents) {
		var data []byte
		var err error
		if c.bulk.do(len(part.Events), func() { data, err = proto.Marshal(part) }); err != nil {
			return nil, err
		}
		out = append(out, mem.SliceBuffer(data))
		part.Reset()
	}
	return out, nil
}

// appendPages appends the pages to all. If it has to grow all, it leaves room for further pages.
//
// The runtime cannot preempt append, the clearing in slices.Grow, or a loop that does nothing but copy memory. A
// garbage collection at the same time would stall all callers, so appendPages uses make, and yields between chunks.
func appendPages[T any](all []T, pages ...[]T) []T {
	size := len(all)
	for _, page := range pages {
		size += len(page)
	}
	if size > cap(all) {
		pages = slices.Insert(pages, 0, all)
		all = make([]T, 0, max(size, len(all)+len(all)/2))
	}
	for _, page := range pages {
		for chunk := range slices.Chunk(page, chunkSize) {
			if all = append(all, chunk...); len(all) >= chunkSize {
				runtime.Gosched()
			}
		}
	}
	return all
}
