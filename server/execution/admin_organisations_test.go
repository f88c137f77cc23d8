package execution

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/message"
)

// ownedSettings returns settings that hold only the key of replica 3 and the name of its organisation.
func ownedSettings(key, name string) []byte {
	b := crypto.AppendU32(nil, 3)
	for _, s := range []string{rules.RulesVersionName, "3", "nodes[3].key", key, rules.OrganisationsName, name + "=3"} {
		b = crypto.AppendString(b, s)
	}
	return b
}

// A consortium starts with the organisation west, whose holder desk has granted the name shop.
type consortium struct {
	council
	engine *Engine
}

func newConsortium(t *testing.T) *consortium {
	t.Helper()
	l := newLab(t, &echo{}, func(c *Config) {
		epochConfig(c)
		withQuorum(c)
		c.RulesVersion, c.Agreed = 3, ownedSettings("old", "west")
		c.Settle = func([]byte) (message.Params, error) { return c.Params, nil }
	})
	run := func(groups ...request.GroupView) *Output { return l.runTo(l.lastN+1, groups...) }
	c, desk := &consortium{council{t: t, run: run}, l.Engine}, grantFor("desk", 5, request.RightAdmin, 10)
	c.approve(1, c.ask(0, request.Note{Organisation: "west"}.Wrap(desk.AppendOp(nil))))
	if got := c.grant(5, grantFor("shop", 6, request.RightSubmit, 1)); got != "granted" {
		t.Fatalf("the holder's grant got %q", got)
	}
	return c
}

// propose proposes a key and an organisation for replica 3, and the revocation of the clients of leaves.
func (c *consortium) propose(key, name, leaves string) string {
	change := request.Change{From: c.engine.SettingsDigest(), Settings: ownedSettings(key, name)}
	return c.ask(0, request.Note{Organisation: leaves}.Wrap(change.AppendOp(nil)))
}

func TestTheClientsOfARevokedHolderLeaveWithTheirRenamedOrganisation(t *testing.T) {
	c := newConsortium(t)
	c.grant(5, request.Grant{Name: "desk"})
	if c.engine.clients.GrantOf("desk").Rights != 0 {
		t.Fatal("the holder could not revoke itself")
	}
	c.approve(1, c.propose("old", "far-west", ""))
	if got := c.approve(1, c.propose("new", "coast", "far-west")); c.engine.clients.GrantOf("shop").Rights != 0 {
		t.Errorf("after %q, shop still has rights, and belongs to %q", got, OrganisationOf(c.engine, "shop"))
	}
}

func TestClientsFollowTheKeysOfTheirOrganisationAndNotItsIndex(t *testing.T) {
	for key, want := range map[string]string{"old": "coast", "new": "west"} {
		c := newConsortium(t)
		result := c.approve(1, c.propose(key, "coast", ""))
		if got := OrganisationOf(c.engine, "shop"); got != want || !strings.HasPrefix(result, "epoch") {
			t.Errorf("with the %s key (%s), shop belongs to %q, want %q", key, result, got, want)
		}
	}
}

func TestAChangeCannotPretendToRevokeClients(t *testing.T) {
	if got := newConsortium(t).propose("new", "coast", "vvest"); !strings.Contains(got, "there is no organisation") {
		t.Errorf("revoking the clients of an unknown organisation got %q, want a refusal", got)
	}
}
