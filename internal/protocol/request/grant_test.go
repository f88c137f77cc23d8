package request

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func testGrant() Grant {
	g := Grant{Name: "alice", Rights: RightSubmit | RightRead, IDs: 16}
	copy(g.Key[:], crypto.DevelopmentSigner(testCluster, 1).Public())
	return g
}

func TestGrantsAndRevocationsAreReadBack(t *testing.T) {
	g := testGrant()
	revoked := Grant{Name: "alice"}
	for _, want := range []Grant{g, revoked} {
		if got, err := ParseGrant(want.AppendOp(nil)); err != nil || got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	if got, err := ReadGrant("alice", g.Append(nil)); err != nil || got != g {
		t.Errorf("got %+v, %v, want %+v", got, err, g)
	}
}

func TestGrantsThatWouldMeanNothingAreRefused(t *testing.T) {
	for _, test := range []struct {
		change func(*Grant)
		want   string
	}{
		{func(g *Grant) { g.Name = "" }, "0 bytes"},
		{func(g *Grant) { g.Name = "alice/1" }, "must not contain a slash"},
		{func(g *Grant) { g.Name = "admin" }, "reserved for the cluster"},
		{func(g *Grant) { g.Name = "member" }, "reserved for the cluster"},
		{func(g *Grant) { g.IDs = 0 }, "0 client ids: the number must be between 1 and 65536"},
		{func(g *Grant) { g.IDs = MaxIDs + 1 }, "65537 client ids"},
		{func(g *Grant) { g.Key = [32]byte{1} }, "small order"},
		{func(g *Grant) { g.Key = [32]byte{2} }, "not on the curve"},
	} {
		g := testGrant()
		test.change(&g)
		if _, err := ParseGrant(g.AppendOp(nil)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: got error %v, want %q", g, err, test.want)
		}
	}
	g := testGrant()
	for _, op := range [][]byte{nil, {3}, append(g.AppendOp(nil), 0), g.AppendOp(nil)[:20]} {
		if _, err := ParseGrant(op); err == nil {
			t.Errorf("%x was accepted as a grant", op)
		}
	}
}

func TestRightsAreWrittenAsTheyAreRead(t *testing.T) {
	for r := Rights(1); r != 0; r++ {
		if got, err := ParseRights(strings.ToUpper(r.String())); err != nil || got != r {
			t.Errorf("the rights %s were read back as %s, %v", r, got, err)
		}
	}
	if _, err := ParseRights("submit,write"); err == nil ||
		!strings.Contains(err.Error(), `unknown right "write": the rights are submit, read, admin`) {
		t.Error(err)
	}
}

func TestAClientIDBelongsToTheNameBeforeItsSlash(t *testing.T) {
	for id, want := range map[string]string{"alice": "alice", "alice/1": "alice", "alice/1/2": "alice", "/x": ""} {
		if got := NameOf(id); got != want {
			t.Errorf("%q belongs to %q, want %q", id, got, want)
		}
	}
}

func FuzzParseGrant(f *testing.F) {
	g := testGrant()
	f.Add(g.AppendOp(nil))
	f.Fuzz(func(t *testing.T, op []byte) {
		g, err := ParseGrant(op)
		if err != nil {
			return
		}
		if again, err := ParseGrant(g.AppendOp(nil)); err != nil || again != g {
			t.Errorf("%x was parsed as %+v, but a round trip gave %+v, %v", op, g, again, err)
		}
	})
}
