package transport

import (
	"bytes"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire/protobuf"
)

// slabSize is the number of votes that are allocated together. Retaining one vote keeps its whole slab in memory.
const slabSize = 32

// decoder decodes the frames of one stream and performs every check that does not depend on the state of the consensus
// core. It is not safe for concurrent use.
type decoder struct {
	from     message.ReplicaID
	cluster  crypto.ClusterID
	limits   message.Limits
	verifier *message.Verifier
	pinged   func(nonce uint64)
	ponged   func(nonce uint64)
	rebuild  func(*abridged) message.Message
	asked    func(view uint64) // called when the peer asks for a whole view change
	verified func(message.Message)
	relays   *atomic.Int64 // points to peer.relaysPaused
	auth     *auth.Auth
	// refuse is called for each message that fails a check. If it returns an error, the
	// stream ends.
	refuse func(error) error

	received int               // size of the current frame, in bytes
	prepares []message.Prepare // unused remainder of the current slab
	commits  []message.Commit
}

func newDecoder(l *link) *decoder {
	t := l.p.t
	verifier := *l.epoch.verifier
	verifier.Check = l.verify
	return &decoder{
		from: l.p.index, cluster: t.o.Config.ClusterID, limits: t.o.Limits, verifier: &verifier,
		pinged: l.pinged, ponged: l.ponged, refuse: l.p.refuse, relays: &l.p.relaysPaused, auth: t.o.Auth,
		rebuild: l.rebuild, asked: l.p.sendWhole, verified: t.votes.note,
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
	begun := false
	f := protobuf.Read(inner)
	for f.Next() {
		switch {
		case f.Key == fieldFrameMessages<<3|protobuf.Bytes:
			begun = true
			if epoch != d.verifier.Epoch {
				return nil, d.refuse(reject(WrongEpoch, "the frame belongs to epoch %d, but this replica is in epoch %d",
					epoch, d.verifier.Epoch))
			}
			m, err := d.message(f.Data())
			if err != nil {
				if ban := d.refuse(err); ban != nil {
					return nil, ban
				}
				m = invalidProposal(m)
			}
			if m == nil {
				continue
			}
			if len(msgs) == maxMessages {
				return nil, d.broken(reject(TooLarge, "the frame has more than %d messages", maxMessages))
			}
			msgs = append(msgs, m)
		case f.Key == fieldFrameEpoch<<3|protobuf.Varint && !begun:
			epoch = f.Num
		case f.Key>>3 == fieldFrameEpoch || f.Key>>3 == fieldFrameHello:
			return nil, d.broken(reject(Malformed, "frame: field %d is out of place", f.Key>>3))
		}
	}
	if f.Err != nil {
		return nil, d.broken(f.Err)
	}
	return msgs, nil
}

// invalidProposal returns what the core receives in place of a refused message. For a pre-prepare, that is a
// pre-prepare without a batch, from which the core learns that the proposal was invalid. For any other message it is
// nil.
func invalidProposal(m message.Message) message.Message {
	if p, ok := m.(*message.PrePrepare); ok {
		return &message.PrePrepare{View: p.View}
	}
	return nil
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
	if f.Err == nil && found != 1 {
		return nil, reject(Malformed, "one gRPC message holds %d frames", found)
	}
	return frame, f.Err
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
		if len(d.prepares) == 0 {
			d.prepares = make([]message.Prepare, slabSize)
		}
		m := &d.prepares[0]
		d.prepares = d.prepares[1:]
		return m, vote(v, &m.View, &m.N, &m.Digest)
	case kindCommit:
		if len(d.commits) == 0 {
			d.commits = make([]message.Commit, slabSize)
		}
		m := &d.commits[0]
		d.commits = d.commits[1:]
		return m, vote(v, &m.View, &m.N, &m.Digest)
	case kindVoucher: // A voucher retains no reference to v, so v need not be cloned.
		m := new(message.Voucher)
		return m, protobuf.Decode(v, m, voucher)
	case kindPing, kindPong, kindFetchWhole:
		return nil, d.nonce(kind, v)
	case kindRelay:
		if time.Now().UnixNano() < d.relays.Load() {
			return nil, nil
		}
	}
	if kind >= len(kinds) {
		return nil, reject(NotSupported, "this release does not support messages of kind %d", kind)
	}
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
		switch num := f.Key >> 3; {
		case f.Key&7 != protobuf.Bytes || (num > kindLast && kind != 0):
		case kind == 0 || kind > kindLast:
			kind = num
			v = f.Data()
		default:
			return 0, nil, reject(Malformed, "a message has both kind %d and kind %d", kind, num)
		}
	}

	if f.Err == nil && kind == 0 {
		return 0, nil, reject(Malformed, "a message has no kind")
	}
	return kind, v, f.Err
}

func (d *decoder) nonce(kind int, b []byte) error {
	var nonce uint64
	err := protobuf.Decode(b, &nonce, func(c *protobuf.Coder, n *uint64) { protobuf.Int(c, 1, n) })
	switch {
	case err != nil:
		return err
	case kind == kindPing:
		d.pinged(nonce)
	case kind == kindFetchWhole:
		d.asked(nonce)
	default:
		d.ponged(nonce)
	}
	return nil
}

// vote decodes a Prepare or a Commit, which have the same fields.
func vote(b []byte, view, n *uint64, digest *crypto.Digest) error {
	var v []byte
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			*view = f.Num
		case 2<<3 | protobuf.Varint:
			*n = f.Num
		case 3<<3 | protobuf.Bytes:
			v = f.Data()
		}
	}
	if f.Err == nil && len(v) != len(digest) {
		return reject(Malformed, "a vote has a digest of %d bytes instead of %d", len(v), len(digest))
	}
	copy(digest[:], v)
	return f.Err
}

// batch decodes a PrePrepare or a Body, and checks that header and body agree and that
// every group is valid.
func (d *decoder) batch(b []byte, num batchFields) (view uint64, _ *message.Batch, err error) {
	var h message.Header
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
			err = c.Err()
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
	case err != nil:
		return view, nil, err
	}
	if 2*len(body) < d.received {
		// Bodies are retained for a long time, so a small one must not keep a large frame in memory.
		body = bytes.Clone(body)
	}
	limits := d.limits
	// A body from an earlier epoch has already been executed, possibly under different limits. Its digest is enough to
	// authenticate it.
	if num == bodyFields && h.Epoch < d.verifier.Epoch {
		limits.Past = true
		limits.Signed = false
		limits.MaxBatch = math.MaxInt
	}
	batch, err := message.ParseBatch(d.cluster, limits, h, body)
	if err == nil && !limits.Past {
		err = d.auth.Verify(batch.Groups)
	}
	if err != nil {
		return view, nil, reject(BadBatch, "%w", err)
	}
	return view, batch, nil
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

// relay parses and checks a group that another replica has forwarded. It checks the client's rights first, because that
// is cheaper than verifying the signature. A peer that relays a group without the necessary rights is not considered
// faulty, since it may have executed more or fewer batches than this replica.
func (d *decoder) relay(m *message.Relay) error {
	g, err := request.ParseGroup(m.Group.Raw)
	if err == nil {
		err = d.limits.CheckGroup(&g)
	}
	// A request to rejoin is authorised by the replica's own key, not by a client's rights.
	if r, ok := g.Rejoin(); ok && err == nil {
		if r.Replica >= len(d.verifier.Members) || !g.SignedBy(d.cluster, d.verifier.Members[r.Replica].Key) {
			return reject(BadGroup, "relay: replica %d did not sign its request to rejoin", r.Replica)
		}
		m.Group = g
		m.Known = math.MaxUint64
		return nil
	}
	if err == nil {
		known, may := d.auth.Admits(&g)
		if may != nil {
			return reject(NotAllowed, "relay: client %q lacks the right to submit this request, as of the last batch that "+
				"this replica executed",
				g.Client)
		}
		m.Group = g
		m.Known = known
		err = d.auth.Verify([]request.GroupView{g})
	}
	if err != nil {
		return reject(BadGroup, "relay: %w", err)
	}
	return nil
}
