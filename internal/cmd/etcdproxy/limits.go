package etcdproxy

import (
	"math"
	"sync/atomic"
)

// These limits bound the proxy's memory. docs/etcd.md lists them.
const (
	// maxRequestBytes is etcd's default limit on the size of a request.
	maxRequestBytes = 1536 << 10
	// maxMessageBytes is etcd's limit on a gRPC message. It is above maxRequestBytes, so that a request that is
	// slightly too large gets etcd's error instead of gRPC's.
	maxMessageBytes = maxRequestBytes + 512<<10
	// maxResponseBytes is the size of the largest message that protobuf can encode.
	maxResponseBytes = math.MaxInt32
	// maxHeaderBytes limits the metadata of a call.
	maxHeaderBytes = 64 << 10

	// maxConnections limits the open connections. At the limit, the connection that has been idle longest is closed.
	maxConnections = 8192
	// maxCalls and maxStreams limit the unary calls and the streams in progress. Further ones are refused.
	maxCalls   = 8192
	maxStreams = 8192
	// maxPendingBytes limits the total size of the operations that are waiting for the cluster. Each counts as its own
	// size plus pendingOverhead. Further operations are refused.
	maxPendingBytes = 256 << 20
	pendingOverhead = 4 << 10
	// maxJoinedBytes limits the total size of the responses that are being assembled from pages. The call that would
	// exceed it fails.
	maxJoinedBytes = maxResponseBytes - 16<<20
	// maxKeepAlives limits the unanswered keep-alives of one stream. At the limit, the proxy stops reading the stream.
	maxKeepAlives = 256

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
