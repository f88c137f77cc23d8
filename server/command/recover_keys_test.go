//go:build !quick

package command

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// changeKey gives replica 3 a new key, between the backups "before" and "after". Only the files of hosts 1 and 3 learn
// of it.
func (j *joint) changeKey() (old, key string) {
	j.halt()
	j.RestartAll() // From now on, the replicas read the key files on their hosts.
	j.save(j.path(0, "before"))

	old = j.Config.Nodes[3].Key
	key = strings.TrimSpace(runs(j.t, exitOK, "created", "key", j.Keys[3]+".next"))
	plan, err := j.AdminClient().PlanEdit(j.t.Context(), pbftclient.ChangeKey(3, key), false)
	j.ok(err)
	_, err = j.AdminClient().Apply(j.t.Context(), plan)
	j.ok(err, j.AdminClient().AwaitEpoch(j.t.Context(), 2))
	j.save(j.path(0, "after"))
	j.halt()

	j.ok(os.Rename(j.Keys[3]+".next", j.Keys[3]))
	for _, i := range []int{1, 3} {
		text, err := os.ReadFile(j.path(i, defaultConfig))
		j.ok(err)
		writeText(j.t, j.path(i, defaultConfig), strings.Replace(string(text), old, key, 1))
	}
	return old, key
}

// refusedRestore returns the message of a restore that must stop without a vote.
func (j *joint) refusedRestore(i int, args ...string) string {
	j.t.Helper()
	b := newTestbed(0, untilEnd)
	code := b.main(append([]string{"recover", "restore", newID, "-c", j.path(i, defaultConfig)}, args...))
	if code != exitFailed || b.stdout.String() != "" {
		j.t.Fatalf("host %d has voted, or exited with %d:\n%s", i, code, b.stderr.String())
	}
	return b.stderr.String()
}

func TestARestoreStopsBeforeItsVoteIfAKeyHasChangedSinceTheBackup(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		old, key := j.changeKey()
		backup := j.path(0, "before")

		for _, i := range []int{1, 3} {
			got := j.refusedRestore(i, backup)
			if !strings.Contains(got, "--replica-key 3="+old) || !strings.Contains(got, "--replica-key 3="+key) {
				t.Errorf("host %d does not offer both keys:\n%s", i, got)
			}
		}
		j.declines(0, "--replica-key 3="+key, "restore", backup, newID)
		j.vote(0, "you have chosen to keep it", "restore", backup, newID, "--keep-key", old)
		j.vote(1, "you have chosen to keep it", "restore", backup, newID, "--replica-key", "3="+old)

		for i := range 4 {
			got := j.vote(i, "", "restore", backup, newID, "--epoch=2", "--replica-key", "3="+key)
			if strings.Contains(got, "was revoked") {
				t.Errorf("the key was replaced, but the report is:\n%s", got)
			}
		}
		j.finish(3, exitOK, "")
	})
}

func TestARestoreNeverRecommendsAKeyThatTheBackupHasRetired(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		old, key := j.changeKey()
		backup := j.path(0, "after")

		got := j.refusedRestore(0, backup)
		if !strings.Contains(got, "--replica-key 3="+key) || !strings.Contains(got, old) || strings.Contains(got, "3="+old) {
			t.Errorf("want both keys, and a flag only for the newer one:\n%s", got)
		}

		// Those whose files agree with the backup need no flag.
		j.vote(0, "", "restore", backup, newID, "--replica-key", "3="+key)
		j.vote(1, "", "restore", backup, newID, "--from", j.path(0, defaultConfig))
		j.vote(3, "", "restore", backup, newID, "--from", j.path(0, defaultConfig))
		j.finish(0, exitOK, "the replicas [0 1 3] agree")
	})
}
