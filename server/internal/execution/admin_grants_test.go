package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// keyOfClient returns the key of client i. Client 0 is the administrator listed in the configuration.
func keyOfClient(i int) (k publicKey) {
	copy(k[:], crypto.DevelopmentSigner(crypto.ClusterID{1}, i).Public())
	return k
}

// signedBy returns a group that names the key of client i. The signature itself is not valid, but execution does not
// check it, because a replica verifies signatures when it receives a batch.
func signedBy(t testing.TB, i int, client string, kind request.Kind, number uint64, op []byte) request.GroupView {
	t.Helper()
	key := keyOfClient(i)
	return view(t, &request.Group{
		Client: client, Session: 1, Signature: append(key[:], make([]byte, crypto.SignatureSize)...),
		Requests: []request.Request{{Number: number, Kind: kind, Op: op, ClientTime: request.NoClientTime}},
	})
}

func signedConfig(c *Config) {
	c.Limits.Signed, c.Admins, c.MaxClients = true, []publicKey{keyOfClient(0)}, 84+AdminIDs
}

// authority is a lab with helpers for ordering grants.
type authority struct {
	*lab
	number uint64
}

func (a *authority) ask(by int, g request.Grant) string {
	a.t.Helper()
	a.number++
	out := a.exec(signedBy(a.t, by, "admin", request.KindConfig, a.number, g.AppendOp(nil)))
	if len(out.Blocks) == 0 {
		return "skipped"
	}
	return string(out.Blocks[0].Results[0].Value)
}

func grantFor(name string, i int, r request.Rights, ids uint32) request.Grant {
	return request.Grant{Name: name, Key: keyOfClient(i), Rights: r, IDs: ids}
}

// order submits one operation and reports whether it was executed.
func (a *authority) order(by int, client string) bool {
	a.t.Helper()
	a.number++
	out := a.exec(signedBy(a.t, by, client, request.KindOperation, a.number, []byte("x")))
	if skipped := len(out.Executed.Skipped) == 1; skipped == (len(out.Blocks) == 1) || skipped == a.ran()[0] {
		a.t.Fatalf("inconsistent outcome: skipped %v, %d blocks, executed %v", out.Executed.Skipped, len(out.Blocks), a.ran())
	}
	return len(out.Blocks) == 1
}

func TestAClientCanDoOnlyWhatItWasGranted(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, signedConfig)}
	submit := request.RightSubmit
	for _, step := range []struct {
		by   int
		ask  request.Grant // the grant to ask for, unless its name is empty
		as   string        // otherwise, the client id under which to submit an operation
		want string
	}{
		{by: 1, as: "alice", want: "skipped"},
		{by: 1, ask: grantFor("alice", 1, submit, 2), want: "skipped"}, // Clients cannot grant themselves rights.
		{by: 0, ask: grantFor("alice", 1, submit, 2), want: "granted"},
		{by: 1, as: "alice", want: "counts"},
		{by: 1, as: "alice/1", want: "counts"},
		{by: 1, as: "alice/2", want: "skipped"}, // one id too many
		{by: 1, as: "alice/1", want: "counts"},
		{by: 2, as: "alice", want: "skipped"},
		{by: 0, as: "alice", want: "skipped"},
		{by: 0, ask: grantFor("bob", 1, submit, 1),
			want: `ERROR the key belongs to "alice": revoke that name, or make another key`},
		{by: 0, ask: grantFor("bob", 2, request.RightRead, 1), want: "granted"},
		{by: 2, as: "bob", want: "skipped"}, // bob may only read.
		{by: 2, ask: grantFor("eve", 3, submit, 1), want: "skipped"},
		{by: 0, ask: grantFor("bob", 2, request.RightAdmin, 1), want: "granted"},
		{by: 2, ask: grantFor("eve", 3, submit, 1), want: "granted"},
		{by: 0, ask: grantFor("alice", 4, submit, 2), want: "granted"}, // a new key for the same name
		{by: 1, as: "alice", want: "skipped"},
		{by: 4, as: "alice", want: "counts"},
		{by: 0, ask: request.Grant{Name: "alice"}, want: "revoked"},
		{by: 4, as: "alice", want: "skipped"},
		{by: 0, ask: request.Grant{Name: "alice"}, want: `ERROR nothing is granted to "alice"`},
		{by: 0, ask: grantFor("dave", 1, submit, 81),
			want: "ERROR 81 client ids for \"dave\" are too many: all names together may have 1108 (max_clients), 80 are left"},
		{by: 0, ask: grantFor("dave", 1, submit, 80), want: "granted"},
	} {
		var got string
		if step.ask.Name != "" {
			got = a.ask(step.by, step.ask)
		} else {
			got = map[bool]string{true: "counts", false: "skipped"}[a.order(step.by, step.as)]
		}
		if got != step.want {
			t.Fatalf("step %+v: got %s", step, got)
		}
	}
}

// A faulty replica has kept a request that Alice signed, and replays it.
func TestARevokedRequestIsNeverExecutedAgain(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, signedConfig)}
	grant := grantFor("alice", 1, request.RightSubmit, 2)
	old := signedBy(t, 1, "alice", request.KindOperation, 7, []byte("pay"))
	a.ask(0, grant)
	a.exec(old)
	a.ask(0, request.Grant{Name: "alice"})
	a.ask(0, grant)
	out := a.exec(old)
	if a.ran()[0] || len(out.Blocks) != 1 || out.Blocks[0].Results[0].N != 2 {
		t.Errorf("replay: executed %v with blocks %+v, want only the stored result from batch 2", a.ran(), out.Blocks)
	}
}

// All replicas authorise a batch by the state before it.
func TestAGrantAppliesFromTheNextBatch(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, signedConfig)}
	grant := grantFor("alice", 1, request.RightSubmit, 1)
	out := a.exec(
		signedBy(t, 0, "admin", request.KindConfig, 1, grant.AppendOp(nil)),
		signedBy(t, 1, "alice", request.KindOperation, 1, []byte("early")))
	if !slices.Equal(out.Executed.Skipped, []int{1}) || !slices.Equal(a.ran(), []bool{true, false}) {
		t.Errorf("skipped %v and executed %v, want only the second group to be skipped", out.Executed.Skipped, a.ran())
	}
	if len(out.Grants) != 1 || out.Grants[0] != grant || len(out.Executed.Revoked) != 0 {
		t.Errorf("granted %+v and revoked %v, want just the one grant", out.Grants, out.Executed.Revoked)
	}
	revoke := request.Grant{Name: "alice"}
	out = a.exec(
		signedBy(t, 0, "admin", request.KindConfig, 2, revoke.AppendOp(nil)),
		signedBy(t, 1, "alice", request.KindOperation, 1, []byte("in time")))
	if len(out.Executed.Skipped) != 0 || !slices.Contains(out.Executed.Revoked, "alice") {
		t.Errorf("skipped %v and revoked %v, want nothing skipped and alice revoked",
			out.Executed.Skipped, out.Executed.Revoked)
	}
}

// The new ids in a batch count towards the limit for later groups in the same batch.
func TestTwoIDsTooManyInOneBatch(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, signedConfig)}
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 3)) // The name itself counts as one id.
	var groups []request.GroupView
	for _, id := range []string{"alice/1", "alice/1", "alice/2", "alice/3", "alice/1", "alice/4", "alice"} {
		groups = append(groups, signedBy(t, 1, id, request.KindOperation, uint64(len(groups)), []byte("x")))
	}
	if out := a.exec(groups...); !slices.Equal(out.Executed.Skipped, []int{3, 5}) {
		t.Errorf("skipped %v, want the groups of alice/3 and alice/4", out.Executed.Skipped)
	}
}

func TestSkippedGroupsLeaveNoTrace(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, signedConfig)}
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 3))
	before := a.exec().State.ClientsRoot
	for _, by := range []int{2, 0} { // A faulty replica submits Alice's name with another key.
		if a.order(by, "alice") {
			t.Error("an operation signed with the wrong key was executed")
		}
	}
	if after := a.exec().State.ClientsRoot; after != before {
		t.Error("the client table changed")
	}
}

// A client's grant must be included both in its piece for a transfer and in its record on disk.
func TestGrantsTravelAndSurvive(t *testing.T) {
	cfg := persistConfig()
	signedConfig(&cfg)
	h := newHost(t, cfg, newKV)
	lab := &lab{Engine: h.Engine, t: t}
	run := func(groups ...request.GroupView) *Output {
		x := lab.next(groups...)
		x.Checkpoint = true
		return h.execute(x)
	}
	grant, second := grantFor("alice", 1, request.RightSubmit, 3), grantFor("bob", 2, request.RightRead, 1)
	run(signedBy(t, 0, "admin", request.KindConfig, 1, grant.AppendOp(nil)))
	run(signedBy(t, 1, "alice", request.KindOperation, 1, []byte("put a b")))
	run(signedBy(t, 0, "admin", request.KindConfig, 2, second.AppendOp(nil)))
	want := h.Grants()
	if len(want) != 2 || want[0] != grant || want[1] != second {
		t.Fatalf("the grants are %+v, want those of alice and bob", want)
	}
	for range 3 { // Keep going until a later state has been saved.
		h.settle()
		run()
	}
	h.settle()
	h.crash()
	if got := h.Grants(); !slices.Equal(got, want) {
		t.Errorf("after a crash, the grants are %+v, want %+v", got, want)
	}

}
