package replica_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// submit sends a request, and retries if a view change gets in the way. A restarted primary abdicates, possibly after
// it has reported that it is ready.
func submit(t *testing.T, c *replicatest.Cluster, to int, number uint64) {
	t.Helper()
	for {
		_, err := pbftv1.NewClientServiceClient(c.Conn(to)).Submit(t.Context(), &pbftv1.SubmitRequest{
			Client: "me", Number: number, Op: fmt.Append(nil, "op ", number),
		})
		switch status.Code(err) {
		case codes.OK:
			return
		case codes.Unavailable:
			c.WaitReady(to)
		default:
			t.Fatalf("request %d at replica %d: %v", number, to, err)
		}
	}
}

// TestAClusterThatWasStoppedGoesOn stops all replicas, and starts them again.
func TestAClusterThatWasStoppedGoesOn(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "durability: disk\nckpt_interval: 4\n")
		for number := range uint64(10) {
			submit(t, c, int(number%4), number)
		}
		c.RestartAll()
		if s := c.Status(0); s.GetDurability() != "disk" || s.GetLogBytes() == 0 || s.GetDataDir() == "" ||
			len(s.GetSyncs().GetCounts()) == 0 {
			t.Errorf("the status has durability %q, data in %q and %d bytes of log; want disk, a log and some syncs",
				s.GetDurability(), s.GetDataDir(), s.GetLogBytes())
		}
		for number := range uint64(12) {
			submit(t, c, 3, number) // the first ten are answered from the stored results
		}
		until(t, "replica 3 has executed 12 requests, each once", func() bool { return len(c.Dump(3)) == 12 })
	})
}

// A cluster keeps its data automatically if one address changes, and with the help of cluster_id if all of them do.
func TestAClusterKeepsItsDataWhenAnAddressChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and TestAClusterThatWasStoppedGoesOn also restarts a cluster")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "durability: disk\n")
		for number := range uint64(4) {
			submit(t, c, 0, number)
		}
		old := c.Config.ClusterID
		move := func(nodes int, more string) {
			t.Helper()
			var b strings.Builder
			b.WriteString("nodes:\n")
			for i, n := range c.Config.Nodes {
				if i < nodes {
					n.Port = testport.Reserve(t)
				}
				fmt.Fprintf(&b, "- {host: localhost, port: %d, peer_port: %d}\n", n.Port, n.PeerPort)
			}
			moved, err := config.Parse("moved", []byte(b.String()+more))
			if err != nil {
				t.Fatal(err)
			}
			moved.DataDir = c.Config.DataDir
			c.Config = moved
		}
		move(1, "")
		c.RestartAll()
		submit(t, c, 1, 4)
		c.Stop()

		move(4, "")
		_, err := replica.New(replica.Options{
			Config: c.Config, PublicListener: testport.Listen(t), PeerListener: testport.Listen(t),
		})
		line := "cluster_id: " + crypto.Digest(old).Hex()
		if err == nil || !strings.Contains(err.Error(), line) {
			t.Fatalf("all addresses have changed, but the error does not say how to keep the data: %v", err)
		}
		move(0, line)
		c.RestartAll()
		submit(t, c, 2, 5)
		// Replica 2 may still be behind, because f+1 others can answer first.
		until(t, "replica 2 has executed all 6 requests", func() bool { return len(c.Dump(2)) == 6 })
	})
}

// A data directory can be checked and dumped, but only while no replica is using it.
func TestADataDirectoryIsExaminedAndDumped(t *testing.T) {
	t.Parallel()
	c := replicatest.Start(t, 1, "durability: disk\nckpt_interval: 4\n")
	for number := range uint64(6) {
		submit(t, c, 0, number)
	}
	dir := c.Config.ReplicaDir(0)
	var out bytes.Buffer
	if err := replica.Check(dir, &out); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("Check of a directory in use returned %v, want an error that says so", err)
	}
	c.StopReplica(0)
	out.Reset()
	locks := []string{filepath.Join(dir, "LOCK"), filepath.Join(dir, "state", "LOCK")}
	for _, name := range locks { // as in a read-only copy, where the locks could not be created
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := replica.Check(dir, &out); err != nil {
		t.Fatal(err)
	}
	for _, name := range locks {
		if _, err := os.Stat(name); err == nil {
			t.Errorf("check created %s", name)
		}
	}
	for _, want := range []string{"replica 0 of 1", "log: 1 segment,", "orderly stop", "committed up to 6"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output of Check does not contain %q:\n%s", want, &out)
		}
	}
	out.Reset()
	missing, err := replica.Dump(dir, &out)
	if err != nil || missing != nil || !strings.HasPrefix(out.String(), `[[["me", 0], "op 0"], `) ||
		!strings.HasSuffix(out.String(), `[["me", 5], "op 5"]]`+"\n") {
		t.Errorf("Dump reported %v as missing, wrote %s and returned %v; want all six requests", missing, &out, err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil || len(files) != 1 {
		t.Fatalf("found the log files %v (error %v), want exactly one", files, err)
	}
	harm(t, files[0], 3*4096+200)
	if err := replica.Check(dir, &out); err == nil || !strings.Contains(err.Error(), files[0]) {
		t.Errorf("Check of a damaged log returned %v, want an error that names the file", err)
	}
	if _, err := replica.New(replica.Options{Config: c.Config, Index: 0}); err == nil ||
		!strings.Contains(err.Error(), files[0]) {
		t.Errorf("New with a damaged log returned %v, want an error that names the file", err)
	}
}

// harm flips one bit of a file.
func harm(t *testing.T, name string, at int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}
