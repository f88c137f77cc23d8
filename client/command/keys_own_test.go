//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// organisationsUnder is like consortium for a version of the rules, and keeps the file current.
func organisationsUnder(t *testing.T, version int) (r *running, north, south, east, west actor) {
	t.Helper()
	r = startSigned(t, "ckpt_interval: 8\nstate_machine: kv", fmt.Sprint("rules_version: ", version))
	all := r.fourAdmins(t)
	args := []string{"org", "name"}
	for i, name := range []string{"north", "south", "east", "west"} {
		args = append(args, fmt.Sprintf("%s=%d,%s", name, i, all[i].key))
	}
	all[0].wants(t, exitOK, "", args...)
	all[0].wants(t, exitOK, "begins", "member", "set", "admin_quorum=3", "--write")
	return r, all[0], all[1], all[2], all[3]
}

// verifiedWrite returns what verify prints for a write of the client.
func (a actor) verifiedWrite(t *testing.T, flags ...string) string {
	t.Helper()
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	a.wants(t, exitOK, "", "submit", "put a b", "--proof", receipt)
	return a.r.want(t, exitOK, append([]string{"verify", receipt}, flags...)...)
}

func TestANewKeyKeepsTheRightsOfItsName(t *testing.T) {
	t.Parallel()
	for _, version := range []int{9, 10} {
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, "state_machine: kv", fmt.Sprint("rules_version: ", version))
			desk := r.newActor(t, "desk")
			r.want(t, exitOK, "grant", "desk", desk.key, "--rights", "admin")
			r.want(t, exitOK, "grant", "report", r.newActor(t, "report").key, "--rights", "query", "--ids", "4")

			second := r.newActor(t, "report")
			r.wants(t, exitOK, "granted", "grant", "report", second.key)
			second.wants(t, exitRefused, "its rights are query", "put", "a", "b")
			third := r.newActor(t, "report")
			desk.wants(t, exitOK, "granted", "grant", "report", third.key)
			third.wants(t, exitRefused, "its rights are query", "put", "a", "b")
			r.wants(t, exitOK, "rights metrics and 4 client ids", "grant", "report", "--rights", "metrics")

			third.wants(t, exitOK, "revoked", "revoke", "report")
			r.wants(t, exitApplication, "name them with --rights", "grant", "report", second.key)
			r.wants(t, exitOK, "granted", "grant", "report", second.key, "--rights", "query")
			r.wants(t, exitApplication, "no grant to update", "grant", "reprot", r.newActor(t, "x").key, "--update")
			r.wants(t, exitApplication, "no grant to update", "grant", "reprot", "--rights", "query")
			second.wants(t, exitRefused, "the admin right is missing", "grant", "friend", third.key)
		})
	}
}

func TestAMissingRightComesWithTheCommandThatAddsIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 10")
		shop := r.newActor(t, "shop")
		r.want(t, exitOK, "grant", "shop", shop.key)
		shop.wants(t, exitOK, "", "put", "a", "b")
		reader := r.newActor(t, "reader")
		r.want(t, exitOK, "grant", "reader", reader.key, "--rights", "query")
		monitor := r.newActor(t, "monitor")
		r.want(t, exitOK, "grant", "monitor", monitor.key, "--rights", "metrics")

		backup := "backup --history=false " + filepath.Join(t.TempDir(), "state")
		for _, try := range []struct {
			by            actor
			command, adds string
			code          int
		}{
			{by: shop, command: "dump", adds: "submit,history", code: exitFailed},
			{by: shop, command: "status --wait", adds: "submit,history,metrics", code: exitRefused},
			{by: shop, command: backup, adds: "submit,history,metrics,backup", code: exitFailed},
			{by: shop, command: "grants", adds: "submit,read,history,metrics,backup", code: exitFailed},
			{by: monitor, command: "get a", adds: "query,metrics", code: exitRefused},
			{by: reader, command: "put a c", adds: "submit,query", code: exitRefused},
			{by: reader, command: "status", adds: "submit,query,metrics", code: exitFailed},
		} {
			b := newTestbed("")
			args := append(strings.Fields(try.command), "--key", try.by.file, "-c", r.file)
			b.want(t, try.code, args...)

			_, remedy, _ := strings.Cut(b.stderr.String(), strings.TrimSuffix(phrase.AddRight, "pbft"))
			remedy, _, _ = strings.Cut(remedy, "\n")
			if !strings.HasSuffix(remedy, "--rights "+try.adds) {
				t.Fatalf("%s recommends %q, want the rights %s:\n%s%s", try.command, remedy, try.adds, &b.stdout, &b.stderr)
			}
			newTestbed("").want(t, exitOK, strings.Fields(remedy)[1:]...)
			settleReplicas()
			newTestbed("").want(t, exitOK, args...)
		}
	})
}

func TestTheCommandAddsAllTheRightsThatACallLacks(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: program", "rules_version: 10")
		r.deploy(t, shelfProgram)
		dir := t.TempDir()
		for i, try := range []struct {
			command string
			code    int
		}{
			{"history k", exitRefused},
			{"backup " + filepath.Join(dir, "latest"), exitFailed},
			{"backup --stable " + filepath.Join(dir, "stable"), exitFailed},
		} {
			args := append(strings.Fields(try.command), "--key", r.grantKey(t, fmt.Sprint("shop", i)))
			_, remedy, _ := strings.Cut(r.want(t, try.code, args...), strings.TrimSuffix(phrase.AddRight, "pbft"))
			remedy, _, _ = strings.Cut(remedy, "\n")
			if !strings.HasSuffix(remedy, "--rights submit,history,backup") {
				t.Errorf("%s recommends %q, want both rights", try.command, remedy)
				continue
			}
			newTestbed("").want(t, exitOK, strings.Fields(remedy)[1:]...)
			settleReplicas()
			r.want(t, exitOK, args...)
		}
	})
}

func TestAnAdministratorLooksAfterItsOwnClients(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := organisationsUnder(t, 10)
		erp := r.newActor(t, "erp@north")
		north.wants(t, exitOK, "erp@north: granted", "grant", "erp@north", erp.key)
		wantAll(t, erp.verifiedWrite(t), "client: erp@north", "\norganisation: north\n")
		wantAll(t, erp.verifiedWrite(t, "--json"), `"organisation":"north"`)
		erp.wants(t, exitOK, "", "put", "a", "c", "--client", "erp@north/7")

		thief := r.newActor(t, "erp@north")
		south.wants(t, exitApplication, "belongs to the organisation north", "grant", "erp@north", thief.key)
		south.wants(t, exitApplication, "belongs to the organisation north", "grant", "erp@north", "--ids=9", "--dry-run")

		desk := r.newActor(t, "desk@north")
		north.wants(t, exitOK, "names that north manages", "grant", "desk@north", desk.key, "--rights=admin", "--dry-run")
		north.wants(t, exitOK, "granted", "grant", "desk@north", desk.key, "--rights=admin")
		desk.wants(t, exitApplication, "end in @north", "grant", "west-erp", thief.key)
		desk.wants(t, exitOK, "rights submit and 32 client ids", "grant", "erp@north", "--ids=32")
		desk.wants(t, exitOK, "was created for the client", "grant", "web@north", "--key-file", r.newActor(t, "web").file)

		north.wants(t, exitOK, `may have granted these clients, which keep their rights: "erp@north", "web@north"`,
			"revoke", "desk@north", "--dry-run")

		replaced := setAdmins(r.newActor(t, "admin"), south, east, west)
		south.wants(t, exitOK, `they keep their rights: "desk@north", "erp@north", "web@north"`,
			"member", "set", replaced, "--dry-run")

		revocation := south.propose(t, "revoke", "erp@north")
		settleReplicas()
		east.wants(t, exitOK, "bar the name", "proposals")
		approveAll(t, revocation, east, west)
		north.wants(t, exitOK, "barred", "grants")
		approveAll(t, north.propose(t, "grant", "erp@north", erp.key, "--rights=submit"), east, west)
		erp.wants(t, exitOK, "", "put", "a", "d")
	})
}

func TestTheDryRunOfTheRaiseNamesWhatBlocksIt(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := organisationsUnder(t, 9)
		desk := r.newActor(t, "desk")
		approveAll(t, north.propose(t, "grant", "desk", desk.key, "--rights=admin", "--ids=2000"), south, east)
		wantAll(t, r.want(t, exitOK, "member", "set", "rules_version=10", "--dry-run", "--key", north.file),
			"such as erp@east", "1795 client ids", "create no spaces", "fills the common share", `all of those: "desk"`)

		squatter := r.newActor(t, "erp@west")
		desk.wants(t, exitOK, "granted", "grant", "erp@west", squatter.key)
		if got := squatter.verifiedWrite(t); strings.Contains(got, "organisation") {
			t.Errorf("under version 9, a name proves an organisation:\n%s", got)
		}

		wantAll(t, r.want(t, exitApplication, "member", "set", "rules_version=10", "--dry-run", "--key", north.file),
			"create no spaces", `west is blocked by "erp@west"`)
		north.wants(t, exitApplication, "is blocked by", "member", "set", "rules_version=10")

		names := fmt.Sprintf("organisations=north=0,%s south=1,%s east=2,%s coast=3,%s", north.key, south.key, east.key,
			west.key)
		raise := north.propose(t, "member", "set", "rules_version=10", names)
		approveAll(t, raise, south)
		east.wants(t, exitOK, "begins", "approve", raise, "--write")
		west.wants(t, exitOK, "granted", "grant", "erp@coast", r.newActor(t, "erp@coast").key)
		if got := squatter.verifiedWrite(t); strings.Contains(got, "organisation") {
			t.Errorf("a squatted name proves an organisation:\n%s", got)
		}
	})
}

func TestAProxyIsAdvisedToTakeANameThatNeedsNoVote(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, _, _, _ := organisationsUnder(t, 10)
		if err := os.Rename(north.file, filepath.Join(filepath.Dir(r.file), adminKey)); err != nil {
			t.Fatal(err)
		}
		if got := r.want(t, exitUsage, "serve"); !strings.Contains(got, "@north") || strings.Contains(got, "proposed") {
			t.Errorf("got this advice, want a name that ends in @north:\n%s", got)
		}
	})
}
