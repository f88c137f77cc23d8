//go:build !quick

package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

const updatable = "ckpt_interval: 4\nrules_version: 4\nstate_machine: kv"

// twoApprovers adds two administrators, and makes every later change need two approvals.
func (r *running) twoApprovers(t *testing.T) (author, approver actor) {
	author = r.newActor(t, "admin")
	approver = r.newActor(t, "admin")
	r.want(t, exitOK, "member", "set", setAdmins(author, approver)+","+r.Config.Admins[0], "admin_quorum=2", "--write")
	return author, approver
}

func TestAnUpdateOfAGrantChangesOnlyWhatItNames(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, updatable)
		old := r.newActor(t, "monitor")
		r.want(t, exitOK, "grant", "monitor", old.key, "--rights", "metrics", "--ids", "4")

		renewed := filepath.Join(t.TempDir(), "new.pem")
		r.wants(t, exitOK, "rights metrics and 4 client ids", "grant", "monitor", "--update", "--key-file", renewed)
		r.wants(t, exitOK, "rights metrics and 32 client ids", "grant", "monitor", "--update", "--ids", "32")
		r.wants(t, exitRefused, "its rights are metrics", "submit", "put a b", "--key", renewed)
		r.wants(t, exitOK, "unchanged", "grant", "monitor", "--update", "--ids", "32", "--json")
		r.wants(t, exitOK, "rights submit and 32 client ids", "grant", "monitor", "--update", "--rights", "submit")
		r.want(t, exitOK, "submit", "put a b", "--key", renewed)
		old.wants(t, exitRefused, "", "submit", "put a b")

		r.wants(t, exitUsage, "something to change", "grant", "monitor", "--update")
		r.wants(t, exitUsage, "between 1 and", "grant", "monitor", "--update", "--ids", "0")
		r.wants(t, exitUsage, "the key is empty", "grant", "monitor", "", "--update")
		r.wants(t, exitApplication, "no grant to update", "grant", "stranger", old.key, "--update")
		r.wants(t, exitUsage, "got a private key", "revoke", "MC4CAQAwBQYDK2VwBCIEI"+strings.Repeat("A", 43))
		r.want(t, exitOK, "revoke", "monitor")
		r.wants(t, exitApplication, "no grant to update", "grant", "monitor", old.key, "--update")
		r.wants(t, exitOK, "gains the rights query", "grant", "monitor", old.key, "--rights", "query")
	})
}

func TestAWholeGrantTellsItsAuthorAndTheApproversWhatItAdds(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, updatable)
		r.want(t, exitOK, "grant", "monitor", r.newActor(t, "monitor").key, "--rights", "metrics", "--ids", "4")
		author, approver := r.twoApprovers(t)
		renewed := r.newActor(t, "monitor")

		const warning = "gains the rights submit,read (it had metrics), and may use 16 client ids instead of 4"
		grant := []string{"grant", "monitor", renewed.key, "--rights=submit,read", "--ids=16"}
		author.wants(t, exitOK, warning, append(grant, "--dry-run")...)
		author.wants(t, exitProposed, warning, grant...)
		author.wants(t, exitProposed, warning, append(grant, "--json")...)
		id := author.propose(t, grant...)
		approver.wants(t, exitOK, warning, "proposals")
		approver.wants(t, exitOK, warning, "approve", id)
		renewed.wants(t, exitOK, "OK", "submit", "put a b")
	})
}

func TestAnApprovalCannotUndoAChangeThatOvertookAnUpdate(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, updatable)
		desk := r.newActor(t, "desk")
		r.want(t, exitOK, "grant", "desk", desk.key, "--rights", "admin,read", "--ids", "100")
		r.want(t, exitOK, "grant", "shop", r.newActor(t, "shop").key, "--rights", "submit,read")
		author, approver := r.twoApprovers(t)

		more := author.propose(t, "grant", "shop", "--update", "--ids", "32")
		restriction := approver.propose(t, "grant", "shop", "--update", "--rights", "query")
		author.wants(t, exitOK, "loses the rights submit,read", "approve", restriction)
		approver.wants(t, exitApplication, "is void", "approve", more)

		// A manager's changes void nothing, so administrators cannot propose updates for its names.
		desk.wants(t, exitOK, "granted", "grant", "till", r.newActor(t, "till").key, "--rights", "query")
		author.wants(t, exitApplication, "--rights query --ids 20", "grant", "till", "--update", "--ids", "20")
		desk.wants(t, exitOK, "rights query and 20 client ids", "grant", "till", "--update", "--ids", "20")
	})
}

func TestAnUpdateOfASpaceChangesOnlyWhatItNames(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, updatable)
		set := func(flags string) []string { return strings.Fields("space set n/ " + flags) }
		r.wants(t, exitApplication, "no space", set("--update --quota 200")...)
		r.want(t, exitOK, set("--write a,b --quota 100 --compact")...)
		r.want(t, exitUsage, set("--update --write=")...)
		wantAll(t, r.want(t, exitOK, set("--write b,c --quota 100 --dry-run")...),
			`gains the writers ["c"]`, `loses the writers ["a"]`, "loses the right to compact")

		for _, step := range []struct{ flags, row string }{
			{flags: "--quota 200", row: "a,b 0 200 0% true"},
			{flags: "--write c,a", row: "a,c 0 200 0% true"},
			{flags: "--compact=false", row: "a,c 0 200 0% false"},
		} {
			r.want(t, exitOK, set("--update "+step.flags)...)
			wantAll(t, strings.Join(strings.Fields(r.want(t, exitOK, "space", "list")), " "), step.row)
		}
	})
}
