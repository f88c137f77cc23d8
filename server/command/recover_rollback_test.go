//go:build !quick

package command

import (
	"context"
	"crypto/ed25519"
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

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// rollBack makes a seal a rollback. The fake clock stands still between two commands, so the hosts get the same time.
const rollBack = "--rollback=now"

// withPresent runs a test on a cluster with the given application and rules, in a year that has a floor.
func withPresent(t *testing.T, app string, version int, test func(*testing.T, *joint)) {
	testport.SimulateAt(t, time.Date(2027, time.March, 1, 0, 0, 0, 0, time.UTC), func(t *testing.T) {
		settings := fmt.Sprintf("state_machine: %s\ndurability: disk\nrules_version: %d\nckpt_interval: 8", app, version)
		j := &joint{Cluster: replicatest.StartSigned(t, 4, settings), t: t, dir: t.TempDir()}
		for i := range 4 {
			j.ok(os.Mkdir(j.path(i, ""), 0o700), cli.CopyFile(j.Keys[i], j.path(i, founderKey)))
			writeText(t, j.path(i, defaultConfig), string(must(j.Config.YAML())))
		}
		test(t, j)
	})
}

// underVersions runs a test under some versions of the rules.
func underVersions(t *testing.T, app string, versions []int, test func(*testing.T, *joint)) {
	for _, version := range versions {
		t.Run(fmt.Sprint("rules ", version), func(t *testing.T) { withPresent(t, app, version, test) })
	}
}

var lastTwoVersions = []int{rules.KVFloorSince - 1, rules.KVFloorSince}

func keyFrom(seed byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(slices.Repeat([]byte{seed}, ed25519.SeedSize))
}

func publicOf(key ed25519.PrivateKey) string { return crypto.FormatPublicKey(keys.Public(key)) }

// as returns a new client of the cluster's current configuration.
func (j *joint) as(name string, key ed25519.PrivateKey) *pbftclient.Client {
	o := pbftclient.FromConfig(j.Config)
	o.ClientID = name
	o.Key = key
	c := must(pbftclient.New(o))
	j.t.Cleanup(func() { _ = c.Close() })
	return c
}

// give grants a name to a key, or revokes it if there are no rights.
func (j *joint) give(name string, key ed25519.PrivateKey, rights pbftclient.Rights) error {
	g := pbftclient.Grant{Name: name}
	if rights != 0 {
		g = pbftclient.Grant{Name: name, Key: request.Key(keys.Public(key)), Rights: rights, IDs: 4}
	}
	_, err := j.as(request.AdminClient, j.Admin).Grant(j.t.Context(), g)
	return err
}

// setAdmins changes the administrators and their quorum, and waits until that is in force.
func (j *joint) setAdmins(quorum string, admins ...ed25519.PrivateKey) {
	var list []string
	for _, key := range admins {
		list = append(list, publicOf(key))
	}
	edit := pbftclient.SetValues(
		config.Value{Name: "admins", Value: strings.Join(list, ",")},
		config.Value{Name: rules.AdminQuorumName, Value: quorum},
	)

	admin := j.as(request.AdminClient, j.Admin)
	must(admin.Apply(j.t.Context(), must(admin.PlanEdit(j.t.Context(), edit, false))))
	time.Sleep(5 * time.Second) // On the fake clock, this lets the epoch begin.
}

func (j *joint) works(name string, key ed25519.PrivateKey) bool {
	ctx, cancel := context.WithTimeout(j.t.Context(), time.Minute)
	defer cancel()
	_, err := j.as(name, key).Submit(ctx, []byte("put k 1"))
	return err == nil
}

// startAgain finishes on all hosts, and starts the cluster.
func (j *joint) startAgain(flags ...string) {
	j.t.Helper()
	j.finishAll(flags...)
	for i := range 4 {
		j.Config = must(config.Load(j.path(i, defaultConfig)))
		j.Restart(i)
	}
	for i := range 4 {
		j.WaitReady(i)
	}
}

// printedAfter returns the arguments of the first command for a vote that follows some words in a report.
func (j *joint) printedAfter(report, words string) []string {
	j.t.Helper()
	_, rest, _ := strings.Cut(report, words)
	found := regexp.MustCompile(` recover (.*) >NAME.vote`).FindStringSubmatch(rest)
	if found == nil {
		j.t.Fatalf("want a command after %q:\n%s", words, report)
	}
	return strings.Fields(strings.ReplaceAll(found[1], "'", ""))
}

// followers makes some hosts run the command that a vote has printed, with a file or a directory in it, a little later.
func (j *joint) followers(report, source string, hosts ...int) {
	j.t.Helper()
	args := j.printedAfter(report, "Those that have not voted yet run:")
	args[1] = source
	for _, i := range hosts {
		time.Sleep(time.Second)
		j.vote(i, "This is a rollback", args...)
	}
}

// declines returns the report of a command that must fail without a vote.
func (j *joint) declines(i int, text string, args ...string) string {
	j.t.Helper()
	b := newTestbed(0, untilEnd)
	code := b.main(slices.Concat([]string{"recover"}, args, []string{"-c", j.path(i, defaultConfig)}))
	unquoted := strings.ReplaceAll(b.stderr.String(), "'", "")
	if code != exitFailed || b.stdout.String() != "" || !strings.Contains(unquoted, text) {
		j.t.Fatalf("host %d: exit code %d, want no vote and %q:\n%s", i, code, text, b.stderr.String())
	}
	return b.stderr.String()
}

// keepOut has a host's command refused because of a key, and votes with the command that the refusal prints.
func (j *joint) keepOut(i int, key ed25519.PrivateKey, args ...string) (report string) {
	j.t.Helper()
	refusal := j.declines(i, "--keep-key "+publicOf(key), args...)
	return j.vote(i, "These will have access", j.printedAfter(refusal, "To keep all of them out")...)
}

func (j *joint) loseDisks(hosts ...int) {
	for _, i := range hosts {
		j.ok(os.RemoveAll(j.DataDir(i)))
	}
}

// snapshot returns a copy of a replica's data, and lets the cluster go on.
func (j *joint) snapshot(i int) string {
	j.halt()
	defer j.RestartAll()
	return j.lend(i)
}

const readWrite = pbftclient.RightSubmit | pbftclient.RightRead

func TestARevokedKeyStaysRevokedInARestore(t *testing.T) {
	longtest.Slow(t)
	underVersions(t, "kv", append([]int{2}, lastTwoVersions...), func(t *testing.T, j *joint) {
		stolen, replaced, narrowed := keyFrom(1), keyFrom(2), keyFrom(3)
		j.ok(j.give("laptop", stolen, readWrite), j.give("erp", replaced, readWrite), j.give("web", narrowed, readWrite))
		backup := j.path(0, "backup")
		j.save(backup)
		j.ok(j.give("laptop", nil, 0), j.give("erp", keyFrom(4), readWrite), j.give("web", narrowed, pbftclient.RightSubmit))
		j.halt()
		j.loseDisks(1, 2, 3)

		report := j.keepOut(0, stolen, "restore", backup)
		_, access, _ := strings.Cut(report, "These will have access")
		if !strings.Contains(report, `"web" gets back the rights read`) || !strings.Contains(access, `client "web"`) ||
			!strings.Contains(access, "administrator "+j.Config.Admins[0]) || strings.Contains(access, `client "laptop"`) {
			t.Errorf("the report does not say who will have access:\n%s", report)
		}

		// The others know of no revocation, and take this host's word.
		j.followers(report, backup, 1, 2, 3)
		j.startAgain()
		if j.works("laptop", stolen) || j.works("erp", replaced) || !j.works("web", narrowed) {
			t.Error("want only the key that was never revoked to work")
		}

		// The host that has never held the revocation knows it from the first restore.
		j.halt()
		j.declines(1, publicOf(stolen), "restore", backup, "--from", j.path(1, defaultConfig+".old-1"))
	})
}

func TestALostGrantCannotBeReplayedAfterASealOfACopyThatLags(t *testing.T) {
	longtest.Slow(t)
	underVersions(t, "kv", lastTwoVersions, func(t *testing.T, j *joint) {
		stolen, brief := keyFrom(1), keyFrom(2)
		j.ok(j.give("laptop", stolen, readWrite))
		lagging := j.snapshot(1)
		j.ok(j.give("laptop", nil, 0), j.give("guest", brief, readWrite), j.give("guest", nil, 0))
		j.halt()
		j.loseDisks(1, 2, 3)

		j.declines(0, "a faulty replica could replay", "seal", lagging, "--accept-loss")
		report := j.keepOut(0, stolen, "seal", lagging, "--accept-loss")
		j.followers(report, lagging, 1, 2, 3)
		j.startAgain()

		if err := j.give("guest", brief, readWrite); err == nil || j.works("guest", brief) || j.works("laptop", stolen) {
			t.Errorf("a barred key works again; its grant has ended with %v", err)
		}
		if j.ok(j.give("laptop", keyFrom(3), readWrite)); !j.works("laptop", keyFrom(3)) {
			t.Error("the name cannot be given a new key")
		}
	})
}

func TestHostsWithDifferentRecordsComputeTheSameState(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		first, second := keyFrom(1), keyFrom(2)
		j.ok(j.give("first", first, readWrite), j.give("second", second, readWrite))
		backup, newer := j.path(0, "backup"), j.path(0, "newer")
		j.save(backup)
		j.ok(j.give("first", nil, 0))
		j.save(newer)
		j.ok(j.give("second", nil, 0))
		j.halt()
		j.loseDisks(1, 2, 3)

		// Host 1 knows of one revocation, and host 0 of both. Neither stops those who know of none.
		report := j.keepOut(1, first, "restore", backup, "--newer", newer)
		j.followers(report, backup, 2, 3)
		args := j.printedAfter(report, "Those that have not voted yet run:")
		args[1] = backup
		j.keepOut(0, second, args...)
		j.finish(0, exitFailed, "it bars other keys")

		j.vote(0, "you have chosen to keep it", append(args, "--keep-key", publicOf(second))...)
		for i := 1; i < 4; i++ {
			j.vote(i, "", append(args, "--epoch=2")...)
		}
		j.finish(0, exitOK, "the replicas [0 1 2 3] agree")
	})
}

func TestTheAdviceJoinsTheKeysThatDifferentHostsBar(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(_ *testing.T, j *joint) {
		j.ok(j.give("first", keyFrom(1), readWrite), j.give("second", keyFrom(2), readWrite))
		j.halt()
		for i := range 4 {
			time.Sleep(time.Second)
			j.vote(i, "This is a rollback", "seal", "--bar-key", publicOf(keyFrom(byte(i))))
		}

		var advice [4][]string
		for i := range advice {
			time.Sleep(time.Second)
			advice[i] = j.printedAfter(j.refusal(i), "bars every key")
		}
		for i, args := range advice {
			j.vote(i, `Client "second" is revoked`, args...)
		}
		j.startAgain()
		if j.works("first", keyFrom(1)) || j.works("second", keyFrom(2)) {
			j.t.Error("a key that one voter has barred works")
		}
	})
}

func TestARevocationAfterTheVoteStopsTheFinish(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(_ *testing.T, j *joint) {
		j.ok(j.give("laptop", keyFrom(1), readWrite))
		backup := j.path(0, "backup")
		j.save(backup)
		j.halt()
		j.followers(j.vote(0, "", "restore", backup), backup, 1, 2, 3)

		j.RestartAll()
		j.ok(j.give("laptop", nil, 0))
		j.halt()
		j.finish(0, exitFailed, `of client "laptop" was revoked`)
	})
}

func TestAReplacedAdministratorStaysOut(t *testing.T) {
	longtest.Slow(t)
	for _, evidence := range []string{"data", "file"} {
		t.Run(evidence, func(t *testing.T) {
			withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
				stolen := j.Admin
				backup := j.path(0, "backup")
				j.save(backup)
				j.setAdmins("1", stolen, keyFrom(9))
				j.Admin = keyFrom(9)
				j.setAdmins("1", j.Admin)
				j.halt()

				j.loseDisks(1, 2, 3)
				if evidence == "file" {
					j.loseDisks(0)
					text := string(must(os.ReadFile(j.path(0, defaultConfig))))
					writeText(t, j.path(0, defaultConfig), strings.Replace(text, publicOf(stolen), publicOf(j.Admin), 1))
				}

				// Barring is for clients, and one party alone is asked too.
				flag := "--admin-key " + publicOf(stolen) + "," + publicOf(j.Admin)
				j.declines(0, flag, "restore", backup, "--bar-key", publicOf(stolen))
				j.declines(0, flag, "restore", backup, j.path(0, "alone"))
				j.vote(0, "", append([]string{"restore", backup, j.path(0, "alone")}, strings.Fields(flag)...)...)

				j.followers(j.keepOut(0, stolen, "restore", backup), backup, 1, 2, 3)
				j.startAgain()
				if j.works(request.AdminClient, stolen) || !j.works(request.AdminClient, j.Admin) {
					t.Errorf("want only the new administrator, but there are %v", j.Config.Admins)
				}
			})
		})
	}
}

func TestAFileFromBeforeTheBackupIsNoEvidence(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		j.setAdmins("1", j.Admin, keyFrom(9))
		backup := j.path(0, "backup")
		j.save(backup)
		j.halt()
		j.vote(0, "administrator "+publicOf(keyFrom(9)), "restore", backup)

		// Once the file has been updated, the newcomer may have come and gone.
		updated := *j.Config
		updated.ClusterState = config.Existing
		writeText(t, j.path(0, defaultConfig), string(must(updated.YAML())))
		_, access, _ := strings.Cut(j.keepOut(0, keyFrom(9), "restore", backup), "will have access")
		if strings.Contains(access, "administrator "+publicOf(keyFrom(9))) {
			t.Errorf("the administrator has not been removed:%s", access)
		}
	})
}

func TestOnlyARollbackVoidsProposalsAndSetsAFloor(t *testing.T) {
	longtest.Slow(t)
	underVersions(t, "kv", lastTwoVersions, func(t *testing.T, j *joint) {
		j.setAdmins("2", j.Admin, keyFrom(9))
		if err := j.give("guest", keyFrom(1), readWrite); err == nil {
			t.Fatal("the grant has needed no approval")
		}

		for _, want := range []request.ProposalState{request.ProposalOpen, request.ProposalVoid} {
			j.halt()
			args := []string{"seal"}
			if want == request.ProposalVoid {
				args = append(args, rollBack)
			}

			var report string
			for i := range 4 {
				report = j.vote(i, "", args...)
			}
			floor := fmt.Sprint(rules.FloorAt(time.Now().UnixMicro()))
			repair := "add COUNTER " + floor
			if j.Config.RulesVersion >= rules.KVFloorSince {
				repair = "add COUNTER 1 --from-floor"
			}
			j.startAgain()

			admin := j.as(request.AdminClient, j.Admin)
			var trail []pbftclient.Act
			for act, err := range admin.Audit(t.Context(), 0) {
				j.ok(err)
				trail = append(trail, act)
			}
			hasFloor := strings.Contains(string(must(json.Marshal(trail))), floor)
			proposals := must(admin.Proposals(t.Context(), false))
			isRollback := want == request.ProposalVoid
			if proposals[len(proposals)-1].State != want || hasFloor != isRollback ||
				strings.Contains(report, repair) != isRollback {
				t.Errorf("%q leaves the proposals %+v, and a floor: %t\n%s", args, proposals, hasFloor, report)
			}
		}
	})
}

// putEtcd writes a key, and returns its revision.
func (j *joint) putEtcd() int64 {
	put := op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Put, Span: op.Span{Key: []byte("k")}}}
	answer := must(j.as(request.AdminClient, j.Admin).Submit(j.t.Context(), put.Encode()))
	result := must(op.DecodeResult(answer.Value))
	if result.Error != op.OK {
		j.t.Fatalf("the put has ended with %v", result.Error)
	}
	return result.Revision
}

func TestRevisionsNeverRepeat(t *testing.T) {
	longtest.Slow(t)
	underVersions(t, "etcd", lastTwoVersions, func(t *testing.T, j *joint) {
		last := j.putEtcd()
		j.halt()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		if j.startAgain(); j.putEtcd() != last+1 {
			t.Fatal("an ordinary seal has changed the revision")
		}

		expectHigher := func(after string) {
			t.Helper()
			next := j.putEtcd()
			if next <= last+1 {
				t.Fatalf("after %s, the revision is %d, but it has been %d", after, next, last)
			}
			last = j.putEtcd()
		}

		// The second backup is of a store that has been raised just before.
		for _, name := range []string{"first", "second"} {
			backup, from := j.path(0, name), j.path(0, name+".yaml")
			j.ok(cli.CopyFile(j.path(0, defaultConfig), from))
			j.save(backup)
			last = j.putEtcd()
			for range 2 {
				j.halt()
				report := j.vote(0, "etcd's revision rises", "restore", backup, "--from", from)
				j.followers(strings.ReplaceAll(report, "OLD-CONFIG", from), backup, 1, 2, 3)
				j.startAgain()
				expectHigher("a restore of the " + name + " backup")
			}
		}

		lagging := j.snapshot(1)
		last = j.putEtcd()
		j.halt()
		j.loseDisks(0, 1, 2, 3)
		j.followers(j.vote(0, "because the data is not this replica's own", "seal", lagging), lagging, 1, 2, 3)
		j.startAgain()
		expectHigher("a seal of a copy that lags")
	})
}

func TestAFullStoreOfEtcdIsRestored(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "etcd", rules.Latest, func(_ *testing.T, j *joint) {
		value := make([]byte, 600<<10)
		for _, key := range []string{"a", "b"} {
			put := op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}, Value: value}}
			must(j.AdminClient().Submit(j.t.Context(), put.Encode()))
		}
		j.halt()
		j.vote(0, "etcd's revision rises", "seal", rollBack, "--set", "max_state_bytes=1048576")
	})
}

func TestAVoterChecksTheTimeOfARollback(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		at := func(d time.Duration) string { return "--rollback=" + offline.FormatTime(time.Now().Add(d)) }
		backup, from := j.path(0, "backup"), j.path(0, "old.yaml")
		j.ok(cli.CopyFile(j.path(0, defaultConfig), from))
		j.save(backup)
		j.halt()
		for _, command := range [][]string{{"seal"}, {"restore", backup}} {
			j.refuses(0, "ahead of this host's clock", append(command, at(time.Second))...)
			j.refuses(0, "over a day old", append(command, at(-25*time.Hour))...)
		}
		j.declines(0, "is ahead of this host", "restore", backup, j.path(0, "alone"), at(time.Second))

		// A vote that is repeated keeps its time.
		j.vote(0, "begin epoch 1 ", "seal", j.DataDir(1))
		time.Sleep(time.Minute)
		j.vote(0, "begin epoch 1 ", "seal", j.DataDir(1))

		j.followers(j.vote(0, "", "restore", backup), backup, 1, 2, 3)
		j.startAgain()
		j.halt()
		time.Sleep(2 * time.Minute)

		// Each of these remembers the last rollback: the data, the record of the votes, and the cluster's id.
		again := []string{"restore", backup, "--from", from}
		j.loseDisks(1, 2)
		j.ok(cli.CopyFile(from, j.path(1, "restored.yaml")))
		j.ok(os.Rename(j.path(1, "restored.yaml"), j.path(1, defaultConfig)))
		for _, dir := range []string{j.path(2, ""), j.Config.DataDir} {
			for _, name := range must(filepath.Glob(filepath.Join(dir, "voted-*-2"))) {
				j.ok(os.Remove(name))
			}
		}
		for i := range 3 {
			j.refuses(i, "nearer to the last rollback", append(again, at(-90*time.Second))...)
			j.vote(i, "", append(again, at(-30*time.Second))...)
		}
	})
}

func TestASealOfACopyOrOfTooFewVotersIsARollback(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(_ *testing.T, j *joint) {
		snapshot := j.snapshot(0)
		j.submit("alice", "put colour red", "OK")
		j.halt()
		for i := range 3 {
			j.vote(i, "This is a rollback", "seal", snapshot, "--accept-loss")
		}
		j.vote(3, "", "seal")
		j.finish(3, exitOK, "would be lost", "--fetch", "--accept-loss")

		j.loseDisks(0)
		j.ok(storage.Copy(snapshot, j.DataDir(0)))
		j.vote(0, "because only 1 of the 4 voters stay", "seal", "--remove=1", "--remove=2", "--remove=3")
	})
}

func TestThePlanOfARollbackCannotBeEditedOrRemoved(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		j.halt()
		for i := range 3 {
			j.vote(i, "", "seal", rollBack)
		}
		text := string(must(os.ReadFile(j.path(1, "vote"))))
		at := strings.Index(text, "-----BEGIN "+rollbackType)

		writeText(t, j.path(1, "vote"), text[:at])
		j.finish(0, exitFailed, "it is not for a rollback")

		block, _ := pem.Decode([]byte(text[at:]))
		block.Bytes[11]-- // This is the lowest byte of the time.
		writeText(t, j.path(1, "vote"), text[:at]+string(pem.EncodeToMemory(block)))
		j.finish(0, exitFailed, "edited or damaged")

		// A liar's vote that bars more stops nobody.
		writeText(t, j.path(1, "vote"), text)
		j.vote(3, "remains an administrator", "seal", rollBack, "--bar-key", j.Config.Admins[0])
		j.finish(0, exitOK, "the replicas [0 1 2] agree")
	})
}

func TestOnePartyConsultsItsOwnConfigurationToo(t *testing.T) {
	longtest.Slow(t)
	here := t.TempDir()
	t.Chdir(here)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		backup, old, own := j.path(0, "backup"), j.path(0, "state.yaml"), j.path(0, defaultConfig)
		j.save(backup)
		j.halt()
		j.loseDisks(0, 1, 2, 3)
		j.ok(cli.CopyFile(own, old))
		successor := publicOf(keyFrom(9))
		writeText(t, own, strings.Replace(string(must(os.ReadFile(own))), publicOf(j.Admin), successor, 1))

		flag := "--admin-key " + publicOf(j.Admin) + "," + successor
		j.declines(0, flag, "restore", backup, "new", "--from", old)
		runs(t, exitUsage, "missing.yaml", "recover", "restore", backup, "new", "--from", old, "-c", "missing.yaml")

		// The file in the working directory counts whichever flag names the backup's, but there need not be one.
		for _, name := range []string{"--config", "--from"} {
			j.ok(cli.CopyFile(own, defaultConfig))
			runs(t, exitFailed, "according to "+defaultConfig, "recover", "restore", backup, "new", name, old)

			writeText(t, defaultConfig, "nodes: [")
			runs(t, exitOK, "cannot look for later revocations in", "recover", "restore", backup, t.TempDir(), name, old)

			j.ok(os.Remove(defaultConfig))
			runs(t, exitOK, "", "recover", "restore", backup, t.TempDir(), name, old)
		}
	})
}

func TestFinishNamesTheRevokedKeysThatComeBack(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		stolen, earlier, brief := keyFrom(1), keyFrom(2), keyFrom(3)
		j.ok(j.give("laptop", stolen, readWrite), j.give("desk", earlier, readWrite), j.give("desk", nil, 0))
		j.setAdmins("1", j.Admin, keyFrom(9))
		backup := j.path(0, "backup")
		j.save(backup)
		j.ok(j.give("laptop", nil, 0), j.give("guest", brief, readWrite), j.give("guest", nil, 0))
		j.setAdmins("1", j.Admin)
		j.halt()
		j.loseDisks(1, 2, 3)

		finish := func(i int, flags ...string) string {
			votes := must(filepath.Glob(filepath.Join(j.dir, "*", "vote")))
			b := newTestbed(0, untilEnd)
			code := b.main(slices.Concat([]string{"recover", "finish", "-c", j.path(i, defaultConfig)}, votes, flags))
			report := strings.ReplaceAll(b.stderr.String(), "'", "")
			if code != exitOK || !strings.Contains(report, publicOf(stolen)) || !strings.Contains(report, " revoke laptop\n") ||
				strings.Contains(report, "desk") || strings.Contains(report, "guest") {
				t.Errorf("host %d: exit code %d, want 0 and the command that revokes only laptop:\n%s", i, code, report)
			}
			return report
		}

		// Host 0 is outvoted, and also differs in the administrators.
		report := j.vote(1, "", "restore", backup)
		j.followers(report, backup, 2, 3)
		args := j.printedAfter(report, "Those that have not voted yet run:")
		args[1] = backup
		j.keepOut(0, stolen, args...)
		if report := finish(1); !strings.Contains(report, "it bars other keys") {
			t.Errorf("want both differences of the vote:\n%s", report)
		}

		// Without its vote, only its own data tells.
		j.ok(os.Remove(j.path(0, "vote")), os.RemoveAll(filepath.Join(j.Config.DataDir, "recovering", "0")))
		if report := finish(0, "--fetch"); !strings.Contains(report, "the administrator "+publicOf(keyFrom(9))) {
			t.Errorf("want a warning about the administrator:\n%s", report)
		}
	})
}

func TestAnIDServesOnlyUntilThisHostHasFinished(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		backup, old := j.path(0, "backup"), j.path(0, "old.yaml")
		j.ok(cli.CopyFile(j.path(0, defaultConfig), old))
		j.save(backup)
		j.halt()
		report := j.vote(0, "", "restore", backup)
		j.followers(report, backup, 1, 2, 3)
		j.startAgain()
		j.halt()

		// Host 0 has kept only its record, and host 1 only its data.
		saved := j.printedAfter(report, "Those that have not voted yet run:")
		saved[1] = backup
		j.loseDisks(0)
		for _, dir := range []string{j.path(1, ""), j.Config.DataDir, filepath.Dir(j.Keys[1]), j.DataDir(1)} {
			for _, name := range must(filepath.Glob(filepath.Join(dir, "voted-*-1"))) {
				j.ok(os.Remove(name))
			}
		}
		for i := range 2 {
			file := j.path(i, defaultConfig)
			writeText(t, file, string(must(os.ReadFile(old))))
			runs(t, exitUsage, "leave out --id", slices.Concat([]string{"recover", "-c", file}, saved, []string{rollBack})...)
			j.vote(i, "", "restore", backup)
		}

		j.declines(0, "begin again without --id", "restore", backup, "--rollback=2027-01-01T00:00:00Z")
		j.declines(2, "begin again with --rollback now", "seal", "--rollback=2027-01-01T00:00:00Z")
	})
}

func TestARestoreWarnsOfPositionsThatAnEarlierOneHasUsed(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		early, late, old := j.restoreEarlierOfTwo()
		const warning = "plain position"
		j.vote(0, warning, "restore", late, "--from", old)
		if report := j.vote(0, "", "restore", early, "--from", old); strings.Contains(report, warning) {
			t.Errorf("the new cluster refuses those positions itself, but the report warns:\n%s", report)
		}
	})
}

// restoreEarlierOfTwo takes two backups, restores the first, and stops the new cluster. It returns the names of the
// backups and of their configuration.
func (j *joint) restoreEarlierOfTwo() (early, late, old string) {
	early, late, old = j.path(0, "early"), j.path(0, "late"), j.path(0, "old.yaml")
	j.ok(cli.CopyFile(j.path(0, defaultConfig), old), j.give("laptop", keyFrom(1), readWrite))
	j.save(early)
	j.ok(j.give("web", keyFrom(2), readWrite))
	j.save(late)
	j.halt()
	j.followers(j.vote(0, "", "restore", early), early, 1, 2, 3)
	j.startAgain()
	j.halt()
	return early, late, old
}

func TestAnOutvotedHostFollowsASecondRestore(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(_ *testing.T, j *joint) {
		early, late, old := j.restoreEarlierOfTwo()
		for i := range 4 {
			j.ok(os.Remove(j.path(i, "vote")))
		}
		restore := func(backup string) (args []string) {
			time.Sleep(time.Minute)
			args = j.printedAfter(j.vote(0, "", "restore", backup, "--from", old), "Those that have not voted yet run:")
			args[1] = backup
			args[slices.Index(args, "OLD-CONFIG")] = old
			for i := 1; i < 3; i++ {
				j.vote(i, "", args...)
			}
			return args
		}

		// A quorum votes for a restore, but gives it up for another.
		var abandoned []byte
		restore(early)
		for i := range 3 {
			abandoned = append(abandoned, must(os.ReadFile(j.path(i, "vote")))...)
		}
		writeText(j.t, j.path(3, "abandoned"), string(abandoned))

		j.vote(3, "", append(restore(late), "--bar-key", publicOf(keyFrom(1)))...)
		j.finish(3, exitFailed, "To follow the quorum, add --fetch")
		j.ok(os.Remove(j.path(3, "vote")), os.RemoveAll(filepath.Join(j.Config.DataDir, "recovering", "3")))
		j.finish(3, exitOK, "the replicas [0 1 2] agree", "--fetch")

		runs(j.t, exitFailed, "does not follow", "recover", "finish", "--fetch", j.path(3, "abandoned"),
			"-c", j.path(3, defaultConfig))
	})
}

func TestADrillOfAStoreWithSpacesSuggestsNoWrite(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		drill := func() string {
			backup := filepath.Join(t.TempDir(), "backup")
			j.save(backup)
			return runs(t, exitOK, "with a key that may write", "recover", "restore", backup, t.TempDir(),
				"-c", j.path(0, defaultConfig))
		}
		if report := drill(); !strings.Contains(report, "put colour green") {
			t.Errorf("want a write in a store without spaces:\n%s", report)
		}

		space := pbftclient.Space{Prefix: "north/", Writers: []string{"erp"}, Quota: 1 << 20}
		j.ok(j.give("erp", keyFrom(1), readWrite))
		admin := j.as(request.AdminClient, j.Admin)
		must(admin.Apply(t.Context(), must(admin.PlanSpace(t.Context(), space))))
		if report := drill(); strings.Contains(report, "put colour green") || !strings.Contains(report, " space list\n") {
			t.Errorf("want a command that an administrator may run:\n%s", report)
		}
	})
}

func TestTheDataOfARestoredClusterIsANewerRecordOnAnyHost(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(t *testing.T, j *joint) {
		early, _, old := j.restoreEarlierOfTwo()
		j.RestartAll()
		j.ok(j.give("laptop", nil, 0))
		j.halt()

		// This host has never heard of the restored cluster.
		writeText(t, j.path(1, defaultConfig), string(must(os.ReadFile(old))))
		j.loseDisks(1)
		j.declines(1, `of client "laptop" was revoked`, "restore", early, "--newer", j.DataDir(0))

		runs(t, exitFailed, "it belongs to another cluster", "recover", "restore", sampleBackup, t.TempDir(),
			"--from", sampleFirst, "--newer", j.DataDir(0))
	})
}

func TestAVoteForACopyPrintsTheCommandForItsOwner(t *testing.T) {
	longtest.Slow(t)
	withPresent(t, "kv", rules.Latest, func(_ *testing.T, j *joint) {
		j.halt()
		j.loseDisks(1, 2, 3)
		lent := j.lend(0)
		report := j.vote(1, "", "seal", lent)
		j.followers(report, lent, 2, 3)
		j.vote(0, "This is a rollback", j.printedAfter(report, "Those that have their data run:")...)
		j.finish(0, exitOK, "the replicas [0 1 2 3] agree")
	})
}

func TestTheRefusalOfABarredKeyNamesTheRollback(t *testing.T) {
	longtest.Slow(t)
	underVersions(t, "kv", lastTwoVersions, func(t *testing.T, j *joint) {
		j.halt()
		for i := range 4 {
			j.vote(i, "", "seal", rollBack, "--bar-key", publicOf(keyFrom(1)))
		}
		j.startAgain()

		want := `this key has revoked itself, so it may have been stolen: grant "laptop" to a new key`
		if j.Config.RulesVersion >= 10 {
			want = "was barred in a rollback"
		}
		if err := j.give("laptop", keyFrom(1), readWrite); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	})
}
