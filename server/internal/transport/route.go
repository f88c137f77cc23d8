package transport

import (
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Votes and view changes must never wait behind bulk data. gRPC interleaves the two streams of a link in chunks of 16
// KiB, so large messages are kept off the Connect stream. Every release accepts any message on either stream.

const (
	// maxInline is the number of bytes of proposals that may be queued on the Connect stream along with the votes. Small
	// ones stay there, because a separate frame would cost more than it saves. It is also the size of the largest relay
	// on that stream. Small relays may queue up there, since the votes overtake them (see maxFrameRelays).
	maxInline = 16 << 10
	// bulkRun is the number of proposals that follow a large one onto the Bulk stream. This keeps them in order, which
	// matters because a backup interprets a gap between proposals as a loss.
	bulkRun = 64
	// maxLag is how long a proposal stays queued if its batch has been committed without the peer. The peer then fetches
	// the body from the other backups, whose links are less busy. This bounds how far a backup falls behind when the
	// primary's link is full, without ever making the primary wait for it.
	maxLag = time.Second
)

// router chooses the stream for each message of a link.
type router struct {
	connect *outbox
	bulk    *outbox

	mu       sync.Mutex
	bulkLeft int   // bulkLeft is the number of proposals that must still take the Bulk stream.
	newView  entry // newView is the latest NewView message, until it has also been queued on the Bulk stream.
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
		if size > maxInline {
			out = r.bulk
		}
	case control:
		r.note(m, size)
	case vouchers, offers, numClasses:
		// Vouchers and offers always take the Connect stream.
	}
	out.put(m, size)
}

// putProposal queues a proposal on the Connect stream if it fits, and none has recently had to take the Bulk stream.
func (r *router) putProposal(m message.Message, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case !r.connect.hasRoom(proposals, size, maxInline):
		r.bulkLeft = bulkRun
	case r.bulkLeft > 0:
		r.bulkLeft--
	default:
		r.connect.put(m, size)
		return
	}

	// The peer would reject a proposal that overtook its NewView, so repeat the NewView on this stream.
	if v := r.newView; v.msg != nil {
		r.bulk.putAs(proposals, v.msg, v.size)
		r.newView = entry{}
	}
	r.bulk.put(m, size)
}

// note inspects an outgoing control message. It remembers a NewView for putProposal, and drops the queued proposals
// that a Status makes obsolete.
func (r *router) note(m message.Message, size int) {
	switch x := original(m).(type) {
	case *message.NewView:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.newView = entry{msg: m, size: size}
	case *message.Status:
		// This Status will overtake the queued proposals, and lead the peer to a view or checkpoint at which it rejects the
		// older ones. If they were kept, a peer on a slow link might receive nothing but obsolete proposals.
		r.bulk.dropOldest(proposals, func(queued *entry) bool { return isObsolete(queued, x) })
	}
}

// isObsolete reports whether a queued proposal or NewView is no longer worth sending after this replica's Status s.
func isObsolete(queued *entry, s *message.Status) bool {
	switch m := original(queued.msg).(type) {
	case *message.PrePrepare:
		n := m.Batch.Header.N
		if m.View < s.View || n <= s.H {
			return true
		}
		return n <= s.LastCommitted && time.Since(queued.at) > maxLag
	case *message.NewView:
		return m.View < s.View
	}
	return false
}
