package transport

import (
	"sync"

	"github.com/pbft-go/pbft/server/message"
)

// Votes and view changes never wait behind bulk data. A link has two streams, and gRPC interleaves
// them in pieces of 16 KiB, so it is enough to keep large messages off the Connect stream. Receivers
// of all releases take every message on either stream.

const (
	// maxInline is how many bytes of one class may wait among the votes. Small proposals and relays
	// stay there, because a frame of their own would cost more than it saves.
	maxInline = 16 << 10
	// bulkRun is how many proposals follow a large one onto the Bulk stream. They keep their order
	// that way, and a backup takes a gap between them for a loss.
	bulkRun = 64
)

// router chooses the stream for each message of a link.
type router struct {
	connect *outbox
	bulk    *outbox

	mu      sync.Mutex
	run     int   // run is the number of proposals that must still take the Bulk stream.
	newView entry // newView is the last new view, until it has been sent on the Bulk stream too.
}

// put queues the output of encode.
func (r *router) put(m message.Message, size int) {
	out := r.connect
	switch c := classOf(m); c {
	case bodies:
		out = r.bulk
	case proposals:
		r.putProposal(m, size)
		return
	case relays:
		if !r.connect.hasRoom(c, size, maxInline) {
			out = r.bulk
		}
	case control:
		r.note(m, size)
	case vouchers, numClasses:
	}
	out.put(m, size)
}

func (r *router) putProposal(m message.Message, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.connect.hasRoom(proposals, size, maxInline):
		r.run = bulkRun
	case r.run > 0:
		r.run--
	default:
		r.connect.put(m, size)
		return
	}
	if v := r.newView; v.msg != nil { // a proposal that overtook its new view would be rejected
		r.bulk.putAs(proposals, v.msg, v.size)
		r.newView = entry{}
	}
	r.bulk.put(m, size)
}

// note learns from this replica's own messages which proposals are of use to the peer.
func (r *router) note(m message.Message, size int) {
	switch x := original(m).(type) {
	case *message.NewView:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.newView = entry{msg: m, size: size}
	case *message.Status:
		// This Status overtakes them, and leads the peer to a view or a checkpoint at which it
		// rejects them. A peer with a slow link would otherwise receive nothing else.
		r.bulk.dropOldest(proposals, func(queued message.Message) bool {
			if p, ok := queued.(*message.PrePrepare); ok {
				return p.View < x.View || p.Batch.Header.N <= x.H
			}
			v, ok := original(queued).(*message.NewView)
			return ok && v.View < x.View
		})
	}
}
