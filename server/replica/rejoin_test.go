package replica_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// In an idle cluster, the replicas lose their disks one after another and rejoin without an operator's help. In the
// end, the cluster depends on their votes.
func TestAReplicaThatLostItsDiskVotesAgain(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"lost", "damaged"} {
		t.Run(how, func(t *testing.T) {
			if testing.Short() && how == "lost" {
				t.Skip("slow under the race detector, and a replica with a damaged disk rejoins in the same way")
			}
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := replicatest.Start(t, 4, "durability: disk\nckpt_interval: 4\nstate_machine: kv\n")
				put := func(n int) {
					t.Helper()
					if code, m := post(t, c.URL(n%4, "/request"), fmt.Sprintf(`{"id":[1,%d],"data":"put k v%d"}`, n, n)); code != 200 {
						t.Fatal(code, m)
					}
				}
				put(0)
				for i := range 4 {
					until(t, fmt.Sprintf("replica %d votes, and the others know it", i),
						func() bool { return c.Status(i).GetLowWatermark() >= uint64(i) })
					c.StopReplica(i)
					lose(t, c.Config.ReplicaDir(i), how)
					c.Restart(i)
					until(t, fmt.Sprintf("replica %d votes again", i), func() bool {
						s := c.Status(i)
						return s.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL && s.GetIncarnation() == 2 &&
							s.GetEpoch() == uint64(i+1)
					})
					put(i + 1)
				}
				c.StopReplica(0)
				put(9) // needs the votes of all remaining replicas, each of which has rejoined
			})
		})
	}
}

// lose deletes a replica's data, or damages its log.
func lose(t *testing.T, dir, how string) {
	t.Helper()
	if how == "lost" {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		return
	}
	logs, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatal(logs, err)
	}
	b, err := os.ReadFile(logs[0])
	if err != nil {
		t.Fatal(err)
	}
	b[100] ^= 1 // in the first frame
	if err := os.WriteFile(logs[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
}
