package offline

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// batchOf returns batch n, with one request.
func batchOf(t *testing.T, cluster crypto.ClusterID, n uint64, checkpoint bool) *consensus.Exec {
	t.Helper()
	g := request.Group{Client: "me", Session: 1, Requests: []request.Request{
		{Number: n, Kind: request.KindOperation, Op: fmt.Append(nil, "op ", n), ClientTime: request.NoClientTime},
	}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	b := message.NewBatch(cluster, message.Header{N: n, WallUS: int64(n)}, []request.GroupView{v})
	return &consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: checkpoint}
}

// settle lets an engine finish its pending checkpoints and saves.
func settle(t *testing.T, e *execution.Engine) {
	t.Helper()
	for e.HasWork() {
		e.Advance()
		if p := e.TakeSave(); p != nil {
			if err := p.Commit(); err != nil {
				t.Fatal(err)
			}
			e.Saved(p)
		}
	}
}

// The replica executes two batches, installs the others' state at 8, and executes two more.
func TestADirectoryReportsTheGapsInItsHistory(t *testing.T) {
	t.Parallel()
	cfg, err := config.Parse("test",
		[]byte("nodes: [{host: a, port: 1}, {host: b, port: 1}, {host: c, port: 1}, {host: d, port: 1}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s, err := storage.Open(storage.Options{
		Dir: dir, Limits: setup.Limits(cfg), Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { t.Error(err) },
		Identity: *setup.Identity(cfg.ClusterID, 0, cfg),
	})
	if err != nil {
		t.Fatal(err)
	}
	log, err := s.Replay(func(*consensus.Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	other, err := execution.New(setup.Engine(cfg, 1), noApplication{})
	if err != nil {
		t.Fatal(err)
	}
	c := setup.Engine(cfg, 0)
	c.SaveBytes = 1
	own, _, err := execution.Open(c, noApplication{}, s.State)
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= 8; n++ {
		other.Execute(batchOf(t, cfg.ClusterID, n, n == 8))
		if n <= 2 {
			own.Execute(batchOf(t, cfg.ClusterID, n, n == 2))
		}
	}
	settle(t, other)
	settle(t, own)
	install(t, own, other, cfg.ClusterID, 8)
	settle(t, own)
	for n := uint64(9); n <= 10; n++ {
		own.Execute(batchOf(t, cfg.ClusterID, n, n == 10))
	}
	settle(t, own)
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	_, err = Examine(dir, &out)
	if err != nil || !strings.Contains(out.String(), "\nhistory: batches 1 to 2, 9 to 10, ") {
		t.Errorf("Examine returned %v, want a history of batches 1 to 2 and 9 to 10; it printed:\n%s", err, &out)
	}
	out.Reset()
	missing, err := Dump(dir, &out)
	if err != nil || !slices.Equal(missing, []execution.Range{{First: 3, Last: 8}}) {
		t.Errorf("Dump returned %v, %v; want batches 3 to 8 to be missing", missing, err)
	}
	if want := `[[["me", 1], "op 1"], [["me", 2], "op 2"], [["me", 9], "op 9"], [["me", 10], "op 10"]]` +
		"\n"; out.String() != want {
		t.Errorf("Dump wrote %s, want %s", &out, want)
	}
}

// install transfers the state at n from the engine other to the engine own.
func install(t *testing.T, own, other *execution.Engine, cluster crypto.ClusterID, n uint64) {
	t.Helper()
	proof := &message.Certificate{Votes: []message.Checkpoint{{N: n,
		Digest: message.CheckpointDigest(cluster, other.CheckpointState(n))}}}
	own.Install(proof, []int{0, 1, 2, 3})
	var asked []func() // queries in flight
	var ask execution.Post
	ask = func(to message.ReplicaID, m message.Message) {
		asked = append(asked, func() {
			other.Serve(0, m, func(_ message.ReplicaID, m message.Message) { own.Receive(to, m, ask) })
		})
	}
	for tick := uint64(0); own.LastExecuted() < n; tick++ {
		if tick == 100 {
			t.Fatal("the state was not installed within 100 ticks")
		}
		own.Tick(tick, ask)
		for len(asked) > 0 {
			asked[0]()
			asked = asked[1:]
		}
	}
}
