package request

import (
	"encoding/binary"
	"fmt"
	"unicode/utf8"

	"github.com/pbft-go/pbft/crypto"
)

// Kind is the type of a request.
type Kind uint8

// Values of Kind.
const (
	KindOperation Kind = 1
	KindRead      Kind = 2
	KindConfig    Kind = 3
	KindRejoin    Kind = 4
)

// An operation with an idempotency key is encoded with the kind KindKeyed, and with Request.Key in front of the
// operation. Decoding turns it back into a request of KindOperation, so that whatever does not care about the key
// treats it as the ordinary operation that it is.
const (
	KindKeyed Kind = 5
	// KeySize is the size of Request.Key, in bytes.
	KeySize = 40
)

// These limits are fixed by the version of the protocol.
const (
	// MaxClientName is the maximum length of a client id, in bytes.
	MaxClientName = 64
	// MaxNumber is the largest request number. JSON can represent all numbers up to it exactly.
	MaxNumber = 1<<53 - 1
	// MaxReplyURL is the maximum length of a reply URL, in bytes.
	MaxReplyURL = 2048
	// MaxGroup is the maximum number of requests in a group.
	MaxGroup = 256
	// MaxGroupBytes is the maximum size of a group that has more than one request.
	MaxGroupBytes = 256 << 10
	// NoClientTime is the ClientTime of a request that has none. It is a NaN, which JSON cannot represent.
	NoClientTime = 0x7ff8<<48 | 1
)

// Request is a single request from a client.
type Request struct {
	Number     uint64
	Kind       Kind
	Op         []byte
	ClientTime uint64 // the bits of a float64 that replicas treat as opaque, or NoClientTime
	ReplyURL   []byte
	Key        []byte // the digest of an operation's idempotency key and the age of the attempt, or nil
}

// SplitKey converts a request from its encoded form, if that has the kind KindKeyed and is long enough.
func SplitKey(r *Request) {
	r.Key = nil
	if r.Kind == KindKeyed && len(r.Op) >= KeySize {
		r.Kind = KindOperation
		r.Key = r.Op[:KeySize:KeySize]
		r.Op = r.Op[KeySize:]
	}
}

// EncodedKind returns the kind with which a request is encoded.
func EncodedKind(r *Request) Kind {
	if r.Key != nil {
		return KindKeyed
	}
	return r.Kind
}

// HasKey reports whether a group has a request with an idempotency key.
func HasKey(g *GroupView) bool {
	var r Request
	for cur := g.Cursor(); cur.Next(&r); {
		if r.Key != nil {
			return true
		}
	}
	return false
}

// Group is a bundle of requests that a session submits together. Groups are admitted, signed and relayed as a unit,
// but each request has its own identity and is executed separately.
type Group struct {
	Client   string
	Session  uint64
	Requests []Request
	// Signature is empty, or has SignatureSize or GroupSignatureSize bytes, depending on client_auth.
	Signature []byte
	// Origin is the index of the replica that admitted the group, plus one, or 0 if there is none. It is not signed.
	Origin uint16
}

// AppendSigned appends the bytes that the client signs: everything except the signature and the origin.
func (g *Group) AppendSigned(b []byte) []byte {
	b = crypto.AppendString(b, g.Client)
	b = crypto.AppendU64(b, g.Session)
	b = crypto.AppendU32(b, uint32(len(g.Requests)))
	for i := range g.Requests {
		r := &g.Requests[i]
		b = crypto.AppendU64(b, r.Number)
		b = append(b, byte(EncodedKind(r)))
		b = crypto.AppendU32(b, uint32(len(r.Key)+len(r.Op)))
		b = append(append(b, r.Key...), r.Op...)
		b = crypto.AppendU64(b, r.ClientTime)
		b = crypto.AppendBytes(b, r.ReplyURL)
	}
	return b
}

// Append appends the canonical encoding of g, which is used unchanged in batches,
// digests, logs and relays.
func (g *Group) Append(b []byte) []byte {
	b = g.AppendSigned(b)
	b = crypto.AppendBytes(b, g.Signature)
	return crypto.AppendU16(b, g.Origin)
}

// GroupView reads an encoded group in place.
type GroupView struct {
	Raw       []byte // the entire encoded group
	Client    []byte
	Session   uint64
	Count     int // the number of requests
	Signature []byte
	Origin    uint16

	requests []byte
}

// ParseGroup checks the encoding of a group and all rules that do not depend on the
// configuration: sizes, kinds, strictly increasing numbers, and a client id in valid
// UTF-8. The view aliases b.
func ParseGroup(b []byte) (GroupView, error) {
	g := GroupView{Raw: b}
	r := crypto.NewReader(b)
	g.Client = r.Bytes()
	g.Session = r.U64()
	count := r.U32()
	if err := r.Err(); err != nil {
		return g, fmt.Errorf("group: %w", err)
	}

	if err := CheckClient(string(g.Client)); err != nil {
		return g, err
	}
	if count < 1 || count > MaxGroup {
		return g, fmt.Errorf("the group of client %q has %d requests, but must have between 1 and %d",
			g.Client, count, MaxGroup)
	}

	g.Count = int(count)
	g.requests = b[len(b)-r.Len():]
	rest, err := checkRequests(g.requests, g.Client, g.Count)
	if err != nil {
		return g, err
	}
	g.requests = g.requests[:len(g.requests)-len(rest)]

	r = crypto.NewReader(rest)
	g.Signature = r.Bytes()
	g.Origin = r.U16()
	if err := r.Done(); err != nil {
		return g, fmt.Errorf("group of client %q: %w", g.Client, err)
	}

	if n := len(g.Signature); n != 0 && n != crypto.SignatureSize && n != GroupSignatureSize {
		return g, fmt.Errorf("the group of client %q has a signature of %d bytes, but the size must be 0, %d or %d",
			g.Client, n, crypto.SignatureSize, GroupSignatureSize)
	}
	if g.Count > 1 && len(b) > MaxGroupBytes {
		return g, fmt.Errorf("the group of client %q has %d bytes in %d requests, which exceeds the limit of %d bytes",
			g.Client, len(b), count, MaxGroupBytes)
	}
	return g, nil
}

// checkRequests checks the requests at the beginning of b, and returns what follows them.
func checkRequests(b, client []byte, count int) (rest []byte, err error) {
	last := uint64(0)
	for i := range count {
		op, afterOp, _ := cutBytes(b, 8+1)       // The operation follows the number and the kind.
		url, next, whole := cutBytes(afterOp, 8) // The URL follows the client's time.
		if !whole {
			return nil, fmt.Errorf("group of client %q: request %d: %w: only %d bytes are left",
				client, i, crypto.ErrShort, len(b))
		}
		number := binary.BigEndian.Uint64(b)
		kind := Kind(b[8])
		switch {
		case number > MaxNumber:
			return nil, fmt.Errorf("the group of client %q has request number %d, which exceeds the limit of %d",
				client, number, uint64(MaxNumber))
		case i > 0 && number <= last:
			return nil, fmt.Errorf("the group of client %q has request number %d after %d, but the numbers must increase",
				client, number, last)
		case kind < KindOperation || kind > KindKeyed:
			return nil, fmt.Errorf("group of client %q: request %d has unknown kind %d", client, number, kind)
		case kind == KindKeyed && len(op) < KeySize:
			return nil, fmt.Errorf("group of client %q: request %d has %d bytes, but its idempotency key alone needs %d",
				client, number, len(op), KeySize)
		case len(url) > MaxReplyURL:
			return nil, fmt.Errorf("the group of client %q has a reply_url of %d bytes, which exceeds the limit of %d",
				client, len(url), MaxReplyURL)
		case len(url) > 0 && !utf8.Valid(url):
			return nil, fmt.Errorf("group of client %q: the reply_url of request %d is not valid UTF-8", client, number)
		}
		last = number
		b = next
	}
	return b, nil
}

// cutBytes returns the length-prefixed byte string at the given offset in b, and the bytes that follow it. Unlike
// crypto.Reader it can be inlined, which matters because every replica calls it twice for each request.
func cutBytes(b []byte, at int) (v, rest []byte, ok bool) {
	if len(b) >= at+4 {
		if n, b := binary.BigEndian.Uint32(b[at:]), b[at+4:]; uint64(n) <= uint64(len(b)) {
			return b[:n], b[n:], true
		}
	}
	return nil, nil, false
}

// CheckClient validates a client id.
func CheckClient(id string) error {
	if id == "" || len(id) > MaxClientName {
		return fmt.Errorf("the client id is %d bytes long, but must have between 1 and %d bytes", len(id), MaxClientName)
	}
	if !utf8.ValidString(id) {
		return fmt.Errorf("client id %q is not valid UTF-8", id)
	}
	return nil
}

// Rebase returns a view like g that refers to b, which must be a copy of g.Raw.
func (g *GroupView) Rebase(b []byte) GroupView {
	v := GroupView{Raw: b, Session: g.Session, Count: g.Count, Origin: g.Origin}
	end := len(b) - 2 - 4 - len(g.Signature)
	v.Client = b[4 : 4+len(g.Client)]
	v.requests = b[end-len(g.requests) : end]
	v.Signature = b[end+4 : len(b)-2]
	return v
}

// Signed returns the part of the group that the client signs.
func (g *GroupView) Signed() []byte {
	return g.Raw[:len(g.Raw)-2-4-len(g.Signature)]
}

// FirstNumber returns the lowest request number in the group.
func (g *GroupView) FirstNumber() uint64 { return binary.BigEndian.Uint64(g.requests) }

// Cursor returns a cursor positioned before the first request.
func (g *GroupView) Cursor() Cursor { return Cursor{b: g.requests} }

// All reports whether all requests in the group are ordinary operations that satisfy ok.
func (g *GroupView) All(ok func(operation []byte) bool) bool {
	var r Request
	for c := g.Cursor(); c.Next(&r); {
		if r.Kind != KindOperation || !ok(r.Op) {
			return false
		}
	}
	return true
}

// Cursor iterates over the requests of a group without allocating.
type Cursor struct{ b []byte }

// Next reads the next request into r, whose slices alias the group. It returns false at
// the end.
func (c *Cursor) Next(r *Request) bool {
	b := c.b
	if len(b) == 0 {
		return false
	}
	r.Number = binary.BigEndian.Uint64(b)
	r.Kind = Kind(b[8])
	n := binary.BigEndian.Uint32(b[9:])
	b = b[13:]
	r.Op = b[:n:n]
	SplitKey(r)
	b = b[n:]
	r.ClientTime = binary.BigEndian.Uint64(b)
	n = binary.BigEndian.Uint32(b[8:])
	b = b[12:]
	r.ReplyURL = b[:n:n]
	c.b = b[n:]
	return true
}

// WithOrigin returns the encoding of g with the given origin. It makes a copy only if the origin differs.
func (g *GroupView) WithOrigin(origin uint16) []byte {
	if g.Origin == origin {
		return g.Raw
	}
	b := append([]byte(nil), g.Raw...)
	binary.BigEndian.PutUint16(b[len(b)-2:], origin)
	return b
}

// SessionOfData derives the session of a request that was sent without one, so that
// only the same operation under the same number counts as the same request.
func SessionOfData(c crypto.ClusterID, data []byte) uint64 {
	d := c.Hash(crypto.TagValue, data)
	return binary.BigEndian.Uint64(d[:]) | 1<<63
}
