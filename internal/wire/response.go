package wire

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// maxIndex is the largest replica index, and the largest number of replicas, that the signed encoding can hold.
const maxIndex = math.MaxUint16

// blocksOfResults describes the blocks of a SessionResponse.
var blocksOfResults = nesting{
	listField:    fieldBlocks,
	listName:     "blocks",
	elementField: fieldBlockResults,
	elementName:  "results",
	maxElements:  math.MaxInt, // A block may answer many groups, so only MaxRequests limits it.
}

// responseInfo describes the field of a SessionResponse that precedes the blocks, and responseRest describes those
// between the blocks and the reads. The blocks themselves have a hand-written codec, as the groups of a request do.

func responseInfo(c *protobuf.Coder, m *SessionResponse) {
	if c.Decoding() && c.Present(fieldInfo) {
		m.Info = new(ServerInfo)
	}
	if m.Info != nil {
		protobuf.Message(c, fieldInfo, "info", m.Info, infoFields)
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
	c.Bool(17, &s.RollCalls)
	if protobuf.Has(c, 18, &s.VotersDigest) {
		c.Array(18, "voters_digest", s.VotersDigest[:])
	}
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
	protobuf.Int(c, fieldResultN, &r.N)
	protobuf.Int(c, fieldResultNumber, &r.Number)
	protobuf.Range(c, fieldResultStatus, "status", &r.Status, request.StatusOK, request.StatusNotExecuted)
	protobuf.OneOf(c, fieldResultValue, &r.Value, fieldResultTombstone, "tombstone", r, &r.Tombstone, TombstoneFields)
}

func refusalFields(c *protobuf.Coder, r *Refusal) {
	protobuf.Int(c, 1, &r.Handle)
	protobuf.Int(c, 2, &r.First)
	protobuf.Int(c, 3, &r.Last)
	protobuf.Int32(c, 4, &r.Reason)
	c.String(5, "message", &r.Message)

	// Round up, because 0 means that the client should not retry.
	roundedUp := max(r.RetryAfter, 0) + time.Millisecond - 1
	retryMS := uint32(min(roundedUp.Milliseconds(), math.MaxUint32))
	protobuf.Int(c, 6, &retryMS)
	if c.Decoding() {
		r.RetryAfter = time.Duration(retryMS) * time.Millisecond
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
		rest := &SessionResponse{Singles: slices.Clone(m.Singles), Refusals: slices.Clone(m.Refusals)}
		b = protobuf.Append(b, rest, responseRest)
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
	b, start := protobuf.Begin(b, fieldBlocks)
	b = protobuf.AppendVarint(b, fieldBlockHandle, uint64(k.Handle))
	b = protobuf.AppendVarint(b, fieldBlockN, k.N)
	b = protobuf.AppendVarint(b, fieldBlockView, k.View)
	if !k.Digest.IsZero() {
		b = protobuf.AppendBytes(b, fieldBlockDigest, k.Digest[:])
	}
	for i := range k.Results {
		b = appendResult(b, &k.Results[i])
	}
	return protobuf.End(b, start, 0)
}

func appendResult(b []byte, r *request.Result) []byte {
	b, start := protobuf.Begin(b, fieldBlockResults)
	if r.Tombstone {
		b = protobuf.Append(b, r, resultFields)
		return protobuf.End(b, start, 0)
	}

	b = protobuf.AppendVarint(b, fieldResultN, r.N)
	b = protobuf.AppendVarint(b, fieldResultNumber, r.Number)
	b = protobuf.AppendVarint(b, fieldResultStatus, uint64(r.Status))

	// The value belongs to a oneof, so it is written even if it is empty.
	b = protobuf.AppendLength(b, fieldResultValue, len(r.Value))
	b = append(b, r.Value...)
	return protobuf.End(b, start, 0)
}

// Reset empties m. It keeps the memory that Parse may reuse, but no references to the previous message.
func (m *SessionResponse) Reset() {
	*m = SessionResponse{Reads: reusable(m.Reads), Vouchers: reusable(m.Vouchers)}
}

// Parse decodes a pbft.v1.SessionResponse into m, whose byte slices then alias b. It may reuse the memory of m.Reads
// and m.Vouchers.
func (m *SessionResponse) Parse(b []byte) error {
	m.Reset()
	if err := m.parse(b); err != nil {
		return fmt.Errorf("session response: %w", err)
	}
	return nil
}

func (m *SessionResponse) parse(b []byte) error {
	n, err := countFields(b, &blocksOfResults)
	if err != nil {
		return err
	}

	if n.others > 0 {
		if err := m.parseRareFields(b); err != nil {
			return err
		}
	}

	m.Reads, err = parseItems(m.Reads, b, fieldReads, "reads", n.reads, (*ReadAnswer).parse)
	if err != nil {
		return err
	}

	m.Vouchers, err = parseItems(m.Vouchers, b, fieldVouchers, "vouchers", n.vouchers, (*Voucher).parse)
	if err != nil {
		return err
	}

	m.Blocks, err = parseNested(b, &blocksOfResults, n, (*Block).parse)
	return err
}

// parseRareFields decodes the fields that have no hand-written codec.
func (m *SessionResponse) parseRareFields(b []byte) error {
	rare := new(SessionResponse) // Decoding into m would make it escape to the heap.
	if err := protobuf.Decode(b, rare, responseInfo); err != nil {
		return err
	}
	if err := protobuf.Decode(b, rare, responseRest); err != nil {
		return err
	}

	m.Info = rare.Info
	m.Singles = rare.Singles
	m.Refusals = rare.Refusals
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
		case fieldBlockHandle<<3 | protobuf.Varint:
			k.Handle = uint32(f.Num)
		case fieldBlockN<<3 | protobuf.Varint:
			k.N = f.Num
		case fieldBlockView<<3 | protobuf.Varint:
			k.View = f.Num
		case fieldBlockDigest<<3 | protobuf.Bytes:
			digest = f.Data()
		case fieldBlockResults<<3 | protobuf.Bytes:
			i := len(slab)
			slab = slab[:i+1]
			if err := parseResult(&slab[i], f.Data()); err != nil {
				return slab, atIndex("results", i-start, err)
			}
		}
	}

	if len(digest) != 0 && len(digest) != len(k.Digest) {
		f.Fail("digest has %d bytes, but must have 0 or %d", len(digest), len(k.Digest))
	}
	copy(k.Digest[:], digest)

	// Without clipping, an append to these results would overwrite those of the next block.
	if len(slab) > start {
		k.Results = slices.Clip(slab[start:])
	}
	return slab, f.Err
}

func parseResult(r *request.Result, b []byte) error {
	status := int32(0)
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case fieldResultN<<3 | protobuf.Varint:
			r.N = f.Num
		case fieldResultNumber<<3 | protobuf.Varint:
			r.Number = f.Num
		case fieldResultStatus<<3 | protobuf.Varint:
			status = int32(f.Num)
		case fieldResultValue<<3 | protobuf.Bytes:
			r.Value = f.Data()
		case fieldResultTombstone<<3 | protobuf.Bytes: // Tombstones are rare, so they take the slower, general path.
			*r = request.Result{}
			return protobuf.Decode(b, r, resultFields)
		}
	}

	if status < int32(request.StatusOK) || status > int32(request.StatusNotExecuted) {
		f.Fail("status must be between %d and %d, got %d", request.StatusOK, request.StatusNotExecuted, status)
	}
	r.Status = request.Status(status)
	return f.Err
}
