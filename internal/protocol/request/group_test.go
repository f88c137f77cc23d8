package request

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

var testCluster = crypto.ClusterID{1, 2, 3}

// randomGroup returns a valid group, often with extreme values.
func randomGroup(seed uint64) Group {
	rnd := rand.New(rand.NewPCG(seed, 2))
	some := func(n int) []byte {
		b := make([]byte, rnd.IntN(n))
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}
	g := Group{
		Client:  strings.Repeat("c", 1+rnd.IntN(MaxClientName)),
		Session: rnd.Uint64() >> rnd.IntN(65),
		Origin:  uint16(rnd.Uint32()),
	}
	if rnd.IntN(2) == 0 {
		g.Signature = bytes.Repeat([]byte{byte(seed)}, crypto.SignatureSize)
	}
	number := uint64(0)
	for range 1 + rnd.IntN(6) {
		number += 1 + rnd.Uint64N(1<<48)
		g.Requests = append(g.Requests, Request{
			Number: number, Kind: Kind(1 + rnd.IntN(4)), Op: some(100), ClientTime: rnd.Uint64(),
			ReplyURL: hex.AppendEncode(nil, some(20)),
		})
	}
	return g
}

// ungroup converts a view back into a Group.
func ungroup(v GroupView) Group {
	g := Group{Client: string(v.Client), Session: v.Session, Signature: v.Signature, Origin: v.Origin}
	c := v.Cursor()
	for r := (Request{}); c.Next(&r); {
		g.Requests = append(g.Requests, r)
	}
	return g
}

func TestGroupsComeBackAsAppended(t *testing.T) {
	for seed := range uint64(300) {
		g := randomGroup(seed)
		raw := g.Append(nil)
		v, err := ParseGroup(raw)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		back := ungroup(v)
		if v.Count != len(g.Requests) || len(back.Requests) != v.Count {
			t.Fatalf("seed %d: Count is %d and the cursor gave %d requests, want %d",
				seed, v.Count, len(back.Requests), len(g.Requests))
		}
		if !bytes.Equal(back.Append(nil), raw) || !bytes.Equal(v.Raw, raw) {
			t.Fatalf("seed %d: the group changed in a round trip", seed)
		}
		if !bytes.Equal(v.Signed(), g.AppendSigned(nil)) {
			t.Fatalf("seed %d: Signed differs from AppendSigned", seed)
		}
		if v.FirstNumber() != g.Requests[0].Number {
			t.Fatalf("seed %d: first number %d, want %d", seed, v.FirstNumber(), g.Requests[0].Number)
		}
	}
}

func TestEveryTruncationOfAGroupIsRefused(t *testing.T) {
	for seed := range uint64(20) {
		g := randomGroup(seed)
		raw := g.Append(nil)
		for n := range raw {
			if _, err := ParseGroup(raw[:n:n]); err == nil {
				t.Fatalf("seed %d: the first %d of %d bytes were accepted as a group", seed, n, len(raw))
			}
		}
	}
}

func TestTrailingBytesOfAGroupAreRefused(t *testing.T) {
	for seed := range uint64(20) {
		g := randomGroup(seed)
		for b := range 256 {
			if _, err := ParseGroup(append(g.Append(nil), byte(b))); err == nil {
				t.Fatalf("seed %d: a group with the trailing byte %d was accepted", seed, b)
			}
		}
	}
}

// valid returns a valid group, which the tests below then corrupt.
func valid() Group {
	return Group{
		Client: "alice", Session: 1,
		Requests: []Request{
			{Number: 1, Kind: KindOperation, Op: []byte("x"), ClientTime: NoClientTime},
			{Number: 2, Kind: KindOperation, ClientTime: NoClientTime},
		},
	}
}

func TestGroupLimits(t *testing.T) {
	many := func(n int) []Request {
		rs := make([]Request, n)
		for i := range rs {
			rs[i] = Request{Number: uint64(i), Kind: KindOperation, ClientTime: NoClientTime}
		}
		return rs
	}
	g := valid()
	overhead := len(g.Append(nil))
	for name, c := range map[string]struct {
		spoil func(*Group)
		want  string // the expected error, or "" if the group is valid
	}{
		"nothing wrong":  {func(*Group) {}, ""},
		"longest client": {func(g *Group) { g.Client = strings.Repeat("c", 64) }, ""},
		"client too long": {func(g *Group) { g.Client = strings.Repeat("c", 65) },
			"the client id is 65 bytes long, but must have between 1 and 64 bytes"},
		"no client": {func(g *Group) { g.Client = "" },
			"the client id is 0 bytes long, but must have between 1 and 64 bytes"},
		"client not UTF-8": {func(g *Group) { g.Client = "a\xff" }, `client id "a\xff" is not valid UTF-8`},
		"most requests":    {func(g *Group) { g.Requests = many(256) }, ""},
		"too many requests": {func(g *Group) { g.Requests = many(257) },
			`the group of client "alice" has 257 requests, but must have between 1 and 256`},
		"no request": {func(g *Group) { g.Requests = nil },
			`the group of client "alice" has 0 requests, but must have between 1 and 256`},
		"largest number": {func(g *Group) { g.Requests[1].Number = 1<<53 - 1 }, ""},
		"number too large": {func(g *Group) { g.Requests[1].Number = 1 << 53 },
			`the group of client "alice" has request number 9007199254740992, which exceeds the limit of 9007199254740991`},
		"number twice": {func(g *Group) { g.Requests[1].Number = 1 },
			`the group of client "alice" has request number 1 after 1, but the numbers must increase`},
		"numbers decrease": {func(g *Group) { g.Requests[1].Number = 0 },
			`the group of client "alice" has request number 0 after 1, but the numbers must increase`},
		"kind 0": {func(g *Group) { g.Requests[0].Kind = 0 },
			`group of client "alice": request 1 has unknown kind 0`},
		"no room for the idempotency key": {func(g *Group) { g.Requests[0].Kind = KindKeyed },
			`group of client "alice": request 1 has 1 bytes, but its idempotency key alone needs 40`},
		"kind 6": {func(g *Group) { g.Requests[0].Kind = 6 },
			`group of client "alice": request 1 has unknown kind 6`},
		"longest reply_url": {func(g *Group) { g.Requests[0].ReplyURL = make([]byte, 2048) }, ""},
		"reply_url too long": {func(g *Group) { g.Requests[0].ReplyURL = make([]byte, 2049) },
			`the group of client "alice" has a reply_url of 2049 bytes, which exceeds the limit of 2048`},
		"signature": {func(g *Group) { g.Signature = make([]byte, 64) }, ""},
		"signature too short": {func(g *Group) { g.Signature = make([]byte, 63) },
			`the group of client "alice" has a signature of 63 bytes, but the size must be 0, 64 or 96`},
		"signature too long": {func(g *Group) { g.Signature = make([]byte, 65) },
			`the group of client "alice" has a signature of 65 bytes, but the size must be 0, 64 or 96`},
		"most bytes": {func(g *Group) { g.Requests[1].Op = make([]byte, MaxGroupBytes-overhead) }, ""},
		"too many bytes": {func(g *Group) { g.Requests[1].Op = make([]byte, MaxGroupBytes-overhead+1) },
			`the group of client "alice" has 262145 bytes in 2 requests, which exceeds the limit of 262144 bytes`},
		"one oversized request": {func(g *Group) {
			g.Requests = g.Requests[:1]
			g.Requests[0].Op = make([]byte, 2*MaxGroupBytes)
		}, ""},
		"largest other numbers": {func(g *Group) {
			g.Session, g.Origin, g.Requests[0].ClientTime = 1<<64-1, 1<<16-1, 1<<64-1
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			g := valid()
			c.spoil(&g)
			_, err := ParseGroup(g.Append(nil))
			if c.want == "" && err != nil || c.want != "" && (err == nil || err.Error() != c.want) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
		})
	}
}

func TestGroupLengthsThatLieAreRefused(t *testing.T) {
	g := valid()
	raw := g.Append(nil)
	// These are the offsets of the client's length, the count, and the lengths of the first operation and reply_url.
	for _, at := range []int{0, 4 + 5 + 8, 4 + 5 + 8 + 4 + 9, 4 + 5 + 8 + 4 + 9 + 5 + 8} {
		for _, length := range []uint32{3, 1 << 20, 1<<31 - 1, 1 << 31, 1<<32 - 1} {
			spoiled := bytes.Clone(raw)
			binary.BigEndian.PutUint32(spoiled[at:], length)
			if _, err := ParseGroup(spoiled); err == nil {
				t.Errorf("a group with the false length %d at byte %d was accepted", length, at)
			}
		}
	}
}

func TestOriginIsReplacedInACopy(t *testing.T) {
	for seed := range uint64(50) {
		g := randomGroup(seed)
		raw := g.Append(nil)
		before := bytes.Clone(raw)
		v, err := ParseGroup(raw)
		if err != nil {
			t.Fatal(err)
		}
		if same := v.WithOrigin(g.Origin); &same[0] != &raw[0] {
			t.Error("the group was copied unnecessarily")
		}
		g.Origin ^= 1
		if got := v.WithOrigin(g.Origin); !bytes.Equal(got, g.Append(nil)) || !bytes.Equal(raw, before) {
			t.Errorf("seed %d: WithOrigin returned the wrong bytes, or modified the original", seed)
		}
	}
}

func TestRebasedGroupLivesInTheCopy(t *testing.T) {
	for seed := range uint64(50) {
		g := randomGroup(seed)
		raw := g.Append(nil)
		v, err := ParseGroup(raw)
		if err != nil {
			t.Fatal(err)
		}
		clone := bytes.Clone(raw)
		moved := v.Rebase(clone)
		clear(raw)
		back := ungroup(moved)
		if !bytes.Equal(back.Append(nil), clone) || !bytes.Equal(moved.Signed(), g.AppendSigned(nil)) ||
			moved.Count != v.Count {
			t.Errorf("seed %d: the view does not point into the copy", seed)
		}
	}
}

func TestWalkingAGroupAllocatesNothing(t *testing.T) {
	g := randomGroup(1)
	v, err := ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(10, func() {
		c := v.Cursor()
		for r := (Request{}); c.Next(&r); {
		}
	}); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

func FuzzParseGroup(f *testing.F) {
	for _, g := range []Group{valid(), randomGroup(1), randomGroup(2)} {
		f.Add(g.Append(nil))
	}
	f.Add(slices.Concat([]byte{0, 0, 0, 1, 'a'}, make([]byte, 8), []byte{0xff, 0xff, 0xff, 0xff}))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := ParseGroup(b)
		if err != nil {
			return
		}
		g := ungroup(v)
		if len(g.Requests) != v.Count || !bytes.Equal(g.Append(nil), b) {
			t.Fatalf("the group changed in a round trip: %+v", g)
		}
		if moved := v.Rebase(bytes.Clone(b)); !bytes.Equal(moved.Signed(), g.AppendSigned(nil)) {
			t.Fatal("the rebased group differs from the original")
		}
	})
}
