package wire

import (
	"cmp"
	"encoding/binary"
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/wire/protobuf"
)

// requestOpens describes the fields of a SessionRequest that precede the groups, and requestRest describes those
// between the groups and the reads. The groups themselves have a hand-written codec, because they must be fast.

func requestOpens(c *protobuf.Coder, m *SessionRequest) {
	protobuf.Messages(c, 1, "opens", &m.Opens, MaxItems, openFields)
}

func requestRest(c *protobuf.Coder, m *SessionRequest) {
	protobuf.Messages(c, 3, "outcomes", &m.Outcomes, MaxItems, outcomeQueryFields)
	protobuf.Numbers(c, 4, protobuf.Varint, "closes", &m.Closes, MaxItems)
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
	return b
}

func (g *Group) append(b []byte) []byte {
	b, start := protobuf.Begin(b, 2)
	b = protobuf.AppendVarint(b, 1, uint64(g.Handle))
	for i := range g.Requests {
		b = appendRequest(b, &g.Requests[i])
	}
	b = protobuf.AppendBytes(b, 3, g.Signature)
	b = protobuf.AppendBool(b, 4, g.Alone)
	return protobuf.End(protobuf.AppendBool(b, 5, g.Retry), start, 0)
}

func appendRequest(b []byte, r *request.Request) []byte {
	b, start := protobuf.Begin(b, 2)
	b = protobuf.AppendVarint(b, 1, r.Number)
	if r.Kind != request.KindOperation {
		b = protobuf.AppendVarint(b, 2, uint64(r.Kind))
	}
	b = protobuf.AppendBytes(b, 3, r.Op)
	if r.ClientTime != request.NoClientTime {
		// The field tracks presence, so it is written even if it is 0.
		b = binary.LittleEndian.AppendUint64(append(b, 4<<3|protobuf.Fixed64), r.ClientTime)
	}
	return protobuf.End(protobuf.AppendBytes(b, 5, r.ReplyURL), start, 0)
}

// Parse decodes a pbft.v1.SessionRequest into m, whose byte slices then alias b. It may reuse the memory of m.Reads. It
// checks only this package's limits. Groups are validated later by request.ParseGroup, so that an invalid group is
// refused on its own instead of ending the whole stream.
func (m *SessionRequest) Parse(b []byte) error {
	*m = SessionRequest{Reads: reusable(m.Reads)}
	n, err := count(b, "groups", "requests", 2, request.MaxGroup)
	if err == nil && n.others > 0 {
		other := new(SessionRequest) // Decoding into m would make it escape to the heap.
		err = protobuf.Decode(b, other, requestOpens)
		if err == nil {
			err = protobuf.Decode(b, other, requestRest)
		}
		m.Opens = other.Opens
		m.Outcomes = other.Outcomes
		m.Closes = other.Closes
	}

	if err == nil {
		m.Reads, err = parseItems(m.Reads, b, fieldReads, "reads", n.reads, (*ReadQuery).parse)
	}
	if err == nil {
		m.Groups, err = parseList(b, "groups", n.lists, n.elements, (*Group).parse)
	}
	if err != nil {
		return fmt.Errorf("session request: %w", err)
	}
	return nil
}

// parse decodes a group. It appends the group's requests to slab, which must have enough capacity, and returns the
// extended slab.
func (g *Group) parse(b []byte, slab []request.Request) ([]request.Request, error) {
	f := protobuf.Read(b)
	start := len(slab)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			g.Handle = uint32(f.Num)
		case 2<<3 | protobuf.Bytes:
			slab = slab[:len(slab)+1]
			if err := parseRequest(&slab[len(slab)-1], f.Data()); err != nil {
				return slab, at("requests", len(slab)-1-start, err)
			}
		case 3<<3 | protobuf.Bytes:
			g.Signature = f.Data()
		case 4<<3 | protobuf.Varint:
			g.Alone = f.Num != 0
		case 5<<3 | protobuf.Varint:
			g.Retry = f.Num != 0
		}
	}
	if len(slab) > start {
		g.Requests = slab[start:len(slab):len(slab)]
	}
	return slab, f.Err
}

func parseRequest(r *request.Request, b []byte) error {
	f := protobuf.Read(b)
	kind := uint64(0)
	r.ClientTime = request.NoClientTime
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			r.Number = f.Num
		case 2<<3 | protobuf.Varint:
			kind = f.Num
		case 3<<3 | protobuf.Bytes:
			r.Op = f.Data()
		case 4<<3 | protobuf.Fixed64:
			r.ClientTime = f.Num
		case 5<<3 | protobuf.Bytes:
			r.ReplyURL = f.Text("reply_url")
		}
	}
	switch k := int32(kind); {
	case k == 0:
		r.Kind = request.KindOperation
	case k < 0 || k > 255:
		f.Fail("kind must be between 0 and 255, got %d", k)
	default:
		r.Kind = request.Kind(k)
	}
	return f.Err
}

// counts holds the number of fields of each kind in a session message.
type counts struct {
	// lists is the number of groups or blocks, and elements is the total number of requests or results in them.
	lists, elements         int
	reads, vouchers, others int
}

// count counts the fields of a session message, and the elements in the field inner of its groups or blocks, each of
// which may have up to most elements. Counting first lets the parser check the limits before it allocates memory, and
// then allocate exactly enough. list and elements are the names to use in errors.
func count(b []byte, list, elements string, inner, most int) (n counts, err error) {
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 2<<3 | protobuf.Bytes:
			in := protobuf.Read(f.Data())
			before := n.elements
			for in.Next() {
				if in.Key == inner<<3|protobuf.Bytes {
					n.elements++
				}
			}
			if err := cmp.Or(in.Err, atMost(elements, n.elements-before, most)); err != nil {
				return n, at(list, n.lists, err)
			}
			n.lists++
		case fieldReads<<3 | protobuf.Bytes:
			n.reads++
		case fieldVouchers<<3 | protobuf.Bytes:
			n.vouchers++
		default:
			n.others++
		}
	}
	if n.elements > MaxRequests {
		return n, atMost(elements+" of all "+list, n.elements, MaxRequests)
	}
	return n, cmp.Or(f.Err, atMost(list, n.lists, MaxItems))
}

// parseList parses the n groups or blocks of a session message, which count has counted. Their elements all share one
// backing array of length total.
func parseList[T, E any](
	b []byte, name string, n, total int, parse func(*T, []byte, []E) ([]E, error),
) (list []T, err error) {
	list = room[T](n)
	elements := room[E](total)

	for f := protobuf.Read(b); err == nil && f.Next(); {
		if f.Key == 2<<3|protobuf.Bytes {
			list = append(list, *new(T))
			elements, err = parse(&list[len(list)-1], f.Data(), elements)
			err = at(name, len(list)-1, err)
		}
	}
	return list, err
}

// room returns an empty slice with capacity n.
func room[T any](n int) []T {
	if n == 0 {
		return nil
	}
	return make([]T, 0, n)
}

// at prefixes err with the name of a list and the index i. It returns nil if err is nil.
func at(list string, i int, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s[%d]: %w", list, i, err)
}

// atMost returns an error if n is above most.
func atMost(what string, n, most int) error {
	if n > most {
		return fmt.Errorf("%s: %d exceeds the limit of %d", what, n, most)
	}
	return nil
}
