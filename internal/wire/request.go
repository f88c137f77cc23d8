package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// groupsOfRequests describes the groups of a SessionRequest.
var groupsOfRequests = nesting{
	listField:    fieldGroups,
	listName:     "groups",
	elementField: fieldGroupRequests,
	elementName:  "requests",
	maxElements:  request.MaxGroup,
}

// requestOpens describes the fields of a SessionRequest that precede the groups, and requestRest describes those
// between the groups and the reads. The groups themselves have a hand-written codec, which takes about 150 ns for each
// request of a full group, against 380 ns for generated code. That counts only in bulk, so add no more such codecs.

func requestOpens(c *protobuf.Coder, m *SessionRequest) {
	protobuf.Messages(c, 1, "opens", &m.Opens, MaxItems, openFields)
}

func requestRest(c *protobuf.Coder, m *SessionRequest) {
	protobuf.Messages(c, 3, "outcomes", &m.Outcomes, MaxItems, outcomeQueryFields)
	protobuf.Numbers(c, 4, protobuf.Varint, "closes", &m.Closes, MaxItems)
}

// requestRollCall describes the field that follows the reads.
func requestRollCall(c *protobuf.Coder, m *SessionRequest) {
	if c.Decoding() && c.Present(fieldRollCall) {
		m.RollCall = new(RollCall)
	}
	if m.RollCall != nil {
		protobuf.Message(c, fieldRollCall, "roll_call", m.RollCall, rollCallFields)
	}
}

func rollCallFields(c *protobuf.Coder, r *RollCall) {
	protobuf.Int(c, 1, &r.Nonce)
	protobuf.Messages(c, 2, "tickets", &r.Tickets, protocol.MaxReplicas, ticketFields)
}

func openFields(c *protobuf.Coder, o *Open) {
	protobuf.Int(c, 1, &o.Handle)
	c.String(2, "client", &o.Client)
	c.Fixed64(3, &o.Session)

	form := pbftv1.ReplyForm_REPLY_FORM_RESULTS
	if o.Digests {
		form = pbftv1.ReplyForm_REPLY_FORM_DIGESTS
	}
	protobuf.Range(c, 4, "form", &form, 0, pbftv1.ReplyForm_REPLY_FORM_DIGESTS)
	if c.Decoding() {
		o.Digests = form == pbftv1.ReplyForm_REPLY_FORM_DIGESTS
	}

	c.Bytes(5, &o.Signature)
	protobuf.Messages(c, 6, "tickets", &o.Tickets, protocol.MaxReplicas, ticketFields)
}

func ticketFields(c *protobuf.Coder, t *Ticket) {
	protobuf.Range(c, 1, "replica", &t.Replica, 0, protocol.MaxReplicas-1)
	c.Array(2, "ticket", t.Ticket[:])
}

func outcomeQueryFields(c *protobuf.Coder, q *OutcomeQuery) {
	protobuf.Int(c, 1, &q.Handle)
	protobuf.Int(c, 2, &q.Number)
	c.Fixed64(3, &q.Session)
}

// Append appends m to b, encoded as a pbft.v1.SessionRequest. The default values KindOperation and NoClientTime are
// omitted.
func (m *SessionRequest) Append(b []byte) []byte {
	// The Coder is given copies, so that m does not escape to the heap.
	if len(m.Opens) > 0 {
		b = protobuf.Append(b, &SessionRequest{Opens: m.Opens}, requestOpens)
	}
	for i := range m.Groups {
		b = m.Groups[i].append(b)
	}

	if len(m.Outcomes)+len(m.Closes) > 0 {
		b = protobuf.Append(b, &SessionRequest{Outcomes: m.Outcomes, Closes: m.Closes}, requestRest)
	}
	for i := range m.Reads {
		b = m.Reads[i].append(b)
	}
	if m.RollCall != nil {
		b = protobuf.Append(b, &SessionRequest{RollCall: m.RollCall}, requestRollCall)
	}
	return b
}

func (g *Group) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldGroups)
	b = protobuf.AppendVarint(b, fieldGroupHandle, uint64(g.Handle))
	for i := range g.Requests {
		b = appendRequest(b, &g.Requests[i])
	}
	b = protobuf.AppendBytes(b, fieldGroupSignature, g.Signature)
	b = protobuf.AppendBool(b, fieldGroupAlone, g.Alone)
	b = protobuf.AppendBool(b, fieldGroupRetry, g.Retry)
	return protobuf.End(b, start, 0)
}

func appendRequest(b []byte, r *request.Request) []byte {
	b, start := protobuf.Begin(b, fieldGroupRequests)
	b = protobuf.AppendVarint(b, fieldRequestNumber, r.Number)
	if kind := request.EncodedKind(r); kind != request.KindOperation {
		b = protobuf.AppendVarint(b, fieldRequestKind, uint64(kind))
	}
	if r.Key == nil {
		b = protobuf.AppendBytes(b, fieldRequestOp, r.Op)
	} else {
		b = protobuf.AppendBytes(b, fieldRequestOp, slices.Concat(r.Key, r.Op))
	}
	if r.ClientTime != request.NoClientTime {
		// The field tracks presence, so it is written even if it is 0.
		b = append(b, fieldRequestClientTime<<3|protobuf.Fixed64)
		b = binary.LittleEndian.AppendUint64(b, r.ClientTime)
	}
	b = protobuf.AppendBytes(b, fieldRequestReplyURL, r.ReplyURL)
	return protobuf.End(b, start, 0)
}

// Parse decodes a pbft.v1.SessionRequest into m, whose byte slices then alias b. It may reuse the memory of m.Reads. It
// checks only this package's limits. Groups are validated later by request.ParseGroup, so that an invalid group is
// refused on its own instead of ending the whole stream.
func (m *SessionRequest) Parse(b []byte) error {
	*m = SessionRequest{Reads: reusable(m.Reads)}
	if err := m.parse(b); err != nil {
		return fmt.Errorf("session request: %w", err)
	}
	return nil
}

func (m *SessionRequest) parse(b []byte) error {
	n, err := countFields(b, &groupsOfRequests)
	if err != nil {
		return err
	}

	// A roll call has the field number that vouchers have in a response, and is counted as one.
	if n.others+n.vouchers > 0 {
		if err := m.parseRareFields(b); err != nil {
			return err
		}
	}

	m.Reads, err = parseItems(m.Reads, b, fieldReads, "reads", n.reads, (*ReadQuery).parse)
	if err != nil {
		return err
	}

	m.Groups, err = parseNested(b, &groupsOfRequests, n, (*Group).parse)
	return err
}

// parseRareFields decodes the fields that have no hand-written codec.
func (m *SessionRequest) parseRareFields(b []byte) error {
	rare := new(SessionRequest) // Decoding into m would make it escape to the heap.
	if err := protobuf.Decode(b, rare, requestOpens); err != nil {
		return err
	}
	if err := protobuf.Decode(b, rare, requestRest); err != nil {
		return err
	}
	if err := protobuf.Decode(b, rare, requestRollCall); err != nil {
		return err
	}

	m.Opens = rare.Opens
	m.Outcomes = rare.Outcomes
	m.Closes = rare.Closes
	m.RollCall = rare.RollCall
	return nil
}

// parse decodes a group. It appends the group's requests to slab, which must have enough capacity, and returns the
// extended slab.
func (g *Group) parse(b []byte, slab []request.Request) ([]request.Request, error) {
	f := protobuf.Read(b)
	start := len(slab)
	for f.Next() {
		switch f.Key {
		case fieldGroupHandle<<3 | protobuf.Varint:
			g.Handle = uint32(f.Num)
		case fieldGroupRequests<<3 | protobuf.Bytes:
			i := len(slab)
			slab = slab[:i+1]
			if err := parseRequest(&slab[i], f.Data()); err != nil {
				return slab, atIndex("requests", i-start, err)
			}
		case fieldGroupSignature<<3 | protobuf.Bytes:
			g.Signature = f.Data()
		case fieldGroupAlone<<3 | protobuf.Varint:
			g.Alone = f.Num != 0
		case fieldGroupRetry<<3 | protobuf.Varint:
			g.Retry = f.Num != 0
		}
	}

	// Without clipping, an append to these requests would overwrite those of the next group.
	if len(slab) > start {
		g.Requests = slices.Clip(slab[start:])
	}
	return slab, f.Err
}

func parseRequest(r *request.Request, b []byte) error {
	f := protobuf.Read(b)
	var kind int32
	r.ClientTime = request.NoClientTime
	for f.Next() {
		switch f.Key {
		case fieldRequestNumber<<3 | protobuf.Varint:
			r.Number = f.Num
		case fieldRequestKind<<3 | protobuf.Varint:
			kind = int32(f.Num)
		case fieldRequestOp<<3 | protobuf.Bytes:
			r.Op = f.Data()
		case fieldRequestClientTime<<3 | protobuf.Fixed64:
			r.ClientTime = f.Num
		case fieldRequestReplyURL<<3 | protobuf.Bytes:
			r.ReplyURL = f.Text("reply_url")
		}
	}

	// The kind only has to fit into a byte here. An unknown one gets its group refused later, and the stream survives.
	switch {
	case kind == 0:
		r.Kind = request.KindOperation
	case kind < 0 || kind > math.MaxUint8:
		f.Fail("kind must be between 0 and %d, got %d", math.MaxUint8, kind)
	default:
		r.Kind = request.Kind(kind)
	}
	request.SplitKey(r)
	return f.Err
}
