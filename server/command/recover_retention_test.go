//go:build !quick

package command

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// outage is well beyond the retention in these tests, including its periods of grace.
const outage = 3 * time.Minute

// withRetention runs a test on a cluster that remembers idempotency keys for a minute, under a version of the rules.
func withRetention(t *testing.T, rules string, test func(*testing.T, *joint)) {
	testport.Simulate(t, func(t *testing.T) {
		settings := "state_machine: kv\ndurability: disk\nckpt_interval: 8\nidempotency_retention: 60\nrules_version: "
		j := &joint{Cluster: replicatest.StartSigned(t, 4, settings+rules), t: t, dir: t.TempDir()}
		for i := range 4 {
			j.ok(os.Mkdir(j.path(i, ""), 0o700), cli.CopyFile(j.Keys[i], j.path(i, founderKey)))
			writeText(t, j.path(i, defaultConfig), string(must(j.Config.YAML())))
			j.Keys[i] = j.path(i, founderKey)
		}
		test(t, j)
	})
}

// pay sends a keyed write as a session of alice, and reports whether the cluster has taken it for a repeat.
func (j *joint) pay(session string) (repeated bool) {
	j.t.Helper()
	ctx, cancel := context.WithTimeout(j.t.Context(), time.Minute)
	defer cancel()

	client := j.Client(session)
	defer client.Close() // An idle client would make a long outage expensive to simulate.
	result, err := client.SubmitOnce(ctx, "payment-1", []byte("put paid 100"))
	j.ok(err)
	return result.Repeated
}

// voteAsAdvised makes every host run the vote that a report recommends, with its own configuration.
func (j *joint) voteAsAdvised(report string) {
	j.t.Helper()
	advice := regexp.MustCompile(`(?m)^  .* recover (.* --set idempotency_retention=.*) --config .* >NAME.vote$`)
	match := advice.FindStringSubmatch(report)
	if match == nil {
		j.t.Fatalf("the report recommends no longer retention:\n%s", report)
	}

	for i := range 4 {
		if again := j.vote(i, "", strings.Fields(match[1])...); strings.Contains(again, "executed twice") {
			j.t.Fatalf("the advice leads to another warning:\n%s", again)
		}
	}
}

// finishReport finishes on a host, and returns what the command has reported.
func (j *joint) finishReport(i int) string {
	j.t.Helper()
	votes, _ := filepath.Glob(filepath.Join(j.dir, "*", "vote"))
	b := newTestbed(0, untilEnd)
	if code := b.main(append([]string{"recover", "finish", "-c", j.path(i, defaultConfig)}, votes...)); code != exitOK {
		j.t.Fatalf("exit code %d:\n%s", code, &b.stderr)
	}
	return b.stderr.String()
}

// finishAndStart starts the new epoch, and returns the last host's report.
func (j *joint) finishAndStart() (report string) {
	j.t.Helper()
	for i := range 4 {
		report = j.finishReport(i)
		j.Config = mustLoad(j.t, j.path(i, defaultConfig))
		j.Restart(i)
	}
	for i := range 4 {
		j.WaitReady(i)
	}
	return report
}

// wantKeyKept starts the new epoch, and checks that it knows the payment.
func (j *joint) wantKeyKept() {
	j.t.Helper()
	if report := j.finishAndStart(); strings.Contains(report, "idempotency keys") {
		j.t.Errorf("finish warns although the retention is long enough:\n%s", report)
	}
	if !j.pay("alice/later") {
		j.t.Error("the payment has been executed twice")
	}
}

func TestTheAdviceOfALateVoteKeepsTheIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	withRetention(t, "7", func(_ *testing.T, j *joint) {
		j.pay("alice")
		j.halt()
		time.Sleep(outage)

		j.voteAsAdvised(j.vote(0, "this state is about 3 minutes old", "seal"))
		j.wantKeyKept()
	})
}

func TestTheAdviceOfALateFinishKeepsTheIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	withRetention(t, "7", func(t *testing.T, j *joint) {
		j.pay("alice")
		j.halt()
		for i := range 4 {
			if report := j.vote(i, "", "seal"); strings.Contains(report, "idempotency") {
				t.Fatalf("the state is fresh, but the vote warns:\n%s", report)
			}
		}
		time.Sleep(outage)

		var report string
		for i := range 4 {
			report = j.finishReport(i)
		}
		j.voteAsAdvised(report)
		j.wantKeyKept()
	})
}

func TestTheAdviceOfALateRestoreKeepsTheIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	withRetention(t, "7", func(t *testing.T, j *joint) {
		j.pay("alice")
		backup := j.path(0, "backup")
		j.save(backup)
		j.halt()
		time.Sleep(outage)

		dir := j.path(0, "new")
		alone := []string{"recover", "restore", backup, dir, "-c", j.path(0, defaultConfig)}
		runs(t, exitOK, "the same arguments and --set idempotency_retention=2d", alone...)
		j.ok(os.RemoveAll(dir))
		runs(t, exitOK, "changes idempotency_retention to 2d", append(alone, "--set", "idempotency_retention=2d")...)
		if got := mustLoad(t, filepath.Join(dir, defaultConfig)).IdempotencyRetention; got != 48*time.Hour {
			t.Errorf("the restored cluster has a retention of %v, want two days", got)
		}

		j.voteAsAdvised(j.vote(0, "may be executed twice", "restore", backup))
		j.wantKeyKept()
	})
}

func (j *joint) clientWith(key ed25519.PrivateKey, id string) *pbftclient.Client {
	options := pbftclient.FromConfig(j.Config)
	options.ClientID = id
	options.Key = key
	client, err := pbftclient.New(options)
	j.ok(err)
	return client
}

// retain sets carol's own retention, which has been set the given number of times before.
func (j *joint) retain(key ed25519.PrivateKey, own time.Duration, changes uint64) {
	j.t.Helper()
	client := j.clientWith(key, fmt.Sprint("carol/retention", changes))
	defer client.Close()

	op := idempotency.RetentionOp{Set: true, Own: own, Changes: changes}
	signature := crypto.NewSigner(key).Sign(j.Config.ClusterID, idempotency.TagRetention, op.Unsigned())
	op.Signature = signature[:]

	result, err := client.Submit(j.t.Context(), op.Bytes())
	j.ok(err)
	if got, _ := idempotency.ParseRetention(string(result.Value)); got.InForce() != own {
		j.t.Fatalf("got %q, want a retention of %v", result.Value, own)
	}
}

// The cluster would refuse the client's command if the seal had not raised its own retention too.
func TestAClientCanSetTheRetentionThatALateSealAdvises(t *testing.T) {
	longtest.Slow(t)
	withRetention(t, "8", func(t *testing.T, j *joint) {
		// Setting a retention takes a signature, so this client needs a key that the test knows.
		public, key, err := ed25519.GenerateKey(nil)
		j.ok(err)
		_, err = j.AdminClient().Grant(t.Context(), pbftclient.Grant{
			Name: "carol", Key: [ed25519.PublicKeySize]byte(public), IDs: 4, Rights: pbftclient.RightSubmit,
		})
		j.ok(err)

		j.retain(key, 30*time.Second, 0)
		payer := j.clientWith(key, "carol")
		_, err = payer.SubmitOnce(t.Context(), "invoice", []byte("put paid 1"))
		j.ok(err)
		j.ok(payer.Close())
		j.halt()
		time.Sleep(outage)

		j.voteAsAdvised(j.vote(0, "pbft retention carol 2d", "seal"))
		if report := j.finishAndStart(); !strings.Contains(report, "pbft retention carol 2d") {
			t.Fatalf("finish does not name the client's command:\n%s", report)
		}
		j.retain(key, 48*time.Hour, 1)
	})
}

func TestALateSealWarnsOnlyIfTheStateHoldsIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	withRetention(t, "8", func(t *testing.T, j *joint) {
		j.submit("alice", "put colour green", "OK")
		j.halt()
		time.Sleep(outage)

		var reports string
		for i := range 3 {
			reports += j.vote(i, "", "seal")
		}
		if reports += j.finishReport(0); strings.Contains(reports, "idempotency") {
			t.Errorf("the state has no keys, but the commands warn:\n%s", reports)
		}
	})
}
