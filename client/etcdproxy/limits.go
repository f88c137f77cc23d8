package etcdproxy

import (
	"math"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// These limits bound the proxy's memory.
const (
	// DefaultRequestBytes is etcd's default limit on the size of a request.
	DefaultRequestBytes = 1536 << 10
	// maxMessageBytes is etcd's limit on a gRPC message. It is above DefaultRequestBytes, so that a request that is
	// slightly too large gets etcd's error instead of gRPC's.
	maxMessageBytes = DefaultRequestBytes + 512<<10
	// maxResponseBytes is the size of the largest message that protobuf can encode.
	maxResponseBytes = math.MaxInt32
	// maxHeaderBytes limits the metadata of a call.
	maxHeaderBytes = 16 << 10

	// maxConnections limits the open connections. At the limit, the connection that has been idle longest is closed.
	maxConnections = 8192
	// maxCalls limits the calls or streams of one method that are in progress. Further ones are refused. Methods share
	// no limit, so that watches cannot shut out keep-alives, nor the waiters for a lock the call that releases it.
	maxCalls = 16384
	// maxConnectionCalls limits the calls and streams of one connection. Further ones wait.
	maxConnectionCalls = 4 * maxCalls
	// maxPendingBytes limits the total size of the reads and keep-alives that are in progress. Each counts as its own
	// size plus pendingOverhead. Further operations are refused.
	maxPendingBytes = 256 << 20
	pendingOverhead = 4 << 10
	// maxDecodedBytes limits the memory of the decoded requests, and maxJSONBytes that of the JSON bodies, of which the
	// decoder makes several copies. Further requests are refused. The first smallBytes of each are not counted, so that
	// large requests cannot shut out small ones.
	maxDecodedBytes = 256 << 20
	maxJSONBytes    = 64 << 20
	smallBytes      = 4 << 10
	// maxUnfinishedBytes limits the gRPC messages that have not arrived in full, and maxUnreadBytes the gRPC responses
	// that callers have not read. Beyond either, the connection that is most to blame is closed.
	maxUnfinishedBytes = 256 << 20
	maxUnreadBytes     = maxResponseBytes
	// maxJoinedBytes limits the total size of the responses that are being assembled from pages, or sent as JSON. The
	// call that would exceed it fails.
	maxJoinedBytes = maxResponseBytes - 16<<20
	// maxKeepAlives limits the unanswered keep-alives of one stream. At the limit, the proxy stops reading the stream.
	maxKeepAlives = 1024

	// maxWatchBytes limits the memory of all watches. Each counts as watchOverhead plus the size of its keys. Further
	// watches are refused.
	maxWatchBytes = 64 << 20
	watchOverhead = 256
	// maxQueuedBytes limits the size of the responses that are waiting to be sent on one watch stream, and
	// maxAllQueuedBytes limits the total for all streams. A stream beyond either limit gets no more events until it has
	// sent its queued responses. It then fetches the events that it missed.
	maxQueuedBytes    = 2 << 20
	maxAllQueuedBytes = 256 << 20
	// maxCatchingUp limits the streams that fetch missed events at the same time. Further ones wait.
	maxCatchingUp = 16
)

// A limit counts the use of a resource. It is safe for concurrent use.
type limit struct {
	max  int64
	used atomic.Int64
}

// take reserves n units. It reserves nothing and returns false if fewer are left.
func (l *limit) take(n int) bool {
	if l.used.Add(int64(n)) > l.max {
		l.release(n)
		return false
	}
	return true
}

func (l *limit) release(n int) { l.used.Add(-int64(n)) }

// callLimits count the calls of one method.
type callLimits struct{ known, strangers limit }

func newCallLimits() *callLimits {
	return &callLimits{known: limit{max: maxCalls}, strangers: limit{max: maxCalls}}
}

// of returns the limit that applies to a caller.
func (c *callLimits) of(id identity) *limit {
	if id.isStranger() {
		return &c.strangers
	}
	return &c.known
}

// A reservation is the part of a limit that one call holds. It is safe for concurrent use, because the reader of a
// stream may outlive its handler.
type reservation struct {
	of *limit

	mu    sync.Mutex
	taken int
	ended bool
}

// resize makes the reservation cover n bytes, or returns the error with which to refuse the call.
func (r *reservation) resize(n int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}

	counted := max(n-smallBytes, 0)
	if counted <= r.taken {
		r.of.release(r.taken - counted)
	} else if !r.of.take(counted - r.taken) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	r.taken = counted
	return nil
}

// end releases the reservation for good, so that a reader that outlives its call cannot leak any of the limit.
func (r *reservation) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.of.release(r.taken)
	r.taken = 0
	r.ended = true
}
