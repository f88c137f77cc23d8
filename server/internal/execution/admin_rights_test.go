package execution

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// withHolder returns a cluster under the given rules in which client 1 holds the admin right.
func withHolder(t *testing.T, version uint64) *authority {
	a := &authority{lab: newLab(t, &echo{}, func(c *Config) {
		signedConfig(c)
		c.RulesVersion = version
	})}
	if got := a.ask(0, grantFor("desk", 1, request.RightAdmin, 4)); got != "granted" {
		t.Fatal(got)
	}
	return a
}

func (a *authority) wantUnder(by int, id string, number uint64, op []byte, want string) {
	a.t.Helper()
	got := "skipped"
	if out := a.exec(signedBy(a.t, by, id, request.KindConfig, number, op)); len(out.Blocks) > 0 {
		got = string(out.Blocks[0].Results[0].Value)
	}
	if !strings.Contains(got, want) {
		a.t.Errorf("request %d of %q: got %q, want %q", number, id, got, want)
	}
}

func revocationOf(name string) []byte { return (&request.Grant{Name: name}).AppendOp(nil) }

// grabIDs lets the holder take as many client ids as it can, and returns how many the name "admin" then has.
func (a *authority) grabIDs() int {
	for i := range AdminIDs / 64 {
		var groups []request.GroupView
		for k := range 64 {
			id := fmt.Sprint(request.AdminID(keyOfClient(1)), "/", i, k)
			groups = append(groups, signedBy(a.t, 1, id, request.KindConfig, 1, revocationOf("x")))
		}
		a.exec(groups...)
	}
	return a.IDs()["admin"]
}

func TestAHolderCannotUseUpTheAdministratorsIDsOrNumbers(t *testing.T) {
	a, own := withHolder(t, 3), request.AdminID(keyOfClient(0))
	a.wantUnder(1, "admin", request.MaxNumber, revocationOf("x"), "skipped")
	a.wantUnder(1, "admin", 100_000, revocationOf("x"), "skipped")
	a.wantUnder(1, "admin/load", 1, revocationOf("x"), "skipped")
	a.wantUnder(1, own, 1, revocationOf("x"), "skipped")
	a.wantUnder(1, "admin", 5, revocationOf("x"), "no rights")
	if got := a.grabIDs(); got != request.MaxHolderPool {
		t.Errorf("the holder has brought the ids to %d, want %d", got, request.MaxHolderPool)
	}
	a.wantUnder(0, own, 1, revocationOf("desk"), "revoked")
	if got := a.out.Executed.Revoked; slices.Contains(got, "admin") || slices.Contains(got, own+"/") {
		t.Errorf("revoking a holder drops the administrator's pending requests: %q", got)
	}
}

// The backups count a group beyond a quota as service to the owner of its id, and remember that owner. A lying primary
// must not get that for ids which no correct replica admits, since it could invent any number of them.
func TestOnlyIDsThatAHolderMayUseCountAsBeyondItsQuota(t *testing.T) {
	a := withHolder(t, 3)
	for _, c := range []struct {
		id        string
		overQuota bool
	}{
		{"admin", true},
		{"admin/load", true},
		{request.AdminID(keyOfClient(0)), false},
		{request.AdminID(request.Key{7}), false},
	} {
		e := a.exec(signedBy(t, 1, c.id, request.KindConfig, request.MaxNumber, revocationOf("x"))).Executed
		if len(e.Skipped) != 1 || (len(e.OverQuota) == 1) != c.overQuota {
			t.Errorf("%s: skipped %v, of which %v are beyond a quota; want that to be %t",
				c.id, e.Skipped, e.OverQuota, c.overQuota)
		}
	}
}

func TestALockedOutAdministratorRecoversUnderTheOldRules(t *testing.T) {
	a, own := withHolder(t, 2), request.AdminID(keyOfClient(0))
	a.wantUnder(1, "admin", request.MaxNumber, revocationOf("x"), "no rights")
	a.grabIDs()
	a.wantUnder(0, own, 1, revocationOf("desk"), "skipped")
	a.wantUnder(1, request.AdminID(keyOfClient(1)), 1, request.Rescue(revocationOf("x")), "skipped")
	a.wantUnder(0, own, 1, request.Rescue(revocationOf("desk")), "revoked")
}

func TestTheOldRulesHaveNoNarrowRightsOrSelfRevocation(t *testing.T) {
	a := withHolder(t, 2)
	a.wantUnder(0, "admin", 9, new(grantFor("x", 2, request.RightQuery, 1)).AppendOp(nil), "need rules_version 3")
	a.wantUnder(1, request.RevocationID(keyOfClient(1), "desk"), 1, revocationOf("desk"), "skipped")
}

func TestAThiefCannotKeepAKeyFromRevokingItself(t *testing.T) {
	a, alice := withHolder(t, 3), grantFor("alice", 2, request.RightSubmit, 1)
	a.ask(1, alice)
	id, entries := request.RevocationID(alice.Key, "alice"), a.Clients()
	a.exec(signedBy(t, 2, "alice", request.KindOperation, request.MaxNumber, nil))
	a.wantUnder(2, id, request.MaxNumber, revocationOf("desk"), "skipped")
	a.wantUnder(2, id, request.MaxNumber, alice.AppendOp(nil), "skipped")
	a.wantUnder(2, request.RevocationID(alice.Key, "desk"), 1, revocationOf("desk"), "skipped")
	a.wantUnder(2, id, 7, revocationOf("alice"), "revoked")
	if a.order(2, "alice") || a.Clients() != entries || a.clients.Register().Managers["alice"] != "desk" {
		t.Error("the revocation has left the key its rights, taken a client id, or changed the name's manager")
	}
	a.ask(1, alice)
	a.wantUnder(2, id, 7, revocationOf("alice"), "skipped") // This is a replay.
	a.wantUnder(2, id, 8, revocationOf("alice"), "revoked")
}

func TestASelfRevocationVoidsOnlyTheProposalsForItsKey(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, func(c *Config) {
		withQuorum(c)
		c.RulesVersion = 3
	})}
	c := &council{t: t, run: a.exec}
	c.approve(1, c.grant(0, grantFor("alice", 5, request.RightSubmit, 1)))
	stolen := c.grant(0, grantFor("alice", 5, request.RightSubmit, 2))
	fresh := c.grant(0, grantFor("alice", 6, request.RightSubmit, 1))
	a.wantUnder(5, request.RevocationID(keyOfClient(5), "alice"), 1, revocationOf("alice"), "revoked")
	if got := c.approve(1, stolen); !strings.Contains(got, "is void") {
		t.Errorf("approving the stolen key: got %q, want a void proposal", got)
	}
	if got := c.approve(1, fresh); got != "granted" {
		t.Errorf("approving a new key: got %q, want granted", got)
	}
}

func TestNarrowRightsAreStoredOutsideTheClientTable(t *testing.T) {
	cfg := persistConfig()
	signedConfig(&cfg)
	cfg.RulesVersion = 3
	h := newHost(t, cfg, newKV)
	timing := &lab{t: t}
	c := &council{t: t, run: func(groups ...request.GroupView) *Output {
		timing.Engine = h.Engine
		x := timing.next(groups...)
		x.Checkpoint = true
		return h.execute(x)
	}}
	for _, rights := range []request.Rights{request.RightQuery, request.RightSubmit | request.RightBackup, 0} {
		c.grant(0, grantFor("alice", 5, rights, 1))
		for range 3 { // Keep going until a later state has been saved.
			c.run()
			h.settle()
		}
		h.crash()
		g := h.clients.GrantOf("alice")
		indexed := h.clients.RevokesItself(&request.Grant{Name: "alice"}, keyOfClient(5), h.latestParams())
		if g.Rights != rights || indexed != (rights != 0) {
			t.Errorf("after a crash, the rights are %q (indexed: %t), want %q", g.Rights, indexed, rights)
		}
		if stored := g.Append(nil)[len(g.Key)]; stored > 7 {
			t.Errorf("the stored rights are %d, which release 0.3 refuses", stored)
		}
	}
}
