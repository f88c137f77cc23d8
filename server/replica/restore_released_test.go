package replica_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// TestAReleasedBackupIsRestored restores a backup in format 1, of a cluster with a removed replica.
func TestAReleasedBackupIsRestored(t *testing.T) {
	t.Parallel()
	c := unpackKeyedCluster(t, "keyed.tgz")
	f, err := os.Open(filepath.Join(c.dir, "backup.pbft"))
	c.must(err)
	defer func() { _ = f.Close() }()

	files, lines := replicatest.MakeKeys(t, 1)
	next := *c.current
	next.ClusterID, next.FormerIDs = crypto.ClusterID{1}, []crypto.ClusterID{c.current.ClusterID}
	next.Epoch, next.DataDir, next.Nodes = 1, t.TempDir(), append([]config.Node(nil), next.Nodes...)
	next.Nodes[1].Key = lines[0][len(", key: "):]
	done, err := replica.Restore(replica.RestoreOptions{Backup: f, From: c.current, Config: &next,
		KeyFiles: map[int]string{1: files[0]}, Rollback: time.Now()})
	c.must(err)
	if len(done.Differences) > 0 || done.Replicas[0].N <= keyedCheckpoint {
		t.Errorf("restored at batch %d with the differences %q, want a batch after the backup and no differences",
			done.Replicas[0].N, done.Differences)
	}
	c.must(replica.Check(done.Replicas[0].Dir, t.Output()))
}
