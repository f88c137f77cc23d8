package request

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// signedGroup returns a group from client i, signed with its key.
func signedGroup(t testing.TB, i int, op string) GroupView {
	t.Helper()
	g := Group{Client: fmt.Sprint("c", i), Session: 7,
		Requests: []Request{{Number: uint64(i), Kind: KindOperation, Op: []byte(op), ClientTime: NoClientTime}}}
	sig := SignGroup(crypto.DevelopmentSigner(testCluster, i), testCluster, g.AppendSigned(nil))
	g.Signature = sig[:]
	return view(t, &g)
}

func view(t testing.TB, g *Group) GroupView {
	t.Helper()
	v, err := ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestSignedGroupsVerifyAloneAndTogether(t *testing.T) {
	var all []GroupView
	for i := range 20 {
		g := signedGroup(t, i, "op")
		if err := VerifyGroups(testCluster, []GroupView{g}); err != nil {
			t.Error(err)
		}
		all = append(all, g)
	}
	if err := VerifyGroups(testCluster, all); err != nil {
		t.Error(err)
	}
	if !all[3].Signer().Equal(crypto.DevelopmentSigner(testCluster, 3).Public()) {
		t.Error("Signer did not return the key that signed the group")
	}
	origin, err := ParseGroup(all[3].WithOrigin(2))
	if err != nil || VerifyGroups(testCluster, []GroupView{origin}) != nil {
		t.Error("the signature depends on the replica that relayed the group")
	}
}

// Verification must fail if any part of a signed group is altered, or is swapped with that of another group.
func TestABadSignatureIsFoundAmongGoodOnes(t *testing.T) {
	change := func(f func(g *Group)) GroupView {
		good := signedGroup(t, 5, "op")
		g := Group{Client: string(good.Client), Session: good.Session, Signature: append([]byte(nil), good.Signature...)}
		var r Request
		for cur := good.Cursor(); cur.Next(&r); {
			g.Requests = append(g.Requests, r)
		}
		f(&g)
		return view(t, &g)
	}
	other := signedGroup(t, 6, "op")
	for name, bad := range map[string]GroupView{
		"another operation":           change(func(g *Group) { g.Requests[0].Op = []byte("ox") }),
		"another number":              change(func(g *Group) { g.Requests[0].Number++ }),
		"another client":              change(func(g *Group) { g.Client = "c6" }),
		"another session":             change(func(g *Group) { g.Session++ }),
		"another reply URL":           change(func(g *Group) { g.Requests[0].ReplyURL = []byte("http://x") }),
		"a flipped bit":               change(func(g *Group) { g.Signature[40] ^= 1 }),
		"another client's key":        change(func(g *Group) { copy(g.Signature, other.Signature[:32]) }),
		"another client's signature":  change(func(g *Group) { g.Signature = other.Signature }),
		"a scalar above the order":    change(func(g *Group) { g.Signature[95] |= 0xf0 }),
		"no signature":                change(func(g *Group) { g.Signature = nil }),
		"a signature without its key": change(func(g *Group) { g.Signature = g.Signature[32:] }),
	} {
		for _, groups := range [][]GroupView{{bad}, {signedGroup(t, 1, "x"), bad, signedGroup(t, 2, "y")}} {
			if err := VerifyGroups(testCluster, groups); err == nil || !strings.Contains(err.Error(), "signature") {
				t.Errorf("%s, among %d groups: got %v, want an error about the signature", name, len(groups), err)
			}
		}
	}
	if err := VerifyGroups(crypto.ClusterID{1}, []GroupView{other}); err == nil {
		t.Error("a group signed for another cluster verifies")
	}
}

func BenchmarkVerifyGroups(b *testing.B) {
	for _, n := range []int{1, 8, 64} {
		var all []GroupView
		for i := range n {
			all = append(all, signedGroup(b, i, "put key value"))
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				if err := VerifyGroups(testCluster, all); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/signature")
		})
	}
}
