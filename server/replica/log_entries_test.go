package replica_test

import (
	"os"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// startLongLog writes enough for the replicas to save their states, which is when they trim their histories.
const (
	largeEntries    = 24
	largeEntryBytes = 800 << 10
)

// startLongLog returns a cluster of the application log whose entries far exceed history_keep. Its replicas have
// started again, so they hold only what is on their disks.
func startLongLog(t *testing.T, settings string) *replicatest.Cluster {
	t.Helper()
	c := replicatest.StartSigned(t, 4, "durability: disk\nckpt_interval: 2\nview_change_timeout: 2\n"+
		"rules_version: 9\nhistory_keep: 1 MiB\nhistory_bytes: 1 MiB\n"+settings)
	for range largeEntries {
		if _, err := c.AdminClient().SubmitAsAdmin(t.Context(), make([]byte, largeEntryBytes)); err != nil {
			t.Fatal(err)
		}
	}

	until(t, "the state is saved", func() bool { return c.Status(0).GetSaved() > 0 })
	c.RestartAll()
	return c
}

// largeEntriesOf counts the entries of startLongLog that a replica holds.
func largeEntriesOf(c *replicatest.Cluster, i int) (n int) {
	for _, entry := range c.Dump(i) {
		if len(entry.GetOp()) == largeEntryBytes {
			n++
		}
	}
	return n
}

func TestALogKeepsAllItsEntriesWhateverHistoryKeepSays(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startLongLog(t, "")
		if n := largeEntriesOf(c, 0); n != largeEntries {
			t.Fatalf("the log has %d of its %d entries", n, largeEntries)
		}

		c.StopReplica(3)
		if err := os.RemoveAll(c.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		c.Restart(3)
		c.WaitReady(3)
		until(t, "the rebuilt replica has the whole history", func() bool {
			held := c.Status(3).GetHistory().GetBatches()
			return len(held) == 1 && held[0].GetFirst() == 1
		})
		if n := largeEntriesOf(c, 3); n != largeEntries {
			t.Errorf("the rebuilt replica has %d of the %d entries", n, largeEntries)
		}
	})
}

func TestALogDeletesItsOldestEntriesIfItsOperatorsChooseThat(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		if n := largeEntriesOf(startLongLog(t, "log_entries: delete_oldest"), 0); n == 0 || n >= largeEntries {
			t.Errorf("the log has %d of its %d entries, want only the newest", n, largeEntries)
		}
	})
}
