package pbftclient

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// A frame is a message under construction. Its slices are reused for the next message.
type frame struct {
	limits   *clusterLimits
	out      wire.SessionRequest
	requests []request.Request // the requests of all groups, in order
	owners   []*Session        // the session of each group
	signed   []byte            // a scratch buffer for sign
	cluster  crypto.ClusterID
	size     int // the approximate size of the message, in bytes

	now          int64 // when the message is being built
	to           int   // the index of the receiving replica
	alone, retry bool  // the flags for the groups that are added next

	// last is the session of the last group, or nil if that group takes no more requests. bytes is the encoded
	// size of that group.
	last  *Session
	bytes int
}

func (f *frame) reset(limits *clusterLimits) {
	clear(f.requests) // so that operations can be freed
	clear(f.out.Groups)
	clear(f.owners)

	*f = frame{
		limits:   limits,
		out:      wire.SessionRequest{Opens: f.out.Opens[:0], Groups: f.out.Groups[:0]},
		requests: f.requests[:0],
		owners:   f.owners[:0],
		signed:   f.signed,
		cluster:  limits.cluster,
	}
}

// begin closes the last group, and sets the flags for the groups that follow.
func (f *frame) begin(alone, retry bool) {
	f.alone = alone
	f.retry = retry
	f.last = nil
}

// add appends a request to the last group or to a new one. It returns false if the
// message is full.
func (f *frame) add(s *Session, req *slot) bool {
	// The first request is accepted whatever its size, or one above maxFrame could never be sent.
	need := req.size()
	count := len(f.requests)
	if (count > 0 && f.size+need > maxFrame) || count >= wire.MaxRequests {
		return false
	}

	// Replicas accept a group only if it stays within the cluster's limits, and its numbers ascend.
	joinsLast := f.last == s &&
		len(f.group().Requests) < f.limits.group &&
		f.bytes+need <= f.limits.groupBytes &&
		f.requests[count-1].Number < req.number

	// Rules that lack ordered reads refuse the whole group of one, which must not take other requests with it.
	joinsLast = joinsLast && (f.requests[count-1].Kind == request.KindRead) == req.call.Read
	if !joinsLast {
		if len(f.out.Groups) >= wire.MaxItems {
			return false
		}
		f.out.Groups = append(f.out.Groups, wire.Group{Handle: s.handle, Alone: f.alone, Retry: f.retry})
		f.owners = append(f.owners, s)
		f.last = s
		f.bytes = groupBytes + len(s.id)
		f.size += 16 + request.GroupSignatureSize
	}

	kind := s.kind
	if req.call.Read {
		kind = request.KindRead
	}
	f.requests = append(f.requests, request.Request{
		Number: req.number, Kind: kind, Op: req.call.Op, Key: req.call.key, ClientTime: s.c.clientTime(req, f.now),
	})

	// If an external signer fails, the caller can be promised ErrNotSent only while this is the sole copy.
	req.unsignedIn = nil
	if !req.sent && s.c.o.external() {
		req.unsignedIn = f
	}

	// The group is sliced afresh, because append may have moved f.requests.
	g := f.group()
	g.Requests = f.requests[count-len(g.Requests):]
	f.bytes += need
	f.size += need
	return true
}

// group returns the last group.
func (f *frame) group() *wire.Group { return &f.out.Groups[len(f.out.Groups)-1] }

// empty reports whether the message has no content.
func (f *frame) empty() bool {
	return f.size == 0 && len(f.out.Outcomes)+len(f.out.Closes) == 0 && f.out.RollCall == nil
}

// encode returns the encoded message.
func (f *frame) encode() []byte {
	return f.out.Append(make([]byte, 0, f.size+24*len(f.out.Outcomes)))
}
