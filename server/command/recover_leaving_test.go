//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestARecoveryCompletesAnInterruptedDeparture(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		j := &joint{replicatest.StartSigned(t, 6, "state_machine: kv\ndurability: disk\nrules_version: 3\nckpt_interval: 8"),
			t, t.TempDir()}
		for i := range 4 {
			text, err := j.Config.YAML()
			j.ok(err, os.Mkdir(j.path(i, ""), 0o700), cli.CopyFile(j.Keys[i], j.path(i, founderKey)))
			writeText(t, j.path(i, defaultConfig), string(text))
		}
		j.submit("alice", "put colour green", "OK")
		admin := j.AdminClient()
		change, err := admin.PlanChange(t.Context(), func(c *config.Config) error {
			c.Nodes[4], c.Organisations = config.Node{Removed: true}, "LEAVING=5"
			return nil
		})
		j.ok(err)
		j.StopReplica(3) // The next epoch has no quorum, so replica 5 cannot leave.
		j.StopReplica(5)
		_, err = admin.Reconfigure(t.Context(), change)
		j.ok(err)
		time.Sleep(5 * time.Second)
		saved, dir := filepath.Join(j.dir, "backup"), filepath.Join(j.dir, "restored")
		_, err = pbftbackup.Save(t.Context(), admin, j.Config, saved, pbftbackup.Options{Stable: true})
		j.ok(err)
		j.halt()

		runs(t, exitOK, "", "recover", "restore", saved, dir, "--from", j.path(0, defaultConfig))
		runs(t, exitFailed, "as LEAVING: remove them", "recover", "seal", "--set=organisations=LEAVING=3",
			"-c", j.path(0, defaultConfig))
		for i := range 3 { // Three of the five old voters cannot show that the seal is complete.
			j.vote(i, "remove replica 5 (LEAVING)", "seal", rollBack)
		}
		for i := range 3 {
			j.finish(i, exitOK, "agree")
		}
		for _, file := range []string{filepath.Join(dir, defaultConfig), j.path(0, defaultConfig)} {
			j.Config, err = config.Load(file)
			if j.ok(err); j.Config.NumReplicas() != 4 || j.Config.Organisations != "" {
				t.Fatalf("%s has the replicas %v and the organisations %q", file, j.Config.Nodes, j.Config.Organisations)
			}
		}
		for i := range 3 {
			j.Restart(i)
		}
		j.submit("alice/later", "get colour", "green")
	})
}
