//go:build !quick

package command

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestSpacesAreRehearsedApprovedListedAndAudited(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 4\nrules_version: 3\nstate_machine: kv")
		set := func(more ...string) []string {
			return append([]string{"space", "set", "n/", "--write", "north", "--quota", "100"}, more...)
		}
		for _, key := range []string{"a", "b", "n/a"} {
			r.want(t, exitOK, "submit", "--client", "admin", "put "+key+" "+strings.Repeat("v", 80))
		}
		wantAll(t, r.want(t, exitOK, set("--dry-run")...), "the 2 keys outside", "no grant yet")
		r.wants(t, exitOK, "no spaces", "space", "list")
		r.want(t, exitUsage, set("--quota", "much")...)
		r.want(t, exitUsage, set("--write", "admin")...)
		r.want(t, exitUsage, set("--write", "west, south")...)
		r.keyWith(t, "reader", "query")
		r.wants(t, exitOK, `"reader", which cannot write`, set("--write", "reader", "--dry-run")...)
		r.wants(t, exitOK, "no wildcards", "space", "set", "n/*", "--write", "north", "--quota", "100", "--dry-run")
		r.wants(t, exitOK, "space set: give the space", set()...)
		r.wants(t, exitOK, "91%", "space", "list")
		r.wants(t, exitOK, "quota_nearly_full", "status", "--json")
		r.want(t, exitOK, set("--quota", "900MiB")...)
		r.wants(t, exitApplication, "the quotas would add up", "member", "set", "max_state_bytes=800MiB", "--json")

		second := filepath.Join(t.TempDir(), "admin.pem")
		r.want(t, exitOK, "member", "set", "admins="+r.Config.Admins[0]+","+keyFile(t, second), "admin_quorum=2", "--write")
		id := regexp.MustCompile("[0-9a-f]{64}").FindString(r.want(t, exitProposed, "space", "remove", "n/"))
		r.wants(t, exitOK, "no space is left", "proposals")
		r.want(t, exitProposed, "grant", "south", keyFile(t, filepath.Join(t.TempDir(), "south.pem")))
		r.want(t, exitProposed, "grant", "west", keyFile(t, filepath.Join(t.TempDir(), "west.pem")), "--rights", "query")
		synctest.Wait()
		list, err := pbftv1.NewProposalServiceClient(r.Conn(0)).ListProposals(t.Context(), &pbftv1.ListProposalsRequest{})
		if all := list.GetProposals(); len(all) != 3 || all[0].GetId() != id {
			t.Errorf("a request without options gets %v (%v), want the space and both grants", all, err)
		}
		r.wants(t, exitOK, "space removed", "approve", id, "--key", second)
		wantAll(t, r.want(t, exitOK, "audit"), "quota: 100 -> 943718400", `prefix: "n/" -> (none)`)
	})
}

func TestAKeyThatMayOnlySubmitListsOnlyItsOwnSpaces(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 3\nstate_machine: kv")
		key := filepath.Join(t.TempDir(), "north.pem")
		r.want(t, exitOK, "grant", "north", "--key-file", key, "--rights", "submit")
		r.want(t, exitOK, "space", "set", "n/", "--write", "north", "--quota", "100")
		r.want(t, exitOK, "space", "set", "s/", "--write", "south", "--quota", "100")

		list := r.want(t, exitOK, "space", "list", "--key", key)
		if !strings.Contains(list, `"n/"`) || strings.Contains(list, "south") {
			t.Errorf("north got this list, want only its own space:\n%s", list)
		}
	})
}

func TestSpacesInEtcdLeaveRoomForHistoryAndGuardTheRevision(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 3\nstate_machine: etcd")
		r.want(t, exitOK, "bump-revision", "5", "--client", "admin")
		r.want(t, exitApplication, "space", "set", "n/", "--write", "north", "--quota", "385MiB")
		r.wants(t, exitOK, "the 0 keys outside", "space", "set", "n/", "--write", "north", "--quota", "384MiB")
		r.want(t, exitApplication, "bump-revision", "5", "--client", "admin")
	})
}
