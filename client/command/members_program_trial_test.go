//go:build !quick

package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// countingUpgrade succeeds only if the state has the entry ready. It leaves a trace of each run that is kept.
const countingUpgrade = shelfProgram + `
def upgrade():
    pbft.put("runs", pbft.get("runs", "") + "x")
    pbft.emit("upgraded", "")
    if not pbft.get("ready"):
        fail("not ready")
`

func TestNobodyIsAskedToApproveAnUpgradeThatMustFail(t *testing.T) {
	t.Parallel()
	for _, version := range []int{9, 10} {
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, "state_machine: program", fmt.Sprint("rules_version: ", version))
			r.deploy(t, shelfProgram)
			author, approver := r.twoApprovers(t)
			file := sourceFile(t, countingUpgrade)
			before := len(listed(t, approver))

			const reason = `the function upgrade fails on the current state: "line 23: not ready"`
			author.wants(t, exitApplication, reason, "program", "propose", file)
			approver.wants(t, exitApplication, reason, "program", "propose", file, "--dry-run")
			author.wants(t, exitApplication, `"status":"rejected"`, "program", "propose", file, "--json")
			author.wants(t, exitOK, "warning: "+reason, "program", "propose", file, "--dry-run", "--force")

			client := r.AdminClient()
			plan := sure(client.PlanProgram(t.Context(), countingUpgrade))
			for _, send := range []func(context.Context, *pbftclient.Plan) (pbftclient.Effect, error){
				client.DryRun, client.Apply,
			} {
				if _, err := send(t.Context(), plan); !errors.As(err, new(*pbftclient.RejectedError)) {
					t.Errorf("the plan gave %v, want a rejection", err)
				}
			}
			if after := len(listed(t, approver)); after != before {
				t.Errorf("there are %d proposals, want %d as before", after, before)
			}

			// The same program is fine on another state, and its trials leave nothing behind.
			r.want(t, exitOK, "submit", fmt.Sprintf("put %x %x", "ready", "yes"))
			id := author.propose(t, "program", "propose", file)
			r.want(t, exitAbsent, "get", "runs")
			approver.wants(t, exitOK, "became active", "approve", id)
			if runs := r.want(t, exitOK, "get", "runs"); runs != "x" {
				t.Errorf("the upgrade has left %q, want one run", runs)
			}
			if events := r.want(t, exitOK, "dump", "--events"); strings.Count(events, `"topic":"upgraded"`) != 1 {
				t.Errorf("the events are %s, want one of the upgrade", events)
			}
		})
	}
}

func TestAnApproverIsWarnedOfAnUpgradeThatFailsNow(t *testing.T) {
	t.Parallel()
	for _, version := range []int{9, 10} {
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, "state_machine: program", fmt.Sprint("rules_version: ", version))
			r.deploy(t, shelfProgram)
			author, approver := r.twoApprovers(t)
			const warning = `warning: the function upgrade fails on the current state: "line 23: not ready"`

			// The warning is no refusal, so the cluster gets to try the upgrade itself.
			id := author.propose(t, "program", "propose", sourceFile(t, countingUpgrade), "--force")
			approver.wants(t, exitOK, warning, "approve", id, "--dry-run")
			approver.wants(t, exitOK, "warning: the function upgrade fails", "approve", id, "--dry-run", "--json")
			wantAll(t, r.want(t, exitApplication, "approve", id, "--key", approver.file), warning, "the activation failed")

			id = author.propose(t, "program", "propose", sourceFile(t, countingUpgrade+"\n"), "--force")
			r.want(t, exitOK, "submit", fmt.Sprintf("put %x %x", "ready", "yes"))
			if out := r.want(t, exitOK, "approve", id, "--key", approver.file); strings.Contains(out, "warning") {
				t.Errorf("the cause is gone, but the approver got:\n%s", out)
			}
			if runs := r.want(t, exitOK, "get", "runs"); runs != "x" {
				t.Errorf("the upgrade has left %q, want one run", runs)
			}
		})
	}
}

func TestOnlyAnAdministratorCanHaveAnUpgradeTried(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: program", "rules_version: 9")
		in := &pbftv1.RehearseRequest{Operation: (&request.Program{Source: failingUpgrade}).AppendOp(nil), TryUpgrade: true}
		admin := pbftv1.NewRehearsalServiceClient(r.connAs(t, 0, r.Admin))
		if out := sure(admin.Rehearse(t.Context(), in)); !out.GetUpgradeTried() {
			t.Fatalf("the administrator got %v, want a trial", out)
		}

		for name, rights := range map[string]string{"client": "submit,read", "desk": "admin,read"} { //maporder: alike
			conn := r.connAs(t, 0, sure(keys.ReadKey(r.grantKey(t, name, "--rights", rights))))
			out, err := pbftv1.NewRehearsalServiceClient(conn).Rehearse(t.Context(), in)
			if out.GetUpgradeTried() || (err == nil && out.GetRejection() == "") {
				t.Errorf("a key with the rights %s got %v, %v; want a refusal", rights, out, err)
			}
		}
	})
}

func TestAnUpgradeThatWasLeftInAProgramDoesNotRunAgain(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const first = shelfProgram + "def upgrade():\n    pbft.put('runs', pbft.get('runs', '') + 'x')\n"
		const reason = "the function upgrade is the same as in the active program"
		r := startSigned(t, "state_machine: program", "rules_version: 9", "app_version: 2")
		r.deploy(t, first)

		for _, source := range []string{
			first + "LIMIT = 5\n",
			shelfProgram + "\ndef upgrade():  # once\n\n  pbft.put(\"runs\",\n    pbft.get('runs', '') + 'x')\n",
		} {
			r.wants(t, exitApplication, reason, "program", "propose", sourceFile(t, source))
			client := r.AdminClient()
			_, err := client.Apply(t.Context(), sure(client.PlanProgram(t.Context(), source)))
			if !errors.As(err, new(*pbftclient.RejectedError)) {
				t.Errorf("the plan gave %v, want a rejection", err)
			}
		}
		if runs := r.want(t, exitOK, "get", "runs"); runs != "x" {
			t.Errorf("the upgrade has left %q, want one run", runs)
		}

		r.wants(t, exitOK, "became active", "program", "propose", sourceFile(t, first+"\n"), "--force")
		rollback := []string{"program", "propose", sourceFile(t, first)}
		for _, args := range [][]string{rollback, append(rollback, "--language", "1")} {
			r.wants(t, exitApplication, "has been active before", args...)
			r.wants(t, exitOK, "became active", append(args, "--force")...)
		}
		second := strings.Replace(first, "'x'", "'y'", 1)
		r.deploy(t, second)
		r.wants(t, exitApplication, "already active", "program", "propose", sourceFile(t, second))
		r.deploy(t, shelfProgram)
		r.wants(t, exitApplication, "the earlier program", "program", "propose", sourceFile(t, "# a fix\n"+first))
		if runs := r.want(t, exitOK, "get", "runs"); runs != "xxxxy" {
			t.Errorf("the upgrades have left %q, want xxxxy", runs)
		}
	})
}
