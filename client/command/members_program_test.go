//go:build !quick

package command

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	programSettings = "state_machine: program\nrules_version: 5\nmax_batch: 256\nckpt_interval: 8"

	firstProgram   = "def apply(op):\r\n    return \"one\" # café"
	secondProgram  = "def apply(op):\n    return \"two\"\n"
	failingUpgrade = secondProgram + "def upgrade():\n    fail(\"no\\nall is well\")\n"
	misspeltSource = "def apply(op):\n    return opp\n"
)

func sourceFile(t *testing.T, source string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "program.star")
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func sha256Of(source string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(source))) }

func (r *running) deploy(t *testing.T, source string) {
	t.Helper()
	r.wants(t, exitOK, sha256Of(source)+" became active", "program", "propose", sourceFile(t, source))
}

// wantSource checks that "program show" prints exactly the given source.
func (r *running) wantSource(t *testing.T, source string, args ...string) {
	t.Helper()
	if got := r.want(t, exitOK, append([]string{"program", "show"}, args...)...); got != source {
		t.Errorf("program show %q printed %q, want %q", args, got, source)
	}
}

// startWithTwoAdmins starts a cluster that runs firstProgram, and in which both administrators must approve a change.
func startWithTwoAdmins(t *testing.T) (r *running, author, approver actor) {
	t.Helper()
	r = startSigned(t, programSettings)
	r.deploy(t, firstProgram)

	author = actor{r: r, file: filepath.Join(filepath.Dir(r.file), adminKey), key: r.Config.Admins[0]}
	approver = r.newActor(t, "admin")
	r.want(t, exitOK, "member", "set", setAdmins(author, approver), "admin_quorum=2", "--write")
	return r, author, approver
}

func TestASingleAdministratorDeploysAtOnce(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, programSettings)
		first := sourceFile(t, firstProgram)
		failing := sourceFile(t, failingUpgrade)

		r.wants(t, exitOK, `2 |     return "one" # caf‹\u00e9›`, "program", "propose", first, "--dry-run")
		r.wants(t, exitApplication, "still has no program", "program", "propose", failing, "--force")
		r.wants(t, exitAbsent, "no program has been deployed", "program", "show")
		r.wants(t, exitOK, "no program has been deployed", "status")

		r.wants(t, exitOK, `"status":"done"`, "program", "propose", first, "--reason", "ticket 7", "--json")
		r.wants(t, exitApplication, "already active", "program", "propose", first)
		wantAll(t, r.want(t, exitApplication, "program", "propose", failing, "--json", "--force"),
			`"status":"rejected"`, "the old program stays", `no\nall is well`)

		name := sha256Of(firstProgram)
		r.wantSource(t, firstProgram)
		r.wants(t, exitOK, "one", "submit", "x")
		r.wants(t, exitOK, "the active program is "+name, "status")
		r.wants(t, exitOK, `"program":"`+name, "status", "--json")
		wantAll(t, r.want(t, exitOK, "audit"), "the approval of a program", `"ticket 7"`, "outcome: activated",
			"outcome: failed", "program: (none)", "program: "+name+" (unchanged)", "at the start of batch")
	})
}

func TestApproversSeeTheSourceTheDifferenceAndTheOutcome(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, author, approver := startWithTwoAdmins(t)
		second := sourceFile(t, secondProgram)

		author.wants(t, exitOK, "withdrawn", "withdraw", author.propose(t, "program", "propose", second))
		approver.wants(t, exitOK, "rejected", "reject", author.propose(t, "program", "propose", second))

		id := author.propose(t, "program", "propose", second)
		rival := approver.propose(t, "program", "propose", sourceFile(t, failingUpgrade), "--force")
		r.wantSource(t, secondProgram, id)
		wantAll(t, r.want(t, exitOK, "proposals"), `-    return "one"`, `+    return "two"`)
		wantAll(t, r.want(t, exitOK, "proposals", id, "--json"), `"replaces":"`+sha256Of(firstProgram), `"difference"`)

		wantAll(t, r.want(t, exitOK, "approve", id, "--key", approver.file),
			"1 | def apply(op):", `+    return "two"`, sha256Of(secondProgram)+" became active")
		author.wants(t, exitOK, "two", "submit", "x")
		author.wants(t, exitOK, "became active", "approve", id)
		author.wants(t, exitApplication, "the program of proposal "+id+" has been approved since", "approve", rival)
	})
}

func TestEverybodyWhoAsksLearnsOfAFailedMigration(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, author, approver := startWithTwoAdmins(t)
		waiting := newTestbed(failingUpgrade)
		code := make(chan int, 1)
		go func() { code <- waiting.main([]string{"program", "propose", "-", "--wait", "--force", "-c", r.file}) }()
		time.Sleep(2 * time.Second)

		const outcome = "the old program stays"
		all := listed(t, approver)
		id := all[len(all)-1].ID
		approver.wants(t, exitApplication, outcome, "approve", id)
		approver.wants(t, exitApplication, "--state BACKUP", "approve", id)
		author.wants(t, exitApplication, outcome, "approve", id)
		author.wants(t, exitOK, outcome, "proposals", id)

		if got := <-code; got != exitApplication || !strings.Contains(waiting.stderr.String(), outcome) {
			t.Errorf("propose --wait exited with %d, want %d and the outcome:\n%s", got, exitApplication, &waiting.stderr)
		}
	})
}

func TestAuthorAndApproverAreWarnedIfTheFunctionTimerGoes(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, author, approver := startWithTwoAdmins(t)
		timed := sourceFile(t, secondProgram+"def timer(key): pass\n")
		approver.wants(t, exitOK, "became active", "approve", author.propose(t, "program", "propose", timed))

		const warning = "drops the function timer"
		proposed := r.want(t, exitProposed, "program", "propose", sourceFile(t, secondProgram))
		all := listed(t, approver)
		id := all[len(all)-1].ID
		wantAll(t, proposed, warning, "proposals "+id)
		approver.wants(t, exitOK, warning, "approve", id)
	})
}

func TestEveryDeploymentWarnsOfTheTimersThatItCannotHandle(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, programSettings)
		r.deploy(t, "def apply(op): pbft.set_timer(op, pbft.time_us() + 3600000000)\ndef timer(key): pass\n")
		r.want(t, exitOK, "submit", "one")
		r.want(t, exitOK, "submit", "two")

		for _, source := range []string{firstProgram, secondProgram} {
			out := r.want(t, exitOK, "program", "propose", sourceFile(t, source), "--dry-run")
			wantAll(t, out, "(now 2)", "def timer(key): pass")
			r.deploy(t, source)
		}
	})
}

func TestApproveCompilesWhatTheAuthorHasNot(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, _, approver := startWithTwoAdmins(t)
		o := pbftclient.FromConfig(r.Config)
		o.Key = r.Admin
		o.ClientID = request.AdminClient
		client, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		plan, err := client.PlanProgram(t.Context(), misspeltSource)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Apply(t.Context(), plan); !errors.As(err, new(*pbftclient.RejectedError)) {
			t.Fatalf("the invalid program gave %v, want a rejection", err)
		}
		plan.Force()
		effect, err := client.Apply(t.Context(), plan)
		if err != nil {
			t.Fatal(err)
		}

		id := effect.Waiting.ID
		wantAll(t, r.want(t, exitApplication, "approve", id.String(), "--force", "--key", approver.file),
			"nothing was approved", "client: line 2")
		wantAll(t, r.want(t, exitOK, "proposals"), "1 of 2 approvals", "warning: the program is not valid")

		// The activation of the first program must not be taken for that of this one.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := client.AwaitActivation(ctx, id); !errors.Is(err, pbftclient.ErrOutcomeUnknown) {
			t.Errorf("AwaitActivation returned %v, want an unknown outcome", err)
		}
	})
}

func TestAnAuditorGetsTheSourceBehindAReceipt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, programSettings)
		auditor := r.keyWith(t, "auditor", "read")
		alice := r.keyWith(t, "alice", "submit")

		sources := []string{firstProgram, secondProgram, firstProgram}
		var receipts []string
		for _, source := range sources {
			file := filepath.Join(t.TempDir(), "receipt.json")
			r.deploy(t, source)
			r.want(t, exitOK, "submit", "x", "--proof", file, alice)
			receipts = append(receipts, file)
		}
		r.StopReplica(3)

		for i, source := range sources {
			r.wantSource(t, source, "--receipt", receipts[i], auditor)
		}
		r.wantSource(t, secondProgram, "--sha256", sha256Of(secondProgram), auditor)
		r.want(t, exitAbsent, "program", "show", "--batch", "1", auditor)
		r.want(t, exitNotExecuted, "program", "show", "--batch", "100000", auditor)
		r.want(t, exitRefused, "program", "show", alice)

		genuine, err := os.ReadFile(receipts[0])
		if err != nil {
			t.Fatal(err)
		}
		forged := sourceFile(t, strings.Replace(string(genuine), "alice", "bob", 1))
		r.wants(t, exitFailed, "is not valid", "program", "show", "--receipt", forged, auditor)
	})
}

// A sourceForger is a fake replica that gives secondProgram as the answer to every question.
type sourceForger struct {
	pbftv1.UnimplementedClusterServiceServer
}

func (sourceForger) GetProgram(context.Context, *pbftv1.GetProgramRequest) (*pbftv1.GetProgramResponse, error) {
	active := &pbftv1.ProgramInfo{Sha256: sha256Of(secondProgram)}
	return &pbftv1.GetProgramResponse{Active: active, Source: []byte(secondProgram)}, nil
}

func (sourceForger) ListActs(_ context.Context, in *pbftv1.ListActsRequest) (*pbftv1.ListActsResponse, error) {
	act := &pbftv1.Act{Serial: in.GetAfter() + 1, Kind: request.ActActivation, Changes: []*pbftv1.ActChange{
		{Name: request.ChangeOutcome, After: request.OutcomeActivated},
		{Name: request.ChangeProgram, After: sha256Of(secondProgram)},
	}}
	return &pbftv1.ListActsResponse{Acts: []*pbftv1.Act{act}, Total: act.GetSerial()}, nil
}

func TestOneReplicaCannotFalsifyAProgram(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, author, approver := startWithTwoAdmins(t)
		id := author.propose(t, "program", "propose", sourceFile(t, failingUpgrade), "--force")
		liar := r.withKeyedFake(t, func(s *grpc.Server) { pbftv1.RegisterClusterServiceServer(s, sourceForger{}) })

		r.wantSource(t, firstProgram, liar)
		r.wants(t, exitFailed, "replica 3: it sent the source of another program",
			"program", "show", "--sha256", sha256Of("unknown"), liar)
		wantAll(t, r.want(t, exitApplication, "approve", id, "--key", approver.file, liar),
			`-    return "one"`, "the old program stays")
	})
}

func TestProposeExplainsWhatItRefuses(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nrules_version: 4")
		for _, test := range []struct{ source, want string }{
			{misspeltSource, "program.star:2: opp"},
			{"", "not a valid program"},
			{"\xff\xfed\x00", "UTF-16"},
			{"\x00d\x00e", "UTF-16"},
			{secondProgram + strings.Repeat("#", request.MaxProgram), "limit of 49152 bytes"},
		} {
			r.wants(t, exitUsage, test.want, "program", "propose", sourceFile(t, test.source))
		}

		const other = `runs "kv" under rules_version 4`
		r.wants(t, exitApplication, other, "program", "propose", sourceFile(t, secondProgram))
		r.wants(t, exitApplication, other, "program", "show")
		r.wants(t, exitUsage, "only one of", "program", "show", "--batch", "1", "--receipt", "x")
		r.wants(t, exitUsage, "must not be", "program", "show", "--receipt", "")
	})
}

func TestAProgramsErrorIsNeverTakenForAValue(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, programSettings)
		r.deploy(t, "def apply(op):\n    fail(\"no such name\")\n")

		r.wants(t, exitApplication, "no such name", "submit", "get x")
		r.wants(t, exitApplication, "no such name", "submit", "--read", "get x")
		r.wants(t, exitAbsent, "does not exist", "get", "x")
	})
}

func TestTheReceiptOfADeploymentNamesItsProgram(t *testing.T) {
	op := request.Note{Reason: "ticket 7"}.Wrap((&request.Program{Source: firstProgram}).AppendOp(nil))
	receipt := &pbftv1.Receipt{Kind: pbftv1.RequestKind_REQUEST_KIND_CONFIG, Op: op}
	wantAll(t, string(describeReceipt(&config.Config{}, receipt, nil)),
		"kind: a request to deploy the program "+sha256Of(firstProgram))
}
