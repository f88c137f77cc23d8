package wire

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/wire/protobuf"
)

// maxIndex is the largest replica index, and the largest number of replicas, that the signed encoding can hold.
const maxIndex = math.MaxUint16

// responseInfo describes the field of a SessionResponse that precedes the blocks, and responseRest describes those
// between the blocks and the reads. The blocks themselves have a hand-written codec, because they must be fast.

func responseInfo(c *protobuf.Coder, m *SessionResponse) {
	if c.Decoding() && c.Present(1) {
		m.Info = new(ServerInfo)
	}
	if m.Info != nil {
		protobuf.Message(c, 1, "info", m.Info, infoFields)
	}
}

func responseRest(c *protobuf.Coder, m *SessionResponse) {
	protobuf.Messages(c, 3, "singles", &m.Singles, MaxItems, singleFields)
	protobuf.Messages(c, 4, "refusals", &m.Refusals, MaxItems, refusalFields)
}

func infoFields(c *protobuf.Coder, s *ServerInfo) {
	protobuf.Range(c, 1, "index", &s.Index, 0, maxIndex)
	protobuf.Range(c, 2, "replicas", &s.Replicas, 0, maxIndex)
	protobuf.Int(c, 3, &s.View)
	protobuf.Int(c, 4, &s.Epoch)
	if c.Found(5) {
		c.Array(5, "cluster_id", s.Cluster[:])
	}
	protobuf.Int(c, 6, &s.ClientWindow)
	protobuf.Int32(c, 7, &s.MaxGroup)
	protobuf.Int32(c, 8, &s.MaxGroupBytes)
	protobuf.Int32(c, 9, &s.MaxOperationBytes)
	c.Bool(10, &s.Normal)
	c.Bool(11, &s.Reads)
	if protobuf.Has(c, 12, &s.Ticket) {
		c.Array(12, "ticket", s.Ticket[:])
	}
	if protobuf.Has(c, 13, &s.VoucherKey) {
		c.Array(13, "voucher_key", s.VoucherKey[:])
	}
	c.Bool(14, &s.ManyClients)
	c.Bool(15, &s.ReadsAt)
	c.Bool(16, &s.PastReads)
}

func singleFields(c *protobuf.Coder, s *Single) {
	protobuf.Int(c, 1, &s.Handle)
	c.Check(!c.Decoding() || c.Present(2), "reply is missing")
	protobuf.Message(c, 2, "reply", s, replyFields)
}

func replyFields(c *protobuf.Coder, s *Single) {
	r := &s.Result
	protobuf.Int(c, 1, &s.View)
	protobuf.Int(c, 2, &r.N)
	c.String(3, "client", &s.Client)
	c.Fixed64(4, &s.Session)
	protobuf.Int(c, 5, &r.Number)
	protobuf.Range(c, 6, "status", &r.Status, request.StatusOK, request.StatusNotExecuted)
	protobuf.Range(c, 7, "replica", &s.Replica, 0, maxIndex)
	protobuf.OneOf(c, 8, &r.Value, 9, "tombstone", r, &r.Tombstone, TombstoneFields)
}

// TombstoneFields describes the tombstone of a result.
func TombstoneFields(c *protobuf.Coder, r *request.Result) {
	c.Array(1, "digest", r.Digest[:])
	protobuf.Int(c, 2, &r.Size)
}

func resultFields(c *protobuf.Coder, r *request.Result) {
	protobuf.Int(c, 1, &r.N)
	protobuf.Int(c, 2, &r.Number)
	protobuf.Range(c, 3, "status", &r.Status, request.StatusOK, request.StatusNotExecuted)
	protobuf.OneOf(c, 4, &r.Value, 5, "tombstone", r, &r.Tombstone, TombstoneFields)
}

func refusalFields(c *protobuf.Coder, r *Refusal) {
	protobuf.Int(c, 1, &r.Handle)
	protobuf.Int(c, 2, &r.First)
	protobuf.Int(c, 3, &r.Last)
	protobuf.Int32(c, 4, &r.Reason)
	c.String(5, "message", &r.Message)
	// Round up, because 0 means that the client should not retry.
	retry := uint32(min((max(r.RetryAfter, 0)+time.Millisecond-1)/time.Millisecond, math.MaxUint32))
	protobuf.Int(c, 6, &retry)
	if c.Decoding() {
		r.RetryAfter = time.Duration(retry) * time.Millisecond
	}
}

// Append appends m to b, encoded as a pbft.v1.SessionResponse.
func (m *SessionResponse) Append(b []byte) []byte {
	// The Coder is given copies, so that m and its lists do not escape to the heap.
	if m.Info != nil {
		b = protobuf.Append(b, &SessionResponse{Info: new(*m.Info)}, responseInfo)
	}
	for i := range m.Blocks {
		b = m.Blocks[i].append(b)
	}
	if len(m.Singles)+len(m.Refusals) > 0 {
		b = protobuf.Append(b, &SessionResponse{Singles: slices.Clone(m.Singles),
			Refusals: slices.Clone(m.Refusals)}, responseRest)
	}
	for i := range m.Reads {
		b = m.Reads[i].append(b)
	}
	for i := range m.Vouchers {
		b = m.Vouchers[i].append(b)
	}
	return b
}

func (k *Block) append(b []byte) []byte {
	b, start := protobuf.Begin(b, 2)
	b = protobuf.AppendVarint(b, 1, uint64(k.Handle))
	b = protobuf.AppendVarint(b, 2, k.N)
	b = protobuf.AppendVarint(b, 3, k.View)
	if !k.Digest.IsZero() {
		b = protobuf.AppendBytes(b, 4, k.Digest[:])
	}
	for i := range k.Results {
		b = appendResult(b, &k.Results[i])
	}
	return protobuf.End(b, start, 0)
}

func appendResult(b []byte, r *request.Result) []byte {
	b, start := protobuf.Begin(b, 5)
	if r.Tombstone {
		return protobuf.End(protobuf.Append(b, r, resultFields), start, 0)
	}
	b = protobuf.AppendVarint(b, 1, r.N)
	b = protobuf.AppendVarint(b, 2, r.Number)
	b = protobuf.AppendVarint(b, 3, uint64(r.Status))
	return protobuf.End(append(protobuf.AppendLength(b, 4, len(r.Value)), r.Value...), start, 0)
}

// Reset empties m. It keeps the memory that Parse may reuse, but no references to the previous message.
func (m *SessionResponse) Reset() {
	*m = SessionResponse{Reads: reusable(m.Reads), Vouchers: reusable(m.Vouchers)}
}

// Parse decodes a pbft.v1.SessionResponse into m, whose byte slices then alias b. It may reuse the memory of m.Reads
// and m.Vouchers.
func (m *SessionResponse) Parse(b []byte) error {
	m.Reset()
	n, err := count(b, "blocks", "results", 5, math.MaxInt)
	if err == nil && n.others > 0 {
		other := new(SessionResponse) // Decoding into m would make it escape to the heap.
		err = protobuf.Decode(b, other, responseInfo)
		if err == nil {
			err = protobuf.Decode(b, other, responseRest)
		}
		m.Info = other.Info
		m.Singles = other.Singles
		m.Refusals = other.Refusals
	}

	if err == nil {
		m.Reads, err = parseItems(m.Reads, b, fieldReads, "reads", n.reads, (*ReadAnswer).parse)
	}
	if err == nil {
		m.Vouchers, err = parseItems(m.Vouchers, b, fieldVouchers, "vouchers", n.vouchers, (*Voucher).parse)
	}
	if err == nil {
		m.Blocks, err = parseList(b, "blocks", n.lists, n.elements, (*Block).parse)
	}
	if err != nil {
		return fmt.Errorf("session response: %w", err)
	}
	return nil
}

// parse decodes a block. It appends the block's results to slab, which must have enough capacity, and returns the
// extended slab.
func (k *Block) parse(b []byte, slab []request.Result) ([]request.Result, error) {
	f := protobuf.Read(b)
	start := len(slab)
	var digest []byte
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			k.Handle = uint32(f.Num)
		case 2<<3 | protobuf.Varint:
			k.N = f.Num
		case 3<<3 | protobuf.Varint:
			k.View = f.Num
		case 4<<3 | protobuf.Bytes:
			digest = f.Data()
		case 5<<3 | protobuf.Bytes:
			slab = slab[:len(slab)+1]
			if err := parseResult(&slab[len(slab)-1], f.Data()); err != nil {
				return slab, at("results", len(slab)-1-start, err)
			}
		}
	}
	if len(digest) != 0 && len(digest) != len(k.Digest) {
		f.Fail("digest has %d bytes, but must have 0 or %d", len(digest), len(k.Digest))
	}
	copy(k.Digest[:], digest)
	if len(slab) > start {
		k.Results = slab[start:len(slab):len(slab)]
	}
	return slab, f.Err
}

func parseResult(r *request.Result, b []byte) error {
	status := int32(0)
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			r.N = f.Num
		case 2<<3 | protobuf.Varint:
			r.Number = f.Num
		case 3<<3 | protobuf.Varint:
			status = int32(f.Num)
		case 4<<3 | protobuf.Bytes:
			r.Value = f.Data()
		case 5<<3 | protobuf.Bytes: // Tombstones are rare, so they take the slower, general path.
			*r = request.Result{}
			return protobuf.Decode(b, r, resultFields)
		}
	}
	if status < int32(request.StatusOK) || status > int32(request.StatusNotExecuted) {
		f.Fail("status must be between 1 and 4, got %d", status)
	}
	r.Status = request.Status(status)
	return f.Err
}
