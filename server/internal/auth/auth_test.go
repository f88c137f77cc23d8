package auth

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

var cluster = crypto.ClusterID{7}

func signer(i int) crypto.Signer { return crypto.DevelopmentSigner(cluster, i) }

func grantTo(name string, i int, r request.Rights) request.Grant {
	g := request.Grant{Name: name, Rights: r, IDs: 16}
	copy(g.Key[:], signer(i).Public())
	return g
}

func TestOnlyTheHolderOfANameMayUseIt(t *testing.T) {
	a := New(cluster, []crypto.PublicKey{signer(0).Public()}, 16)
	a.Change(5, []request.Grant{
		grantTo("alice", 1, request.RightSubmit|request.RightRead), grantTo("bob", 2, request.RightRead),
		grantTo("carol", 3, request.RightAdmin),
	}, nil)
	for _, test := range []struct {
		key        int
		id, refuse string // refuse is the expected error, or "" if the key may use the id
	}{
		{1, "alice", ""}, {1, "alice/1", ""}, {0, "admin", ""}, {0, "admin/2", ""}, {3, "admin", ""},
		{1, "alicex", "is not yours: your key may use only the client id \"alice\""},
		{1, "admin", "is reserved for administrators"},
		{2, "alice", "is not yours"},
		{2, "bob", "may not submit requests: its rights are read"},
		{4, "alice", "is registered with a key other than"},
		{4, "dave", "is not known here: an administrator can admit it with: pbft grant dave MCow"},
		{0, "alice", "is registered with a key other than"},
	} {
		known, err := a.Speaks(signer(test.key).Public(), test.id)
		if (err == nil) != (test.refuse == "") || err != nil && !strings.Contains(err.Error(), test.refuse) || known != 5 {
			t.Errorf("Speaks(key %d, %q) = %d, %v; want batch 5 and error %q", test.key, test.id, known, err, test.refuse)
		}
	}
	if _, err := a.Speaks(nil, "alice"); err == nil || !strings.Contains(err.Error(), "pbft serve") {
		t.Errorf("Speaks without a key returned %v, want an error that mentions pbft serve", err)
	}
}

func TestALaterGrantTakesTheKeyOfANameAway(t *testing.T) {
	a := New(cluster, nil, 16)
	a.Change(1, []request.Grant{grantTo("alice", 1, request.RightSubmit)}, nil)
	a.Change(2, []request.Grant{grantTo("alice", 2, request.RightRead)}, nil)
	if name, r := a.Rights(signer(1).Public()); name != "" || r != 0 {
		t.Errorf("the old key has the name %q and the rights %s, want neither", name, r)
	}
	if name, r := a.Rights(signer(2).Public()); name != "alice" || r != request.RightRead {
		t.Errorf("the new key has the name %q and the rights %s, want alice with the read right", name, r)
	}
	a.Change(3, []request.Grant{{Name: "alice"}}, nil)
	if _, r := a.Rights(signer(2).Public()); r != 0 {
		t.Errorf("the revoked client still has the rights %s", r)
	}
	if _, err := a.Speaks(signer(2).Public(), "alice/7"); err == nil || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("Speaks for a revoked client returned %v, want an error that says it was revoked", err)
	}
	a.Replace(9, []request.Grant{grantTo("bob", 1, request.RightRead)}, nil)
	if all := a.Grants("", 10); len(all) != 1 || all[0].Name != "bob" {
		t.Errorf("after Replace, the grants are %+v, want only the grant to bob", all)
	}
}

func TestGrantsComeInPages(t *testing.T) {
	a := New(cluster, nil, 16)
	var want []string
	for i := range 25 {
		want = append(want, fmt.Sprintf("c%02d", (i*7)%25))
		a.Change(uint64(i), []request.Grant{grantTo(want[i], i, request.RightRead)}, nil)
	}
	slices.Sort(want)
	var got []string
	for after := ""; ; after = got[len(got)-1] {
		page := a.Grants(after, 10)
		for _, g := range page {
			got = append(got, g.Name)
		}
		if len(page) < 10 {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages list %v, want all 25 names in order", got)
	}
}

func signedGroup(i int, op string) request.GroupView {
	g := request.Group{Client: "c", Session: 1, Requests: []request.Request{{Kind: request.KindOperation, Op: []byte(op)}}}
	sig := request.SignGroup(signer(i), cluster, g.AppendSigned(nil))
	g.Signature = sig[:]
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err)
	}
	return v
}

func TestASignatureIsVerifiedOnce(t *testing.T) {
	a := New(cluster, nil, 16)
	first, second := signedGroup(1, "a"), signedGroup(2, "b")
	if err := a.Verify([]request.GroupView{first}); err != nil {
		t.Fatal(err)
	}
	relayed, err := request.ParseGroup(first.WithOrigin(3))
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Verify([]request.GroupView{relayed, second}); err != nil {
		t.Fatal(err)
	}
	bad := signedGroup(1, "c")
	bad.Signature[50] ^= 1
	for range 2 { // The second round checks that an invalid signature is not cached.
		if a.Verify([]request.GroupView{first, bad}) == nil {
			t.Error("a bad signature was accepted")
		}
	}
	if valid, known, invalid := a.Signatures(); valid != 2 || known != 3 || invalid != 2 {
		t.Errorf("Signatures() = %d, %d, %d; want 2, 3, 2", valid, known, invalid)
	}
	if err := (*Auth)(nil).Verify([]request.GroupView{bad}); err != nil {
		t.Errorf("Verify in a cluster without client keys returned %v, want nil", err)
	}
}

func TestWhatIsRememberedIsBounded(t *testing.T) {
	var v verified
	for i := range 5 * maxVerified / 2 {
		v.add([]crypto.Digest{{byte(i), byte(i >> 8), byte(i >> 16)}})
	}
	if n := len(v.now) + len(v.before); n > 2*maxVerified {
		t.Errorf("the cache holds %d digests, want at most 2*maxVerified", n)
	}
}

func TestTheRightAdminAdmitsOnlyGrantsAndRevocations(t *testing.T) {
	a := New(crypto.ClusterID{1}, []crypto.PublicKey{signer(0).Public()}, 1)
	a.Change(1, []request.Grant{grantTo("desk", 1, request.RightAdmin|request.RightSubmit)}, nil)
	config := func(op []byte) request.Request { return request.Request{Number: 1, Kind: request.KindConfig, Op: op} }
	revoke := (&request.Grant{Name: "alice"}).AppendOp(nil)
	change, vote := config((&request.Change{Settings: []byte("x")}).AppendOp(nil)), config((&request.Vote{}).AppendOp(nil))
	for i, test := range []struct {
		key     int
		version uint64
		second  request.Request // follows a revocation in the same group
		want    bool
	}{
		{1, 0, config(revoke), true},
		{1, 0, change, false},
		{1, 0, request.Request{Kind: request.KindOperation, Op: revoke}, false},
		{1, 1, vote, false},
		{0, 0, change, true},
		{0, 0, vote, false}, // Replicas of earlier releases treat a vote as an invalid request.
		{0, 1, vote, true},
	} {
		a.SetAdministration(request.Administration{
			AdminRules: request.AdminRules{Version: test.version, Quorum: 1}, Admins: []key{key(signer(0).Public())},
		})
		test.second.Number = 2
		g := request.Group{Client: request.AdminClient, Session: 1, Requests: []request.Request{config(revoke), test.second}}
		g.Signature = append(slices.Clone(signer(test.key).Public()), make([]byte, crypto.SignatureSize)...)
		view, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := a.Admits(&view); (err == nil) != test.want {
			t.Errorf("case %d: Admits returned %v, want the opposite decision", i, err)
		}
	}
}
