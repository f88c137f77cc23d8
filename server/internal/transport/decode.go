package transport

import (
	"bytes"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// slabSize is the number of votes that are allocated together. Retaining one vote keeps its whole slab in memory.
const slabSize = 32

// decoder decodes the frames of one stream and performs every check that does not depend on the state of the consensus
// core. It is not safe for concurrent use.
type decoder struct {
	from         message.ReplicaID
	cluster      crypto.ClusterID
	limits       message.Limits
	verifier     *message.Verifier
	pinged       func(nonce uint64)
	ponged       func(nonce uint64)
	rebuild      func(*abridged) message.Message
	sendWhole    func(view uint64) // called when the peer asks for a whole view change
	verified     func(message.Message)
	relaysPaused *atomic.Int64 // points to peer.relaysPaused
	auth         *auth.Auth
	unlinked     func(bitmap uint64) // called when the peer says which links it lacks
	// refuse is called for each message that fails a check. If it returns an error, the
	// stream ends.
	refuse func(error) error

	received int               // size of the current frame, in bytes
	prepares []message.Prepare // unused remainder of the current slab
	commits  []message.Commit
}

func newDecoder(l *link) *decoder {
	t := l.p.t

	// The epoch's verifier is shared, so the link's cache and rate limit go into a copy.
	verifier := *l.epoch.verifier
	verifier.Check = l.verify

	return &decoder{
		from:         l.p.index,
		cluster:      t.o.Config.ClusterID,
		limits:       t.o.Limits,
		verifier:     &verifier,
		pinged:       l.pinged,
		ponged:       l.ponged,
		refuse:       l.p.refuse,
		relaysPaused: &l.p.relaysPaused,
		auth:         t.o.Auth,
		unlinked:     l.unlinked.Store,
		rebuild:      l.rebuild,
		sendWhole:    l.p.sendWhole,
		verified:     t.votes.note,
	}
}

// frame decodes one received frame. If a batch's body makes up at least half of b, it aliases b rather than being
// copied. An error ends the stream, because the messages that follow a malformed frame could be incomplete or out of
// order.
func (d *decoder) frame(b []byte) ([]message.Message, error) {
	d.received = len(b)
	inner, err := outerFrame(b)
	if err != nil {
		return nil, d.broken(err)
	}

	var msgs []message.Message
	epoch := uint64(0)
	sawMessage := false
	f := protobuf.Read(inner)
	for f.Next() {
		switch {
		case f.Key == fieldFrameMessages<<3|protobuf.Bytes:
			sawMessage = true
			if epoch != d.verifier.Epoch {
				return nil, d.refuse(reject(WrongEpoch, "the frame belongs to epoch %d, but this replica is in epoch %d",
					epoch, d.verifier.Epoch))
			}

			m, ban := d.deliverable(f.Data())
			if ban != nil {
				return nil, ban
			}
			if m == nil {
				continue
			}

			if len(msgs) == maxMessages {
				return nil, d.broken(reject(TooLarge, "the frame has more than %d messages", maxMessages))
			}
			msgs = append(msgs, m)

		case f.Key == fieldFrameEpoch<<3|protobuf.Varint && !sawMessage:
			epoch = f.Num

		case f.Key == fieldFrameUnlinked<<3|protobuf.Fixed64:
			d.unlinked(f.Num)

		case f.Key>>3 == fieldFrameEpoch || f.Key>>3 == fieldFrameHello:
			// A late epoch would override the one that was checked, and only a stream's first frame may hold a hello.
			return nil, d.broken(reject(Malformed, "frame: field %d is out of place", f.Key>>3))
		}
	}

	if f.Err != nil {
		return nil, d.broken(f.Err)
	}
	return msgs, nil
}

// deliverable decodes one PeerMessage, and returns what the core should receive, if anything. An invalid message is
// counted against the peer, but causes an error only if that leads to a ban.
func (d *decoder) deliverable(b []byte) (message.Message, error) {
	m, err := d.message(b)
	if err == nil {
		return m, nil
	}
	if ban := d.refuse(err); ban != nil {
		return nil, ban
	}

	// A pre-prepare without a batch tells the core that the proposal was invalid.
	if p, ok := m.(*message.PrePrepare); ok {
		return &message.PrePrepare{View: p.View}, nil
	}
	return nil, nil
}

// broken counts a malformed frame against the peer, and returns the error that ends the stream.
func (d *decoder) broken(err error) error {
	if ban := d.refuse(err); ban != nil {
		return ban
	}
	return status.Errorf(codes.InvalidArgument, "%v", err)
}

// outerFrame extracts the frame from a message of the stream. It rejects a message with several frames, which protobuf
// would merge and which a correct peer never sends.
func outerFrame(b []byte) (frame []byte, err error) {
	found := 0
	f := protobuf.Read(b)
	for f.Next() {
		if f.Key == fieldOuterFrame<<3|protobuf.Bytes {
			frame = f.Data()
			found++
		}
	}
	if f.Err != nil {
		return nil, f.Err
	}

	if found != 1 {
		return nil, reject(Malformed, "one gRPC message holds %d frames", found)
	}
	return frame, nil
}

// message decodes one PeerMessage. It returns nil for those that the transport handles itself, and for relays while
// the peer's relays are paused.
func (d *decoder) message(b []byte) (message.Message, error) {
	kind, v, err := kindOf(b)
	if err != nil {
		return nil, err
	}
	if limit := maxSize(kind, d.limits); len(v) > limit {
		return nil, reject(TooLarge, "a message of kind %d has %d bytes, which exceeds the limit of %d", kind, len(v), limit)
	}

	switch kind {
	case kindPrePrepare:
		view, batch, err := d.batch(v, prePrepareFields)
		return &message.PrePrepare{View: view, Batch: batch}, err
	case kindBody:
		_, batch, err := d.batch(v, bodyFields)
		return &message.Body{Batch: batch}, err
	case kindPrepare:
		m := takeFromSlab(&d.prepares)
		return m, decodeVote(v, &m.View, &m.N, &m.Digest)
	case kindCommit:
		m := takeFromSlab(&d.commits)
		return m, decodeVote(v, &m.View, &m.N, &m.Digest)
	case kindVoucher: // A voucher retains no reference to v, so v need not be cloned.
		m := new(message.Voucher)
		return m, protobuf.Decode(v, m, voucher)
	case kindPing, kindPong, kindFetchWhole:
		return nil, d.handleNonce(kind, v)
	case kindRelay:
		if time.Now().UnixNano() < d.relaysPaused.Load() {
			return nil, nil
		}
	}
	return d.described(kind, v)
}

// takeFromSlab returns the next unused element of a slab, and allocates a new slab if none is left.
func takeFromSlab[T any](slab *[]T) *T {
	if len(*slab) == 0 {
		*slab = make([]T, slabSize)
	}

	next := &(*slab)[0]
	*slab = (*slab)[1:]
	return next
}

// described decodes and checks a message that has no hand-written codec.
func (d *decoder) described(kind int, v []byte) (message.Message, error) {
	if !isKnownKind(kind) {
		return nil, reject(NotSupported, "this release does not support messages of kind %d", kind)
	}

	// The decoded message aliases its input. Without the copy, it would keep the whole frame in memory.
	m := kinds[kind].blank()
	if err := protobuf.Decode(bytes.Clone(v), m, kinds[kind].describe); err != nil {
		return nil, err
	}

	if a, ok := m.(*abridged); ok {
		m = d.rebuild(a)
	}
	return m, d.check(m)
}

// kindOf returns the number and the contents of the field that is set in a PeerMessage's oneof. It rejects a message
// with more than one such field, where protobuf would keep the last. Unknown fields next to a known one are ignored, so
// that later versions can add some. If there are only unknown fields, kindOf returns one of them, and the caller
// refuses the message as unsupported.
func kindOf(b []byte) (kind int, v []byte, err error) {
	f := protobuf.Read(b)
	for f.Next() {
		num := f.Key >> 3
		if f.Key != num<<3|protobuf.Bytes {
			continue
		}

		if isKnownKind(kind) && isKnownKind(num) {
			return 0, nil, reject(Malformed, "a message has both kind %d and kind %d", kind, num)
		}
		if kind == 0 || isKnownKind(num) {
			kind = num
			v = f.Data()
		}
	}

	if f.Err != nil {
		return 0, nil, f.Err
	}

	if kind == 0 {
		return 0, nil, reject(Malformed, "a message has no kind")
	}
	return kind, v, nil
}

func isKnownKind(num int) bool { return num > 0 && num <= kindLast }

// handleNonce acts on a Ping, a Pong or a FetchWholeViewChange, none of which reaches the core.
func (d *decoder) handleNonce(kind int, b []byte) error {
	var nonce uint64
	describe := func(c *protobuf.Coder, n *uint64) { protobuf.Int(c, fieldNonce, n) }
	if err := protobuf.Decode(b, &nonce, describe); err != nil {
		return err
	}

	switch kind {
	case kindPing:
		d.pinged(nonce)
	case kindPong:
		d.ponged(nonce)
	case kindFetchWhole:
		d.sendWhole(nonce)
	}
	return nil
}

// decodeVote decodes a Prepare or a Commit, which have the same fields.
func decodeVote(b []byte, view, n *uint64, digest *crypto.Digest) error {
	var v []byte
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case fieldVoteView<<3 | protobuf.Varint:
			*view = f.Num
		case fieldVoteN<<3 | protobuf.Varint:
			*n = f.Num
		case fieldVoteDigest<<3 | protobuf.Bytes:
			v = f.Data()
		}
	}
	if f.Err != nil {
		return f.Err
	}

	if len(v) != len(digest) {
		return reject(Malformed, "a vote has a digest of %d bytes instead of %d", len(v), len(digest))
	}
	copy(digest[:], v)
	return nil
}

// batch decodes a PrePrepare or a Body, and checks that header and body agree and that
// every group is valid.
func (d *decoder) batch(b []byte, num batchFields) (view uint64, _ *message.Batch, err error) {
	var h message.Header
	var headerErr error
	var body []byte
	headers := 0
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case num.view<<3 | protobuf.Varint:
			view = f.Num
		case num.header<<3 | protobuf.Bytes:
			c := protobuf.Decoder(f.Data())
			header(&c, &h)
			headerErr = c.Err()
			headers++
		case num.body<<3 | protobuf.Bytes:
			body = f.Data()
		}
	}

	switch {
	case f.Err != nil:
		return view, nil, f.Err
	case headers != 1:
		return view, nil, reject(Malformed, "a batch has %d headers instead of one", headers)
	case headerErr != nil:
		return view, nil, headerErr
	}

	if 2*len(body) < d.received {
		// Bodies are retained for a long time, so a small one must not keep a large frame in memory.
		body = bytes.Clone(body)
	}

	past := num == bodyFields && h.Epoch < d.verifier.Epoch
	batch, err := d.checkBatch(h, body, past)
	if err != nil {
		return view, nil, reject(BadBatch, "%w", err)
	}
	return view, batch, nil
}

// checkBatch parses a body, and verifies its clients' signatures. past is set for a body from an earlier epoch.
func (d *decoder) checkBatch(h message.Header, body []byte, past bool) (*message.Batch, error) {
	// Such a body has already been executed, possibly under different limits. Its digest is enough to authenticate it.
	limits := d.limits
	if past {
		limits.Past = true
		limits.Signed = false
		limits.MaxBatch = math.MaxInt
	}

	batch, err := message.ParseBatch(d.cluster, limits, h, body)
	if err != nil {
		return nil, err
	}
	if limits.Past {
		return batch, nil
	}
	return batch, d.auth.Verify(batch.Groups)
}

// check verifies the signatures in a message, and performs the other checks that depend on this replica or on the
// sender.
func (d *decoder) check(m message.Message) error {
	var err error
	switch m := m.(type) {
	case *message.Checkpoint:
		err = d.verifier.Checkpoint(m)
	case *message.StableCertificate:
		err = d.verifier.Certificate(&m.Certificate)
	case *message.ViewChange:
		err = d.verifier.ViewChange(m)
	case *message.NewView:
		err = d.verifier.NewView(m)
	case *message.Relay:
		return d.relay(m)
	case *message.Reply:
		if m.Replica != d.from { // Replies are not signed, so only the link authenticates them.
			return reject(WrongSender, "a reply in the name of replica %d came from replica %d", m.Replica, d.from)
		}
	}
	if err != nil {
		return reject(BadSignature, "%w", err)
	}

	d.verified(m)
	return nil
}

// relay parses and checks a group that another replica has forwarded.
func (d *decoder) relay(m *message.Relay) error {
	g, err := request.ParseGroup(m.Group.Raw)
	if err != nil {
		return reject(BadGroup, "relay: %w", err)
	}
	if err := d.limits.CheckGroup(&g); err != nil {
		return reject(BadGroup, "relay: %w", err)
	}

	// A request to rejoin is authorised by the replica's own key, not by a client's rights.
	if r, ok := g.Rejoin(); ok {
		members := d.verifier.Members
		if r.Replica >= len(members) || !g.SignedBy(d.cluster, members[r.Replica].Key) {
			return reject(BadGroup, "relay: replica %d did not sign its request to rejoin", r.Replica)
		}
		m.Group = g
		m.Known = math.MaxUint64
		return nil
	}

	// The rights come first, because they are cheaper to check than the signature. Their absence does not make the peer
	// faulty, since it may have executed more or fewer batches than this replica.
	known, denied := d.auth.Admits(&g)
	if denied != nil {
		return reject(NotAllowed, "relay: client %q lacks the right to submit this request, "+
			"as of the last batch that this replica executed", g.Client)
	}
	if err := d.auth.Verify([]request.GroupView{g}); err != nil {
		return reject(BadGroup, "relay: %w", err)
	}

	m.Group = g
	m.Known = known
	return nil
}
