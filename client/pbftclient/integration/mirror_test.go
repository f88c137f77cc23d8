//go:build !quick

package integration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A tally holds the checksum of the value of each key under "in/".
type tally map[string]uint32

// A churner writes, deletes, sets timers and fails as each operation's number tells it. It lists its own state after
// each batch, which is the truth with which a copy is compared.
type churner struct {
	mu    sync.Mutex
	truth map[uint64]tally
}

func (*churner) OrderedPrefixes() []string { return []string{"in/"} }

func (c *churner) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, timer := range b.Timers {
		st.Put(timer.Key, fmt.Append(nil, "fired at ", b.TimeUS))
	}

	for _, op := range b.Ops {
		random := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE(op.Data)), 0))
		key := func() []byte {
			return fmt.Appendf(nil, "%s/%d", []string{"in", "in", "in", "out"}[random.IntN(4)], random.IntN(300))
		}
		_ = statemachine.Atomically(st, func(st statemachine.State) error {
			for range 1 + random.IntN(5) {
				st.Put(key(), bytes.Repeat(fmt.Appendf(nil, "%8d", random.IntN(1e8)), random.IntN(2000)))
			}
			st.Delete(key())
			if random.IntN(5) == 0 {
				return errors.New("the call fails")
			}
			return statemachine.SetTimer(st, key(), b.TimeUS+random.Int64N(4e6))
		})
		r.Add(nil)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.truth[b.N] == nil {
		c.truth[b.N] = tally{}
		for key, value := range statemachine.Scan(st, []byte("in/")) {
			c.truth[b.N][string(key)] = crc32.ChecksumIEEE(value)
		}
	}
}

// stateAfter returns the state after a batch, which may not have called the application.
func (c *churner) stateAfter(n uint64) tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n > 0 && c.truth[n] == nil {
		n--
	}
	return c.truth[n]
}

// A mirrorTrial keeps a copy beside a writer and a liar.
type mirrorTrial struct {
	t       *testing.T
	seed    uint64
	app     *churner
	cluster *replicatest.Cluster
	liar    *pageLiar

	reader, writer *pbftclient.Client
	writes         int
	stopWriter     func()

	copied tally
	mark   string
}

func (x *mirrorTrial) connect() {
	dial := func(liarAddr string) *pbftclient.Client {
		o := pbftclient.FromConfig(x.cluster.Config)
		o.Key = x.cluster.Admin
		o.ClientID = request.AdminClient
		if liarAddr != "" {
			o.Replicas[3] = liarAddr
		}
		c, err := pbftclient.New(o)
		if err != nil {
			x.t.Fatal(err)
		}
		x.t.Cleanup(func() { _ = c.Close() })
		return c
	}
	x.reader = dial(x.liar.start(x.t, x.cluster, 3))
	x.writer = dial("")
}

func (x *mirrorTrial) write(count int) {
	for range count {
		x.writes++
		if _, err := x.writer.Submit(deadline(x.t), fmt.Append(nil, x.seed, x.writes)); err != nil {
			x.t.Errorf("write %d: %v", x.writes, err)
			return
		}
	}
}

func (x *mirrorTrial) startWriter() {
	ctx, cancel := context.WithCancel(x.t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			x.write(1)
		}
	})
	x.stopWriter = func() {
		cancel()
		writing.Wait()
	}
}

// follow continues the copy for some marks, and compares it with the truth at each. It calls fault at the third mark.
func (x *mirrorTrial) follow(phase, wantReset string, fault func()) {
	x.t.Helper()
	var resets []string
	var marks, batch uint64
	for item, err := range x.reader.Mirror(deadline(x.t), "in/", x.mark) {
		if err != nil {
			x.t.Fatalf("%s: after %d marks and the resets %q: %v", phase, marks, resets, err)
		}

		switch item.Kind {
		case pbftclient.MirrorReset:
			x.copied = tally{}
			resets = append(resets, item.Reason)
		case pbftclient.MirrorPut:
			x.copied[string(item.Key)] = crc32.ChecksumIEEE(item.Value)
			time.Sleep(time.Millisecond) // The pages are to meet different batches.
		case pbftclient.MirrorDelete:
			delete(x.copied, string(item.Key))
		case pbftclient.MirrorSynced:
			if want := x.app.stateAfter(item.Batch); !maps.Equal(x.copied, want) || item.Batch <= batch {
				x.t.Fatalf("%s: the copy at batch %d, after %d, has %d entries and differs from the state, which has %d",
					phase, item.Batch, batch, len(x.copied), len(want))
			}
			batch = item.Batch
			x.mark = item.Mark
			if marks++; marks == 3 && fault != nil {
				fault()
			}
		}
		if marks == 40 {
			break
		}
	}

	if got := strings.Join(resets, " "); got != wantReset {
		x.t.Errorf("%s: the resets are %q, want %q", phase, got, wantReset)
	}
}

// restore replaces the cluster with one that continues from a backup.
func (x *mirrorTrial) restore(backup []byte) {
	c := x.cluster
	_ = x.reader.Close()
	_ = x.writer.Close()
	c.Stop()

	next := *c.Config
	next.Epoch++
	next.DataDir = x.t.TempDir()
	next.Durability = config.Disk
	next.FormerIDs = []crypto.ClusterID{next.ClusterID}
	next.ClusterID = crypto.ClusterID{1, 2, 3}
	restored, err := replica.Restore(replica.RestoreOptions{
		Backup: bytes.NewReader(backup), From: c.Config, Config: &next, KeyFiles: maps.Collect(slices.All(c.Keys)),
	})
	if err != nil {
		x.t.Fatal(err)
	}
	for _, state := range restored.Replicas {
		next.Sealed = append(next.Sealed, state.Vote)
	}

	maps.DeleteFunc(x.app.truth, func(n uint64, _ tally) bool { return n > restored.Replicas[0].N })
	c.Config = &next
	c.RestartAll()
	x.connect()
}

func (x *mirrorTrial) run() {
	c := x.cluster
	x.connect()
	x.write(100)
	x.startWriter()

	// A cleanup would be too late: the test's context ends before it, and would fail the write that is in flight.
	defer func() { x.stopWriter() }()
	x.follow("at first", "new", nil)

	x.follow("during a change of primary", "", func() { c.StopReplica(0) })
	x.follow("during a state transfer", "", func() { c.Restart(0) })
	c.WaitReady(0)
	if s := c.Status(0); s.GetView() == 0 {
		x.t.Error("the primary has not changed")
	}

	x.stopWriter()
	backup := c.Backup(1)
	x.write(300)
	x.startWriter()
	x.follow("after an absence", "trimmed", nil)

	x.stopWriter()
	x.restore(backup)
	x.startWriter()
	x.follow("after a restore", "other_cluster", nil)

	// The client asks a random replica for each page, so it may take a few copies to meet the liar.
	for min(x.liar.entries.Load(), x.liar.changes.Load(), x.liar.omissions.Load()/2) < 3 && !x.t.Failed() {
		x.mark = ""
		x.follow("in a further copy", "new", nil)
	}
}

func TestACopyEqualsTheStateAtEveryMark(t *testing.T) {
	t.Parallel()
	for seed := range uint64(longtest.Pick(1, 10)) {
		testport.Simulate(t, func(t *testing.T) {
			t.Log("seed", seed)
			x := &mirrorTrial{
				t: t, seed: seed, app: &churner{truth: map[uint64]tally{}},
				liar: &pageLiar{random: rand.New(rand.NewPCG(seed, 1))},
			}

			// In memory, a restart loses the state, and history_bytes is all the history that there is.
			settings := map[string]string{"durability": config.Memory, "history_bytes": "4194304", "ckpt_interval": "16"}
			newApp := func() statemachine.StateMachine { return x.app }
			x.cluster = replicatest.StartApp(t, newApp, replicatest.Options{Keys: true, Settings: settings})
			x.run()
		})
	}
}
