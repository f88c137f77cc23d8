package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func spaceOp(prefix string, quota int, writers ...string) []byte {
	return (&request.Space{Prefix: prefix, Quota: quota, Writers: writers}).AppendOp(nil)
}

func spacesCouncil(t *testing.T, version uint64, quorum int) (*lab, *council) {
	l := newLab(t, newKV(), func(c *Config) {
		withQuorum(c)
		c.RulesVersion, c.AdminQuorum, c.MaxStateBytes, c.MaxClients = version, quorum, 1000, 4*AdminIDs
	})
	return l, &council{t: t, run: l.exec}
}

// The results are replicated state, so this test spells them out.
func TestTheResultsForSpacesAreFrozen(t *testing.T) {
	_, c := spacesCouncil(t, 2, 1)
	want := func(op []byte, result string) {
		t.Helper()
		if got := c.ask(0, op); got != result {
			t.Fatalf("got %q, want %q", got, result)
		}
	}
	want(spaceOp("a/", 1, "n"),
		"ERROR spaces need rules_version 3, but the cluster has 2: raise it as docs/upgrade.md describes")
	_, c = spacesCouncil(t, 3, 1)
	want(spaceOp("a/", 600, "n"), "space set")
	want(spaceOp("", 1, "n"), `ERROR the prefix "" overlaps the space "a/": no prefix may begin with another`)
	want(spaceOp("a/b", 1, "n"), `ERROR the prefix "a/b" overlaps the space "a/": no prefix may begin with another`)
	want(spaceOp("b/", 401, "n"), "ERROR the quotas would add up to 1001 bytes, but a max_state_bytes of 1000 leaves "+
		"room for 1000: lower a quota, or choose a higher max_state_bytes")
	for i := range rules.MaxSpaces - 1 {
		want(spaceOp(fmt.Sprint(i, "/"), 1, "n"), "space set")
	}
	want(spaceOp("b/", 1, "n"), "ERROR a cluster may have at most 256 spaces: remove one first")
	want(spaceOp("7/", 0), "space removed")
	want(spaceOp("7/", 0), `ERROR there is no space with the prefix "7/"`)
	want(spaceOp("b/", 1, "n"), "space set")
	want(spaceOp("a/", 0), "space removed")
}

func TestAHolderCannotObtainTheNameOfAWriter(t *testing.T) {
	for quorum := 1; quorum <= 2; quorum++ {
		l, c := spacesCouncil(t, 3, quorum)
		enact := func(result string) {
			if quorum > 1 {
				c.approve(1, result)
			}
		}
		want := func(g request.Grant, result string) {
			t.Helper()
			rehearsed := resultOf(result, l.Rehearse(&request.ConfigOp{Grant: g}, keyOfClient(5), 0).Rejection)
			if got := c.grant(5, g); !strings.Contains(got, result) || got != rehearsed {
				t.Errorf("quorum %d, name %s: got %q, and %q in a dry run, want %q", quorum, g.Name, got, rehearsed, result)
			}
		}
		submit := func(name string, key int) request.Grant { return grantFor(name, key, request.RightSubmit, 1) }
		enact(c.grant(0, grantFor("desk", 5, request.RightAdmin, 10)))
		enact(c.grant(0, submit("north", 6)))
		want(submit("shop", 7), "granted")
		want(submit("till", 8), "granted")
		const reserved = `is listed as a writer of the space "n/", so only the administrators may make this grant or ` +
			"revocation"
		proposed := c.ask(0, spaceOp("n/", 1, "north", "shop", "unused"))
		want(submit("unused", 9), reserved)
		enact(proposed)
		enact(c.ask(0, spaceOp("d/", 1, "desk", "till")))
		want(submit("unused", 9), reserved)
		want(submit("shop", 9), reserved)
		want(submit("north", 9), "ERROR")
		want(request.Grant{Name: "north"}, "ERROR")
		want(request.Grant{Name: "shop"}, "revoked")
		want(submit("till", 9), "granted")
		if got := c.ask(5, spaceOp("n/", 1, "desk")); got != "skipped" {
			t.Errorf("a holder that sets a space gets %q", got)
		}
	}
}

func TestAHolderCannotObtainTheNameOfAWritersManager(t *testing.T) {
	_, c := spacesCouncil(t, 3, 1)
	c.grant(0, grantFor("desk", 5, request.RightAdmin, 10))
	c.grant(0, grantFor("rival", 6, request.RightAdmin, 10))
	c.grant(5, grantFor("shop", 7, request.RightSubmit, 1))
	c.ask(0, spaceOp("n/", 1, "shop"))
	const want = `ERROR "desk" manages a writer of the space "n/", so only the administrators may make this grant`
	newKey := grantFor("desk", 8, request.RightAdmin, 10)
	if rival, own := c.grant(6, newKey), c.grant(5, newKey); rival != want || own != "granted" {
		t.Errorf("another holder got %q, and the manager itself %q", rival, own)
	}
}

func TestASpaceVoidsOnlyTheProposalsForItsPrefix(t *testing.T) {
	_, c := spacesCouncil(t, 3, 2)
	stale, other := c.ask(2, spaceOp("a/", 1, "m")), c.ask(2, spaceOp("b/", 1, "m"))
	c.approve(1, c.ask(0, spaceOp("a/", 1, "n")))
	if stale, other = c.approve(1, stale), c.approve(1, other); !strings.Contains(stale, "void") || other != "space set" {
		t.Errorf("the approvals got %q and %q, want only the first to be void", stale, other)
	}
}
