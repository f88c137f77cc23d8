//go:build !quick

package command

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/command"
)

// rehearse plays steps against a program on a backup of the cluster, and returns the output.
func (r *running) rehearse(t *testing.T, source, steps string) string {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup")
	r.want(t, exitOK, "backup", backup)

	var out strings.Builder
	args := []string{"program", "run", sourceFile(t, source), sourceFile(t, steps), "--state", backup}
	if code := command.Run(cli.As("pbftd", "cmd/pbftd", "cmd/pbft"), args, &out); code != exitOK {
		t.Fatalf("the rehearsal has the exit code %d:\n%s", code, &out)
	}
	return out.String()
}

func TestRollbacksRehearsalsAndAuditsKnowAProgramsLanguage(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const old = "def apply(op): return json.decode(op, 'refused')\n"
		const modern = old + "def unused(): pbft.organisation()\n"
		r := startSigned(t, programSettings)
		r.deploy(t, old)
		r.wants(t, exitUsage, "valid in language 1, but not in 0", "program", "propose", sourceFile(t, modern))
		r.wants(t, exitApplication, "needs app_version 1", "program", "propose", sourceFile(t, modern), "--language", "1")

		receipt := filepath.Join(t.TempDir(), "receipt.json")
		r.want(t, exitOK, "member", "set", "app_version=1", "--write")
		r.wants(t, exitOK, "refused", "submit", "4.5", "--proof", receipt)
		r.deploy(t, modern)
		r.wants(t, exitOK, "4.5", "submit", "4.5")

		wantAll(t, r.rehearse(t, old, "anna: 4.5"), "runs in language 0", "refused")
		wantAll(t, r.rehearse(t, secondProgram, "anna: 4.5"), "runs in language 1")
		r.deploy(t, old)
		r.wants(t, exitOK, "refused", "submit", "4.5")

		r.wants(t, exitOK, "became active", "program", "propose", sourceFile(t, old), "--language", "1")
		r.wants(t, exitOK, "4.5", "submit", "4.5")
		r.wants(t, exitOK, `"language":1`, "program", "show", "--json")
		r.wants(t, exitOK, `"language":0`, "program", "show", "--json", "--receipt", receipt)
		r.wants(t, exitOK, "changes from 1 to 0", "program", "propose", sourceFile(t, old), "--language", "0", "--dry-run")
	})
}

func TestAProgramLearnsTheTrueOrganisationAndAdministrator(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, west := startWithTwoAdmins(t)
		decide := func(args ...string) {
			r.want(t, exitOK, "approve", north.propose(t, args...), "--key", west.file, "--write")
		}
		decide("org", "name", "north=0,"+north.key, "west=1,"+west.key)
		decide("member", "set", "app_version=1")
		decide("program", "propose", sourceFile(t, `
def apply(op):
    if op == "id": return pbft.request_id()
    if op == "now": return pbft.time_us()
    return "<%s|%s>" % (pbft.organisation(), pbft.administrator())`))

		dir := t.TempDir()
		key := func(name string) string { return filepath.Join(dir, name+".pem") }
		sees := func(keyFile, want string) {
			t.Helper()
			r.wants(t, exitOK, want, "submit", "who", "--key", keyFile)
			r.wants(t, exitOK, want, "submit", "--read", "who", "--key", keyFile)
		}

		sees(north.file, "<north|"+north.key+">")
		sees(west.file, "<west|"+west.key+">")
		west.wants(t, exitOK, "<west|"+west.key+">", "submit", "who", "--client", request.AdminClient)

		decide("grant", "desk", "--key-file", key("desk"), "--rights", "admin,read", "--ids", "500")
		r.want(t, exitOK, "grant", "west-erp", "--key-file", key("erp"), "--ids", "50", "--key", key("desk"))
		sees(key("erp"), "<north|>")

		id := strings.Fields(r.want(t, exitOK, "submit", "id", "--key", key("erp")))
		r.want(t, exitOK, "receipt", id[0], id[1])
		r.want(t, exitOK, "receipt", id[0]+" "+id[1])
		r.want(t, exitOK, "outcome", id[0]+" "+id[1])

		decide("grant", "guest", "--key-file", key("guest"), "--rights", "query", "--org", "none")
		r.wants(t, exitOK, "<|>", "submit", "--read", "who", "--key", key("guest"))
		r.wants(t, exitRefused, "asks for the time", "submit", "--read", "now", "--key", key("guest"))

		// A client follows an organisation that is renamed, and the holder that manages it.
		decide("org", "name", "arctic=0,"+north.key, "west=1,"+west.key)
		sees(key("erp"), "<arctic|>")
		decide("grant", "desk", "--update", "--org", "west")
		sees(key("erp"), "<west|>")

		source := r.want(t, exitOK, "program", "show")
		for client, want := range map[string]string{
			"west-erp": "<west|>", "guest": "<|>", "admin/arctic": "<arctic|" + north.key + ">",
		} {
			wantAll(t, r.rehearse(t, source, client+": who"), "= "+want)
		}
	})
}

func TestNobodyApprovesAmbiguousIndentationUnawares(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const source = "def apply(op):\n    if op:\n        print(op)\n\tfail()\n"
		r, author, approver := startWithTwoAdmins(t)
		author.wants(t, exitUsage, ":4: the indentation is ambiguous", "program", "propose", sourceFile(t, source))

		o := pbftclient.FromConfig(r.Config)
		o.Key = r.Admin
		o.ClientID = request.AdminClient
		client, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		var id pbftclient.ProposalID
		for _, source := range []string{misspeltSource, source} {
			plan, err := client.PlanProgram(t.Context(), source)
			if err != nil {
				t.Fatal(err)
			}
			plan.Force()
			effect, err := client.Apply(t.Context(), plan)
			if err != nil {
				t.Fatal(err)
			}

			id = effect.Waiting.ID
			result, err := client.Approve(t.Context(), id)
			if !isRefusal(err) || !bytes.HasPrefix(result.Value, []byte("ERROR nothing was approved")) {
				t.Errorf("Approve returned %q, %v; want a refusal", result.Value, err)
			}
		}

		approver.wants(t, exitOK, "warning: line 4: the indentation is ambiguous", "proposals")
		approver.wants(t, exitApplication, "nothing was approved", "approve", id.String())
		approver.wants(t, exitOK, "became active", "approve", id.String(), "--force")
	})
}
