package transport

import (
	"encoding/binary"
	"reflect"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// Field numbers of proto/pbft/v1/peer.proto.
const (
	fieldOuterFrame = 1 // the frame in ConnectRequest, ConnectResponse, BulkRequest and BulkResponse

	fieldFrameEpoch    = 1
	fieldFrameHello    = 2
	fieldFrameMessages = 3
	fieldFrameUnlinked = 4

	// A Prepare and a Commit have the same fields.
	fieldVoteView   = 1
	fieldVoteN      = 2
	fieldVoteDigest = 3

	fieldNonce = 1 // the only field of Ping, Pong and FetchWholeViewChange
)

const (
	// frameRoom is the number of bytes reserved in front of the messages for the frame's own fields: two tags, two lengths
	// and the epoch.
	frameRoom = 2 + 2*binary.MaxVarintLen32 + binary.MaxVarintLen64
	// shareFrom is the size, in bytes, of the smallest body that is sent as a separate segment. Smaller bodies are cheaper
	// to copy.
	shareFrom = 1024
)

// encode prepares a message for queuing, and returns an upper bound on its encoded size in bytes. Votes, reads,
// vouchers and batches are returned unchanged, because they can be encoded straight into the frame without an
// allocation of their own. Any other message is encoded now.
func encode(m message.Message) (_ message.Message, size int) {
	switch m := m.(type) {
	case *message.Prepare, *message.Commit, *message.Voucher:
		return m, sizeFew
	case *message.Read:
		return m, sizeFew + len(m.Op)
	case *message.PrePrepare:
		return m, sizeFew + len(m.Batch.Body)
	case *message.Body:
		return m, sizeFew + len(m.Batch.Body)
	}

	num := kindOfType[reflect.TypeOf(m)]
	b := appendDescribed(make([]byte, 0, sizeFew), num, m, kinds[num].describe)
	return &encoded{Message: m, field: b}, max(sizeFew, len(b))
}

// encoded is a message together with its encoding as a field of a frame.
type encoded struct {
	message.Message
	field []byte
}

// original returns the message that encode was given.
func original(m message.Message) message.Message {
	if e, ok := m.(*encoded); ok {
		return e.Message
	}
	return m
}

// encoder builds one frame. It copies small messages into a single buffer, and records where large bodies belong
// instead of copying them.
type encoder struct {
	buf  []byte
	cuts []cut
	size int // total size of the messages in bytes, including the bodies in cuts
}

// cut is a body that is inserted before buf[at].
type cut struct {
	at   int
	body []byte
}

// encodeFrame encodes messages as one frame, after the fields in urgent. The parts,
// concatenated, are a valid ConnectRequest, ConnectResponse, BulkRequest or
// BulkResponse.
func encodeFrame(epoch uint64, urgent []byte, entries []entry) [][]byte {
	room := frameRoom + len(urgent)
	for i := range entries {
		room += entries[i].size - len(sharedBody(entries[i].msg))
	}

	e := &encoder{buf: make([]byte, frameRoom, room)}
	e.buf = append(e.buf, urgent...)
	e.size = len(urgent)
	for i := range entries {
		e.add(entries[i].msg)
	}
	return e.parts(epoch)
}

// sharedBody returns the body of m if it is sent as a separate segment, and nil otherwise.
func sharedBody(m message.Message) []byte {
	var body []byte
	switch m := m.(type) {
	case *message.PrePrepare:
		body = m.Batch.Body
	case *message.Body:
		body = m.Batch.Body
	}

	if len(body) < shareFrom {
		return nil
	}
	return body
}

// add appends one message.
func (e *encoder) add(m message.Message) {
	at := len(e.buf)
	switch m := m.(type) {
	case *message.Prepare:
		e.buf = appendVote(e.buf, kindPrepare, m.View, m.N, &m.Digest)
	case *message.Commit:
		e.buf = appendVote(e.buf, kindCommit, m.View, m.N, &m.Digest)
	case *message.PrePrepare:
		e.buf = appendBatch(e.buf, kindPrePrepare, prePrepareFields, m.View, m.Batch)
	case *message.Body:
		e.buf = appendBatch(e.buf, kindBody, bodyFields, 0, m.Batch)
	case *message.Read:
		e.buf = appendDescribed(e.buf, kindRead, m, read)
	case *message.Voucher:
		e.buf = appendDescribed(e.buf, kindVoucher, m, voucher)
	case *encoded:
		e.buf = append(e.buf, m.field...)
	}
	e.size += len(e.buf) - at

	if body := sharedBody(m); body != nil {
		e.cuts = append(e.cuts, cut{at: len(e.buf), body: body})
		e.size += len(body)
	}
}

// parts writes the frame's own fields into the reserved room, and returns the segments of the frame.
func (e *encoder) parts(epoch uint64) [][]byte {
	var scratch [frameRoom]byte
	fields := protobuf.AppendVarint(scratch[:0], fieldFrameEpoch, epoch)
	head := protobuf.AppendLength(make([]byte, 0, frameRoom), fieldOuterFrame, len(fields)+e.size)
	head = append(head, fields...)

	// The head must adjoin the messages, so any room that it does not need stays unused in front of it.
	from := frameRoom - len(head)
	copy(e.buf[from:], head)

	parts := make([][]byte, 0, 2*len(e.cuts)+1)
	for _, c := range e.cuts {
		parts = append(parts, e.buf[from:c.at], c.body)
		from = c.at
	}
	if from < len(e.buf) {
		parts = append(parts, e.buf[from:])
	}
	return parts
}

// beginMessage opens the two fields that enclose a message: the entry in the frame's list, and the field of
// PeerMessage.
func beginMessage(b []byte, kind int) (_ []byte, outer, inner int) {
	b, outer = protobuf.Begin(b, fieldFrameMessages)
	b, inner = protobuf.Begin(b, kind)
	return b, outer, inner
}

// endMessage closes the fields that beginMessage opened. absent is the number of bytes at the end of the message that
// are not in b, because they follow as a separate segment.
func endMessage(b []byte, outer, inner, absent int) []byte {
	b = protobuf.End(b, inner, absent)
	return protobuf.End(b, outer, absent)
}

// appendDescribed appends a message that has no hand-written codec.
func appendDescribed[M any](b []byte, kind int, m M, describe func(*protobuf.Coder, M)) []byte {
	b, outer, inner := beginMessage(b, kind)
	b = protobuf.Append(b, m, describe)
	return endMessage(b, outer, inner, 0)
}

// appendVote appends a Prepare or a Commit, which have the same fields.
func appendVote(b []byte, kind int, view, n uint64, d *crypto.Digest) []byte {
	// This is a shortcut for beginMessage and endMessage. A vote is short, so each key and each length is one byte.
	b = append(b, fieldFrameMessages<<3|protobuf.Bytes, 0)
	outer := len(b)
	b = append(b, byte(kind<<3|protobuf.Bytes), 0)
	inner := len(b)

	b = protobuf.AppendVarint(b, fieldVoteView, view)
	b = protobuf.AppendVarint(b, fieldVoteN, n)
	b = protobuf.AppendBytes(b, fieldVoteDigest, d[:])

	b[outer-1] = byte(len(b) - outer)
	b[inner-1] = byte(len(b) - inner)
	return b
}

// batchFields holds the field numbers of a PrePrepare or a Body.
type batchFields struct{ view, header, body int }

var (
	prePrepareFields = batchFields{view: 1, header: 2, body: 3}
	bodyFields       = batchFields{view: 0, header: 1, body: 2} // A Body has no view.
)

// appendBatch appends a PrePrepare or a Body, whose last field is the body. A large
// body is left out, because it follows as a segment of its own.
func appendBatch(b []byte, kind int, f batchFields, view uint64, batch *message.Batch) []byte {
	b, outer, inner := beginMessage(b, kind)
	b = protobuf.AppendVarint(b, f.view, view)

	b, start := protobuf.Begin(b, f.header)
	b = protobuf.Append(b, &batch.Header, header)
	b = protobuf.End(b, start, 0)

	b = protobuf.AppendLength(b, f.body, len(batch.Body))
	if len(batch.Body) >= shareFrom {
		return endMessage(b, outer, inner, len(batch.Body))
	}
	b = append(b, batch.Body...)
	return endMessage(b, outer, inner, 0)
}

// appendNonce appends a Ping, a Pong or a FetchWholeViewChange, each of which holds one number.
func appendNonce(b []byte, kind int, nonce uint64) []byte {
	b, outer, inner := beginMessage(b, kind)
	b = protobuf.AppendVarint(b, fieldNonce, nonce)
	return endMessage(b, outer, inner, 0)
}
