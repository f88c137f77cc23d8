package etcdproxy

import (
	"runtime"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

// hugeEvents is the number of events from which a watch response is huge.
const hugeEvents = 1 << 16

// bulkEncodings is a semaphore for the huge watch responses that are being encoded. Watches share their events, but
// each response is encoded separately, and counts towards maxUnreadBytes only once that is done. Without a bound, a
// large deletion with hundreds of watchers could exhaust the proxy's memory, and leave no thread for keep-alives.
type bulkEncodings chan struct{}

func newBulkEncodings() bulkEncodings { return make(bulkEncodings, max(1, runtime.GOMAXPROCS(0)/2)) }

// codec returns a codec that is like base, except that huge watch responses wait for their turn.
func (b bulkEncodings) codec(base encoding.CodecV2) encoding.CodecV2 {
	return bulkCodec{
		CodecV2: base,
		turns:   b,
	}
}

type bulkCodec struct {
	encoding.CodecV2
	turns bulkEncodings
}

func (c bulkCodec) Marshal(v any) (mem.BufferSlice, error) {
	if r, ok := v.(*pb.WatchResponse); ok && len(r.Events) >= hugeEvents {
		c.turns <- struct{}{}
		defer func() { <-c.turns }()
	}
	return c.CodecV2.Marshal(v)
}
