package execution

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// The golden vectors in server/replica/testdata/results/proposals.txt pin the decisions on proposals. The tests in
// this file check how proposals are stored in the state, and that they respect its limits.

// withQuorum makes clients 0 to 2 the administrators, two of whom must approve.
func withQuorum(c *Config) {
	c.Limits.Signed, c.RulesVersion, c.AdminQuorum, c.MaxClients = true, 1, 2, AdminIDs+100
	c.Admins = []publicKey{keyOfClient(0), keyOfClient(1), keyOfClient(2)}
}

// A council executes the requests of administrators under their own client ids.
type council struct {
	t      *testing.T
	run    func(...request.GroupView) *Output
	number uint64
}

func (c *council) ask(by int, op []byte) string {
	c.number++
	out := c.run(signedBy(c.t, by, request.AdminID(keyOfClient(by)), request.KindConfig, c.number, op))
	if len(out.Blocks) == 0 {
		return "skipped"
	}
	return string(out.Blocks[0].Results[0].Value)
}

func (c *council) grant(by int, g request.Grant) string { return c.ask(by, g.AppendOp(nil)) }

// approve approves the proposal that a result names.
func (c *council) approve(by int, result string) string {
	c.t.Helper()
	text, _, _, _ := rules.WaitingFor(result)
	id, err := request.ParseProposalID(text)
	if err != nil {
		c.t.Fatalf("%q names no proposal", result)
	}
	return c.ask(by, (&request.Vote{Proposal: id}).AppendOp(nil))
}

func TestTheRegisterSurvivesACrashAndTravelsInPieces(t *testing.T) {
	cfg := persistConfig()
	withQuorum(&cfg)
	h := newHost(t, cfg, newKV)
	timing := &lab{t: t}
	c := &council{t: t, run: func(groups ...request.GroupView) *Output {
		timing.Engine = h.Engine
		return h.execute(timing.next(groups...))
	}}
	c.approve(1, c.grant(0, grantFor("desk", 5, request.RightAdmin, 10)))
	for i := range 2 * clienttable.PageSize { // The register's entry wraps around its ring of pages.
		c.grant(5, request.Grant{Name: "shop"})
		c.ask(2, (&request.Vote{Proposal: lastOpen(h.Engine), Withdraw: true}).AppendOp(nil))
		c.grant(2, grantFor(fmt.Sprint("n", i), 9, request.RightRead, 1))
	}
	c.grant(5, grantFor("shop", 6, request.RightSubmit, 7))
	open := c.grant(0, grantFor("alice", 7, request.RightSubmit, 1))
	want, quotas := h.Proposals(true), h.Administration().Quotas
	if len(want) != 2+rules.MaxProposals {
		t.Fatalf("the register has %d proposals, want MaxProposals+2", len(want))
	}

	if got := storedRegister(t, h.Engine); !reflect.DeepEqual(got, h.clients.Register()) {
		t.Errorf("the register was decoded from its piece as %+v, want the original", got)
	}

	for range 3 { // Keep going until a later state has been saved.
		h.settle()
		c.run()
	}
	h.settle()
	h.crash()
	if got := h.Proposals(true); !reflect.DeepEqual(got, want) || !maps.Equal(h.Administration().Quotas, quotas) {
		t.Errorf("after a crash the proposals are %+v, want %+v", got, want)
	}
	if got := c.grant(5, grantFor("till", 8, request.RightSubmit, 4)); !strings.Contains(got, "only 3 are left") {
		t.Errorf("after a crash, the holder's grant gets %q, want a refusal that says 3 ids are left", got)
	}
	if got := c.approve(1, open); got != "granted" {
		t.Errorf("after a crash, the last approval gets %q, want granted", got)
	}
}

func lastOpen(e *Engine) (id request.ProposalID) {
	for _, p := range e.Proposals(false) {
		id = p.ID()
	}
	return id
}

func TestNoAdministratorCanTakeTheClientIDsOfAnother(t *testing.T) {
	l := newLab(t, &echo{}, withQuorum)
	c := &council{t: t, run: l.exec}
	// The grants take all the room that is not reserved for administrators.
	if got := c.approve(1, c.grant(0, grantFor("all", 5, request.RightSubmit, 100))); got != "granted" {
		t.Fatal(got)
	}
	each := rules.AdminIDsEach(3)
	for _, by := range []int{2, 1, 0} {
		var groups []request.GroupView
		for i := range 2 * each {
			groups = append(groups, signedBy(t, by, fmt.Sprint(request.AdminID(keyOfClient(by)), "/", i),
				request.KindOperation, 1, nil))
		}
		if got := len(l.exec(groups...).Blocks); got != each-1 {
			t.Errorf("administrator %d got %d client ids besides its first one, want %d", by, got, each-1)
		}
	}
	if got := c.approve(2, c.grant(1, request.Grant{Name: "all"})); got != "revoked" {
		t.Errorf("an administrator who has used up its other ids gets %q, want revoked", got)
	}
}

func TestARejoinVoidsNoProposal(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) {
		withQuorum(c)
		admins := c.Admins
		memberConfig(c)
		c.Admins, c.Keys = admins, []crypto.PublicKey{{'1'}, {'2'}, {'3'}, {'4'}}
		c.CheckRejoin = func(int, crypto.PublicKey, *request.GroupView) bool { return true }
	})
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return l.runTo(l.lastN+1, groups...) }}
	proposed := c.ask(0, (&request.Change{From: l.SettingsDigest(), Settings: []byte("1234 49")}).AppendOp(nil))
	rejoin, err := (&request.Rejoin{Replica: 3, Incarnation: 2, Nonce: 1}).Group(func([]byte) []byte {
		return make([]byte, request.GroupSignatureSize)
	})
	if err != nil {
		t.Fatal(err)
	}
	next := c.run(rejoin).Executed.Next
	if next == nil {
		t.Fatal("the replica has not rejoined")
	}
	l.runTo(next.Boundary)
	if got := c.approve(1, proposed); !strings.HasPrefix(got, fmt.Sprint("epoch ", next.Number+1)) {
		t.Errorf("after the rejoin, the approval gets %q, want a new epoch", got)
	}
}

// A proposal that omits a pending replica would outlive the epoch, and its approvers would not be shown the replica
// that it omits.
func TestAProposalCannotLeaveOutAReplicaThatIsBeingAdded(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) {
		c.RulesVersion = 1
		memberConfig(c)
		c.Keys = []crypto.PublicKey{{'1'}, {'2'}, {'3'}, {'4'}}
	})
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return l.runTo(l.lastN+1, groups...) }}
	change := func(settings string) string {
		return c.ask(0, (&request.Change{From: l.SettingsDigest(), Settings: []byte(settings)}).AppendOp(nil))
	}
	if got := change("12345 49"); !strings.HasPrefix(got, "epoch") {
		t.Fatal(got)
	}
	if got := change("1234 49"); !strings.Contains(got, "must list at least 5") {
		t.Errorf("a change that omits the new replica gets %q, want a refusal", got)
	}
}
