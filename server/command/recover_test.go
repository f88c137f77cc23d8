//go:build !quick

package command

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A joint is a cluster whose hosts have their own keys and their own, outdated configuration files.
type joint struct {
	*replicatest.Cluster
	t   *testing.T
	dir string
}

func withJoint(t *testing.T, test func(*testing.T, *joint)) {
	testport.Simulate(t, func(t *testing.T) {
		j := &joint{replicatest.StartSigned(t, 4, "state_machine: kv\ndurability: disk\nrules_version: 3\nckpt_interval: 8"),
			t, t.TempDir()}
		for i := range 4 {
			own := *j.Config
			own.HistoryKeep = (10 + i) << 20
			text, err := own.YAML()
			j.ok(err, os.Mkdir(j.path(i, ""), 0o700), cli.CopyFile(j.Keys[i], j.path(i, founderKey)))
			writeText(t, j.path(i, defaultConfig), "# a local remark\n"+string(text))
			j.Keys[i] = j.path(i, founderKey)
		}
		admin := j.AdminClient()
		change, err := admin.PlanChange(t.Context(), func(c *config.Config) error {
			c.MaxClients, c.Organisations = 7777, "north=0,"+c.Admins[0]+" south=3"
			return nil
		})
		j.ok(err)
		_, err = admin.Reconfigure(t.Context(), change)
		j.ok(err, admin.AwaitEpoch(t.Context(), 1))
		j.submit("alice", "put colour green", "OK")
		test(t, j)
	})
}

func (j *joint) ok(errs ...error) {
	j.t.Helper()
	for _, err := range errs {
		if err != nil {
			j.t.Fatal(err)
		}
	}
}

func (j *joint) path(i int, name string) string { return filepath.Join(j.dir, fmt.Sprint(i), name) }

func (j *joint) submit(client, op, want string) {
	j.t.Helper()
	ctx, cancel := context.WithTimeout(j.t.Context(), time.Minute)
	defer cancel()
	if r, err := j.Client(client).Submit(ctx, []byte(op)); err != nil || string(r.Value) != want {
		j.t.Fatalf("%s: got %q and error %v, want %q", op, r.Value, err, want)
	}
}

func (j *joint) save(name string) {
	_, err := pbftbackup.Save(j.t.Context(), j.as(request.AdminClient, j.Admin), j.Config, name, pbftbackup.Options{})
	j.ok(err)
}

func (j *joint) halt() {
	time.Sleep(5 * time.Second) // On the fake clock, this lets all replicas catch up.
	j.Stop()
}

// vote runs a command that must print text, saves the vote, and returns the report.
func (j *joint) vote(i int, text string, args ...string) string {
	j.t.Helper()
	b := newTestbed(0, untilEnd)
	code := b.main(slices.Concat([]string{"recover"}, args, []string{"-c", j.path(i, defaultConfig)}))
	if code != exitOK || !strings.Contains(b.stderr.String(), text) {
		j.t.Fatalf("%q: exit code %d, want 0 and %q:\n%s", args, code, text, b.stderr.String())
	}
	writeText(j.t, j.path(i, "vote"), b.stdout.String())
	return b.stderr.String()
}

func (j *joint) finish(i, code int, text string, flags ...string) {
	j.t.Helper()
	votes, _ := filepath.Glob(filepath.Join(j.dir, "*", "vote"))
	runs(j.t, code, text, slices.Concat([]string{"recover", "finish", "-c", j.path(i, defaultConfig)}, votes, flags)...)
}

// resume checks the hosts' files, and that the cluster runs with its data.
func (j *joint) resume() {
	j.t.Helper()
	for i := range 4 {
		c, err := config.Load(j.path(i, defaultConfig))
		text, _ := os.ReadFile(j.path(i, defaultConfig))
		j.ok(err)
		if owners := founding.Owners(c); c.HistoryKeep != (10+i)<<20 || c.MaxClients != 7777 ||
			owners[c.Admins[0]] != "north" || owners["3"] != "south" || !strings.Contains(string(text), "a local remark") {
			j.t.Fatalf("host %d has lost its own settings or the cluster's:\n%s", i, text)
		}
		j.Config = c
		j.Restart(i)
	}
	for i := range 4 {
		j.WaitReady(i)
	}
	j.submit("alice/later", "get colour", "green")
}

func TestASealReplacesLostDisksAndKeys(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		j.ok(os.RemoveAll(j.DataDir(2)), os.RemoveAll(j.DataDir(3)), os.Remove(j.Keys[1]))
		key := strings.TrimSpace(runs(t, exitOK, "created", "key", j.Keys[1]))
		admin, err := keys.MakeClient(j.path(0, adminKey), "admin")
		j.ok(err)
		j.Admin = admin
		for i := range 4 {
			args := []string{"seal", rollBack, fmt.Sprint("-i=", i), "--replica-key", "1=" + key,
				"--admin-key", j.Config.Admins[0] + "," + crypto.FormatPublicKey(keys.Public(admin))}
			if i >= 2 {
				args = append(args, j.DataDir(0), "--borrowed")
			}
			j.vote(i, "the key "+key+" in place of", args...)
		}
		for i := range 4 {
			j.finish(i, exitOK, "the replicas [0 1 2 3] agree", fmt.Sprint("-i=", i))
		}
		j.resume()
		j.halt()
		// Each of these would make a replica forget its votes in the new epoch.
		j.finish(0, exitFailed, "no pending vote")
		j.finish(0, exitFailed, "has already reached epoch", "--fetch")
		runs(t, exitFailed, "is from before epoch", "recover", "seal", j.DataDir(0)+".old-1", "-c", j.path(0, defaultConfig))
	})
}

func TestOnePartyCannotAlterASeal(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		j.vote(0, "compared with", "seal")
		j.vote(1, "", "seal")
		j.vote(3, "move replica 1", "seal", "--address", "1=127.0.0.9:9")
		j.finish(0, exitFailed, "vote it would: move replica 1")

		j.vote(3, "", "seal")
		text, _ := os.ReadFile(j.path(3, "vote"))
		block, _ := pem.Decode(text)
		block.Bytes = []byte(strings.Replace(string(block.Bytes), "127.0.0.1", "127.0.0.9", 1))
		other, _ := os.ReadFile(j.path(1, "vote"))
		writeText(t, j.path(3, "vote"), string(pem.EncodeToMemory(block))+string(other)) // A copy must not count twice.
		j.finish(0, exitFailed, "edited or damaged")

		// This vote is a quorum of the cluster that it describes.
		j.vote(3, "remove replica 0", "seal", "--remove=0", "--remove=1", "--remove=2")
		j.finish(2, exitFailed, "fewer than 3", "--fetch")

		j.vote(2, "", "seal")
		for i := range 3 {
			j.finish(i, exitOK, "the replicas [0 1 2] agree")
		}
		j.ok(os.Remove(j.path(3, "vote")), os.RemoveAll(filepath.Join(j.Config.DataDir, "recovering")))
		j.finish(3, exitFailed, "no host can finish below its highest vote", "--fetch")
		j.ok(os.Remove(j.recordOf(3)))
		j.dropRecordsNearData(3)
		j.finish(3, exitOK, "the replicas [0 1 2] agree", "--fetch")
		j.resume()
	})
}

func TestASealDoesNotDropWhatWasAnsweredAfterTheVote(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.halt()
		for i := range 3 {
			j.vote(i, "", "seal")
		}
		j.RestartAll()
		j.submit("alice", "put colour red", "OK")
		j.finish(0, exitFailed, "must be stopped")
		j.halt()
		j.finish(0, exitFailed, "since it voted")
		j.finish(3, exitFailed, `"put colour red"`, "--fetch")
	})
}

func TestAJointRestoreFindsARevocationInEachKindOfRecord(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.submit("mallory", "get colour", "green")
		backup, newer, audit := j.path(0, "backup"), j.path(0, "newer"), j.path(0, "audit")
		j.save(backup)
		_, err := j.AdminClient().Grant(t.Context(), pbftclient.Grant{Name: "mallory"})
		j.ok(err)
		j.save(newer)
		var acts []pbftclient.Act
		for a, err := range j.AdminClient().Audit(t.Context(), 0) {
			j.ok(err)
			acts = append(acts, a)
		}
		text, _ := json.Marshal(acts)
		writeText(t, audit, string(text))
		j.halt()
		j.ok(os.RemoveAll(j.DataDir(1)), os.RemoveAll(j.DataDir(2)), os.RemoveAll(j.DataDir(3)))

		const undone = `of client "mallory" was revoked`
		args := j.printedAfter(j.declines(0, undone, "restore", backup), "To keep all of them out")
		id := regexp.MustCompile(`--id (\w+)`).FindStringSubmatch(j.vote(0, "", args...))[1]
		barred := []string{"restore", backup, "--id", id, "--bar-key", args[len(args)-1]}
		for i, record := range map[int]string{1: newer, 2: audit} {
			j.declines(i, undone, "restore", backup, "--id", id, "--newer", record)
			j.vote(i, "", append(barred, "--newer", record)...)
		}
		runs(t, exitUsage, "no cluster has used", "recover", "restore", backup, "-c", j.path(3, defaultConfig),
			"--id", crypto.Digest(j.Config.ClusterID).Hex())
		j.vote(3, "", "restore", backup)
		j.finish(3, exitFailed, "recover restore BACKUP --id "+id)
		j.vote(3, "cannot be known", barred...)
		for i := range 4 {
			j.finish(i, exitOK, "the replicas [0 1 2 3] agree")
		}
		j.resume()
	})
}

type movedError struct{ error }

func (movedError) MovedBeforeVoting() bool { return true }

func TestAnEmptyReplicaFollowsItsMoveUnlessItCouldListenOnAnyHost(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, defaultConfig, string(config.Local()))
	for listen, want := range map[string]int{"": 2, "127.0.0.1": 1} {
		b := newTestbed(0, func(context.Context) error { return movedError{os.ErrClosed} })
		if b.main([]string{"-i=0", "--listen=" + listen}); len(b.options) != want {
			t.Errorf("with listen %q, the replica started %d times, want %d", listen, len(b.options), want)
		}
	}
}
