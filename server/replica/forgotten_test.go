package replica_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A table that is full shows that clients may have been evicted. Raising max_clients must not hide that,
// and must not make outcomes unknown in a cluster that has evicted nobody.
func TestRaisingMaxClientsHidesNoEviction(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		restore bool
		most    int
		want    pbftv1.ReplyStatus
	}{
		{false, 2, pbftv1.ReplyStatus_REPLY_STATUS_EXPIRED}, {false, 5, pbftv1.ReplyStatus_REPLY_STATUS_NOT_EXECUTED},
		{true, 2, pbftv1.ReplyStatus_REPLY_STATUS_EXPIRED}, {true, 5, pbftv1.ReplyStatus_REPLY_STATUS_NOT_EXECUTED},
	} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				common := "ckpt_interval: 8\ndurability: disk\ncluster_id: " + strings.Repeat("ab", 32) + "\n"
				dir := t.TempDir()
				old := replicatest.StartOn(t, dir, 4, fmt.Sprintf("%smax_clients: %d\n", common, test.most))
				for _, client := range []string{"till", "a", "b"} {
					order(t, old, 0, client, 1, "pay")
				}
				backup := old.Backup(0)
				until(t, "all replicas have executed the same batches", func() bool {
					n := old.Status(0).GetLastExecuted()
					return old.Status(1).GetLastExecuted() == n && old.Status(2).GetLastExecuted() == n &&
						old.Status(3).GetLastExecuted() == n
				})
				old.Stop()

				files, lines := replicatest.MakeKeys(t, 4)
				extra := common + "epoch: 1\nmax_clients: 100\n"
				if test.restore {
					extra = strings.ReplaceAll(extra, "abab", "cdcd")
				}
				next := nextEpoch(t, lines, extra)
				extra += "sealed:\n"
				for i, key := range files {
					var s *replica.Sealed
					var err error
					if test.restore {
						var done *replica.Restored
						done, err = replica.Restore(replica.RestoreOptions{
							Backup: bytes.NewReader(backup), From: old.Config, Config: next,
							KeyFiles: map[int]string{i: key}, Rollback: time.Unix(1, 0),
						})
						if err == nil {
							s = done.Replicas[0]
						}
					} else {
						from := filepath.Join(dir, fmt.Sprint(i))
						s, err = replica.Seal(replica.SealOptions{Dir: from, Config: next, Index: i, KeyFile: key})
					}
					if err != nil {
						t.Fatal(err)
					}
					extra += "  - " + s.Vote + "\n"
				}
				c := replicatest.StartWith(t, next.DataDir, files, lines, extra)
				order(t, c, 0, "c", 1, "pay")
				number := uint64(1)
				if test.most > 2 { // The cluster still knows number 1.
					number = 2
				}
				in := &pbftv1.GetOutcomeRequest{Client: "till", Number: number}
				got, err := pbftv1.NewClientServiceClient(c.Conn(0)).GetOutcome(t.Context(), in)
				if err != nil || got.GetStatus() != test.want {
					t.Errorf("the outcome is %v, %v; want %s", got, err, test.want)
				}
			})
		})
	}
}
