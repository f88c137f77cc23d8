package execution

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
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
	return consortiumUnder(t, 3)
}

func consortiumUnder(t *testing.T, version uint64) *consortium {
	t.Helper()
	l := newLab(t, &echo{}, func(c *Config) {
		epochConfig(c)
		withQuorum(c)
		c.RulesVersion, c.Agreed = version, ownedSettings("old", "west")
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
		t.Errorf("after %q, shop still has rights, and belongs to %q", got, c.engine.OrganisationOf("shop"))
	}
}

func TestClientsFollowTheKeysOfTheirOrganisationAndNotItsIndex(t *testing.T) {
	for key, want := range map[string]string{"old": "coast", "new": "west"} {
		c := newConsortium(t)
		result := c.approve(1, c.propose(key, "coast", ""))
		if got := c.engine.OrganisationOf("shop"); got != want || !strings.HasPrefix(result, "epoch") {
			t.Errorf("with the %s key (%s), shop belongs to %q, want %q", key, result, got, want)
		}
	}
}

func TestFromVersion7ANamesNextHolderDoesNotGetTheClientsLeftBehind(t *testing.T) {
	for version, want := range map[uint64]string{6: "west", 7: rules.Nobody} {
		c := consortiumUnder(t, version)
		settings := func(key, name string) []byte {
			current := crypto.AppendString(nil, strconv.FormatUint(version, 10))
			return bytes.Replace(ownedSettings(key, name), crypto.AppendString(nil, "3"), current, 1)
		}

		// The name west disappears while its clients keep their rights, and then coast takes it.
		c.engine.recordBreak(request.ActSeal, settings("new", "coast"), settings("new", "west"))
		if got := c.engine.OrganisationOf("shop"); got != want {
			t.Errorf("under version %d, shop belongs to %q, want %q", version, got, want)
		}
	}
}

func TestAChangeCannotPretendToRevokeClients(t *testing.T) {
	if got := newConsortium(t).propose("new", "coast", "vvest"); !strings.Contains(got, "there is no organisation") {
		t.Errorf("revoking the clients of an unknown organisation got %q, want a refusal", got)
	}
}

func TestGrantsAreGuardedFromVersion4On(t *testing.T) {
	for name, test := range map[string]struct {
		run           func(c *consortium) string
		before, after string
	}{
		"a key that has revoked itself": {func(c *consortium) string {
			c.run(signedBy(t, 6, request.RevocationID(keyOfClient(6), "shop"), request.KindConfig, 1, revocationOf("shop")))
			return c.grant(5, grantFor("store", 6, request.RightSubmit, 1))
		}, "granted", `ERROR this key has revoked itself, so it may have been stolen: grant "store" to a new key`},
		"a holder that has revoked itself": {func(c *consortium) string {
			c.grant(5, request.Grant{Name: "desk"})
			return c.grant(0, grantFor("desk", 5, request.RightAdmin, 10))
		}, "approvals", "has revoked itself"},
		"a key that somebody else has revoked": {func(c *consortium) string {
			c.grant(5, request.Grant{Name: "shop"})
			return c.grant(5, grantFor("shop", 6, request.RightSubmit, 1))
		}, "granted", "granted"},
		"the holder's own organisation": {func(c *consortium) string {
			return c.grant(5, grantFor("west", 7, request.RightSubmit, 1))
		}, "granted", "granted"},
		"another organisation": {func(c *consortium) string {
			c.approve(1, c.propose("new", "coast", ""))
			return c.grant(5, grantFor("C0ast", 7, request.RightSubmit, 1))
		}, "granted",
			`ERROR the name "C0ast" could be mistaken for the organisation coast, so only the administrators can grant it`},
		"a renamed organisation": {func(c *consortium) string {
			late := grantFor("late", 7, request.RightSubmit, 1)
			proposal := c.ask(0, request.Note{Organisation: "west"}.Wrap(late.AppendOp(nil)))
			c.approve(1, c.propose("old", "far-west", ""))
			return c.approve(1, proposal)
		}, "there is no organisation", "is void"},
	} {
		for version, want := range map[uint64]string{3: test.before, 4: test.after} {
			if got := test.run(consortiumUnder(t, version)); !strings.Contains(got, want) {
				t.Errorf("%s, under version %d: got %q, want %q", name, version, got, want)
			}
		}
	}
}
