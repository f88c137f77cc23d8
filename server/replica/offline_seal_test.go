package replica_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// nextEpoch returns a configuration for the epoch that follows the released data.
func nextEpoch(t *testing.T, lines []string, extra string) *config.Config {
	t.Helper()
	var b strings.Builder
	b.WriteString("nodes:\n")
	for i, line := range lines {
		fmt.Fprintf(&b, "  - {host: localhost, port: %d%s}\n", 30000+i, line)
	}
	c, err := config.Parse("next", []byte(b.String()+extra))
	if err != nil {
		t.Fatal(err)
	}
	c.DataDir = filepath.Join(t.TempDir(), "next")
	return c
}

// standing returns the released data after all replicas have executed the same batches, which is required before an
// epoch is sealed.
func standing(t *testing.T) string {
	t.Helper()
	r := released[0]
	dir := unpack(t, filepath.Join("testdata", "released", r.archive))
	c := replicatest.StartOn(t, dir, 4, r.config)
	until(t, "all replicas have executed the same batches", func() bool {
		n := c.Status(0).GetLastExecuted()
		for i := range 4 {
			if s := c.Status(i); s.GetLastExecuted() != n || s.GetLastCommitted() != n {
				return false
			}
		}
		return len(c.Dump(0)) == r.requests
	})
	c.Stop()
	return dir
}

// Sealing loses nothing, whether it takes a cluster from no keys to keys or from one set of keys to another. A replica
// that loses its disk before the second epoch still votes in it.
func TestReleasedDataGoesIntoAClusterWithKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and TestOneReplicaWithTheSealedStateIsEnough also begins an epoch")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := released[0]
		dir := standing(t)
		for epoch := 1; epoch <= 2; epoch++ {
			files, lines := replicatest.MakeKeys(t, 4)
			extra := fmt.Sprintf("%sepoch: %d\nmax_clients: %d\n", r.config, epoch, 5000+epoch)
			next := nextEpoch(t, lines, extra)
			sealed, state := "sealed:\n", ""
			first := epoch - 1 // the first replica that still has its disk
			for i := first; i < 4; i++ {
				s, err := replica.Seal(replica.SealOptions{Dir: filepath.Join(dir, fmt.Sprint(i)), Config: next,
					Index: i, KeyFile: files[i]})
				if err != nil {
					t.Fatal(err)
				}
				if got := fmt.Sprint(s.N, s.State); i > first && got != state {
					t.Fatalf("replica %d sealed %s, but the others sealed %s", i, got, state)
				} else {
					state = got
				}
				if i > 0 { // a quorum is enough
					sealed += "  - " + s.Vote + "\n"
				}
			}
			c := replicatest.StartWith(t, next.DataDir, files, lines, extra+sealed)
			number := uint64(0)
			for op, want := range r.answers { //maporder: reads
				number++
				if got := order(t, c, 0, fmt.Sprint("epoch", epoch), number, op); got != want {
					t.Errorf("epoch %d: %s: got %q, want %q", epoch, op, got, want)
				}
			}
			if got := order(t, c, 1, "0", 0, "put key0 0"); got != "OK" {
				t.Errorf("repeating a request that was answered in epoch 0 gave %q, want OK", got)
			}
			for i := first; i < 4; i++ {
				until(t, fmt.Sprintf("replica %d has the whole history", i), func() bool {
					return len(c.Dump(i)) == r.requests+epoch*len(r.answers)
				})
			}
			for i := range 4 {
				until(t, fmt.Sprintf("replica %d votes", i), func() bool {
					s := c.Status(i)
					return s.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL &&
						s.GetLastExecuted() == c.Status(first).GetLastExecuted()
				})
			}
			c.Stop()
			dir = next.DataDir
		}
	})
}

// Replica 0 has sealed the state too, but starts without data, as it would in the wrong working directory.
func TestAReplicaThatHasLostItsSealedStateFetchesIt(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := released[0]
		dir := standing(t)
		files, lines := replicatest.MakeKeys(t, 4)
		extra := r.config + "epoch: 1\n"
		next := nextEpoch(t, lines, extra)
		sealed := "sealed:\n"
		for i := range 4 {
			s, err := replica.Seal(replica.SealOptions{Dir: filepath.Join(dir, fmt.Sprint(i)), Config: next,
				Index: i, KeyFile: files[i]})
			if err != nil {
				t.Fatal(err)
			}
			sealed += "  - " + s.Vote + "\n"
			if i == 0 {
				if err := os.RemoveAll(s.Dir); err != nil {
					t.Fatal(err)
				}
			}
		}
		c := replicatest.StartWith(t, next.DataDir, files, lines, extra+sealed)
		number := uint64(0)
		for op, want := range r.answers { //maporder: reads
			number++
			if got := order(t, c, 0, "reader", number, op); got != want {
				t.Errorf("%s: got %q, want %q", op, got, want)
			}
		}
	})
}

func TestAnEpochBeginsWithWhatAQuorumSealed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and it only tests replicas that fail to start")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := released[0]
		dir := standing(t)
		files, lines := replicatest.MakeKeys(t, 4)
		seal := func(i int, next *config.Config) (string, error) {
			s, err := replica.Seal(replica.SealOptions{Dir: filepath.Join(dir, fmt.Sprint(i)), Config: next,
				Index: i, KeyFile: files[i]})
			if err != nil {
				return "", err
			}
			return s.Vote, nil
		}
		next := nextEpoch(t, lines, r.config+"epoch: 1\n")
		var votes []string
		for i := range 4 {
			v, err := seal(i, next)
			if err != nil {
				t.Fatal(err)
			}
			votes = append(votes, v)
		}
		if _, err := seal(0, next); err == nil ||
			!strings.Contains(err.Error(), "already exists: give the next epoch a data_dir of its own") {
			t.Errorf("sealing twice returned %v, want an error that the directory already exists", err)
		}
		// This configuration has a different first checkpoint.
		later := nextEpoch(t, lines, strings.Replace(r.config, "ckpt_interval: 8", "ckpt_interval: 64", 1)+"epoch: 1\n")
		other, err := seal(3, later)
		if err != nil {
			t.Fatal(err)
		}
		for _, test := range []struct {
			sealed []string
			want   string
		}{
			{nil, "needs the votes of 3 replicas for its first state, but the configuration has 0: "},
			{[]string{votes[1], votes[1], votes[2]}, "the configuration has 2"},
			{[]string{votes[0], votes[1], "x" + votes[2]}, "sealed[2]: the vote is incomplete"},
			{[]string{votes[0], votes[1], votes[2][:100]}, "sealed[2]: the vote is incomplete"},
			{[]string{votes[0], votes[1], other}, "sealed[2]: replica 3 has sealed "},
			{[]string{votes[0], votes[1], strings.Replace(votes[2], votes[2][:4], votes[3][:4], 1)}, "sealed[2]: "},
		} {
			next.Sealed = test.sealed
			_, err := replica.New(replica.Options{
				Config: next, Index: 0, KeyFile: files[0], PublicListener: testport.Listen(t), PeerListener: testport.Listen(t),
			})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%d votes: got error %v, want one that contains %q", len(test.sealed), err, test.want)
			}
		}
		for _, test := range []struct{ extra, want string }{
			{"", "epoch is 0 in the new configuration, but 0 in"},
			{"epoch: 2\n", "write epoch: 1"},
			{"epoch: 1\nclient_window: 64\n", "client_window is 64 in the new configuration"},
		} {
			if _, err := seal(0, nextEpoch(t, lines, r.config+test.extra)); err == nil ||
				!strings.Contains(err.Error(), test.want) {
				t.Errorf("%q: got error %v, want one that contains %q", test.extra, err, test.want)
			}
		}
		if _, err := seal(0, nextEpoch(t, lines, "epoch: 1\n")); err == nil ||
			!strings.Contains(err.Error(), "keep this one, add the line \"cluster_id: ") {
			t.Errorf("sealing for another cluster returned %v, want advice to set cluster_id", err)
		}
		if _, err := os.Stat(filepath.Join(dir, "0", "log")); err != nil {
			t.Errorf("the old directory has changed: %v", err)
		}
	})
}
