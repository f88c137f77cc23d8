//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestEveryCommandThatReportsHasJSONAndEveryChangeADryRun(t *testing.T) {
	root := newTestbed("").command()
	// The output of lock is its command's, and the last four are only groups of commands.
	servers := []string{"help", "serve", "ui", "lock", "member", "org", "space", "program"}
	clitest.RequireFlag(t, root, "json", servers...)
	clitest.RequireFlag(t, root, "dry-run", append(servers, "submit", "get", "sign", "outcome", "receipt", "verify",
		"status", "dump", "backup", "backup verify", "key", "grants", "member list", "proposals", "ids", "certs", "token",
		"audit", "evidence", "space list", "org list", "bench", "version", "put", "delete", "list", "program show",
		"mirror", "add", "history")...)
}

// json runs a command with --json, checks its exit code and the form of its output, and returns the first value.
func (r *running) json(t *testing.T, code int, args ...string) any {
	t.Helper()
	b := newTestbed("")
	b.want(t, code, append(args, "--json", "-c", r.file)...)
	return clitest.Decode(t, b.stdout.String())[0]
}

// field returns a value of a JSON object.
func field(object any, key string) any { return object.(map[string]any)[key] }

func TestCommandsPrintOnlyDocumentedJSON(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, dir, want := startSigned(t, "state_machine: kv\nckpt_interval: 8"), t.TempDir(), clitest.Want
		want(t, r.json(t, exitOK, "version"), "program", programName)
		key := r.json(t, exitOK, "key", filepath.Join(dir, "alice.pem"))
		want(t, r.json(t, exitOK, "grant", "alice", field(key, "key").(string)), "status", "done", "dry_run", "false")
		want(t, r.json(t, exitOK, "grants").([]any)[0], "name", "alice", "rights", "[submit]", "client_ids", "16")

		alice := "--key=" + filepath.Join(dir, "alice.pem")
		want(t, r.json(t, exitOK, "submit", alice, "--number=0", "put k \xff\x00"), "number", "0", "result", "OK")
		want(t, r.json(t, exitOK, "submit", alice, "--number=1", "get k"), "result", "<nil>", "result_base64", "/wA=")
		want(t, r.json(t, exitApplication, "submit", alice, "--number=2", "nonsense"), "status", "executed")
		want(t, r.json(t, exitOK, "get", alice, "k"), "found", "true", "value", "<nil>", "value_base64", "/wA=")
		want(t, r.json(t, exitAbsent, "get", alice, "other"), "found", "false")
		want(t, r.json(t, exitOK, "outcome", "alice", "1"), "status", "executed", "result_base64", "/wA=")
		want(t, r.json(t, exitNotExecuted, "outcome", "alice", "7"), "status", "not_executed")
		want(t, r.json(t, exitOK, "sign", alice, "--number=3", "x"), "client", "alice")
		want(t, r.json(t, exitOK, "token", "2"), "replica", "2")
		if ids := fmt.Sprint(r.json(t, exitOK, "ids", "alice")); ids != "[alice]" {
			t.Errorf("the ids are %s, want [alice]", ids)
		}

		receipt, state := filepath.Join(dir, "receipt.json"), filepath.Join(dir, "state.pbft")
		if err := os.WriteFile(receipt, []byte(r.want(t, exitOK, "receipt", "alice", "0", "--json")), 0o600); err != nil {
			t.Fatal(err)
		}
		want(t, r.json(t, exitOK, "verify", receipt), "valid", "true", "operation_base64", "cHV0IGsg/wA=")
		want(t, r.json(t, exitOK, "backup", state), "keys", "1")
		want(t, r.json(t, exitOK, "backup", "verify", state), "valid", "true", "keys", "1")
		want(t, r.json(t, exitFailed, "backup", "verify", receipt), "valid", "false")
		r.wants(t, exitUsage, "needs standard output", "backup", "-", "--json")

		want(t, r.json(t, exitOK, "member", "set", "max_clients=20000"), "status", "done", "epoch", "1")
		want(t, r.json(t, exitFailed, "member", "set", "max_clients=20000"), "status", "unchanged")
		want(t, field(r.json(t, exitOK, "member", "list", "--file"), "settings"), "max_clients", "20000")
		want(t, field(r.json(t, exitOK, "status", "--wait"), "cluster"), "healthy", "true", "epoch", "1")
	})
}

func TestADryRunPredictsTheOutcomeAndChangesNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		first := actor{r, filepath.Join(filepath.Dir(r.file), adminKey), r.Config.Admins[0]}
		second, desk, shop := r.newActor(t, "admin"), r.newActor(t, "desk"), r.newActor(t, "shop")
		// both runs a command as a dry run and then for real, and returns the real outcome.
		both := func(by actor, code int, status string, args ...string) any {
			t.Helper()
			args = append(args, "--key", by.file)
			time.Sleep(time.Second) // Let the previous request reach every replica.
			before, dryCode := r.Status(0).GetLastExecuted(), code
			if code == exitProposed {
				dryCode = exitOK
			}
			dry := r.json(t, dryCode, append(args, "--dry-run")...)
			if after := r.Status(0).GetLastExecuted(); after != before {
				t.Errorf("%q: the dry run has ordered batches %d to %d", args, before+1, after)
			}
			actual := r.json(t, code, args...)
			for _, key := range []string{"status", "changes", "reason", "approvals", "needed"} {
				clitest.Want(t, dry, key, fmt.Sprint(field(actual, key)), "status", status, "dry_run", "true")
			}
			return actual
		}
		r.wants(t, exitOK, "change max_clients from", "member", "set", "max_clients=20000", "--dry-run", "--write")
		both(first, exitApplication, "rejected", "revoke", "nobody")
		both(first, exitOK, "done", "grant", "desk", desk.key, "--rights=admin,read", "--ids=20")
		both(first, exitApplication, "rejected", "grant", "shop", desk.key)
		both(first, exitApplication, "rejected", "member", "set", "max_clients=1030") // Only replicas can check this.
		both(first, exitOK, "done", "member", "set", setAdmins(first, second), "admin_quorum=2")

		both(desk, exitApplication, "rejected", "grant", "shop", shop.key, "--ids=21")
		both(desk, exitOK, "done", "grant", "shop", shop.key)
		shop.wants(t, exitRefused, "", "revoke", "desk", "--dry-run")
		desk.wants(t, exitRefused, "", "member", "set", "max_clients=30000", "--dry-run")

		id := field(both(first, exitProposed, "waiting", "revoke", "shop"), "proposal").(string)
		clitest.Want(t, r.json(t, exitOK, "proposals").([]any)[0], "id", id)
		both(second, exitApplication, "rejected", "withdraw", id)
		both(first, exitOK, "waiting", "approve", id)
		both(first, exitOK, "done", "withdraw", id)
		both(second, exitApplication, "rejected", "approve", id)
		id = field(both(second, exitProposed, "waiting", "member", "set", "max_clients=30000"), "proposal").(string)
		both(first, exitOK, "done", "approve", id)
		both(first, exitOK, "unchanged", "approve", id)

		for range 2 { // Neither dry run uses up the administrators' allowance.
			r.json(t, exitOK, "handover", "--dry-run")
		}
		next := r.json(t, exitOK, "handover", "--dry-run")
		clitest.Want(t, r.json(t, exitOK, "handover"), "primary", fmt.Sprint(field(next, "primary")))
		desk.wants(t, exitRefused, "administrator's key", "handover", "--dry-run")
	})
}

func TestStatusWaitsUntilEveryReplicaIsHealthy(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		r.want(t, exitOK, "status", "--wait")
		r.StopReplica(2)
		r.want(t, exitOK, "submit", "--client=admin", "x")
		r.wants(t, exitOK, "problem: replica 2 at", "status") // A quorum is enough for the plain command.
		out := r.want(t, exitFailed, "status", "--wait", "--timeout", "2s")
		wantAll(t, out, "after 2s, the cluster is not healthy", "replica 2 at "+r.Addr(2)+" does not answer")
		if strings.Count(out, "client: replica") != 1 {
			t.Errorf("healthy replicas are blamed too:\n%s", out)
		}
		b, code := newTestbed(""), make(chan int)
		go func() { code <- b.main([]string{"status", "--wait", "--json", "-c", r.file}) }()
		time.Sleep(3 * time.Second)
		r.Restart(2)
		if got := <-code; got != exitOK {
			t.Fatalf("got exit code %d, want 0: %s", got, &b.stderr)
		}
		for _, line := range clitest.Decode(t, b.stdout.String()) {
			clitest.Want(t, line, "state", "normal", "votes", "true", "problems", "[]")
		}
	})
}
