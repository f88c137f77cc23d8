package execution

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// four lists the replicas of a four-replica cluster.
var four = []int{0, 1, 2, 3}

// echo is an application that returns each operation as its result, and records the batches that it sees.
type echo struct{ batches []statemachine.Batch }

func (a *echo) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	kept := *b
	kept.Ops = nil
	for _, op := range b.Ops {
		kept.Ops = append(kept.Ops, statemachine.Op{
			Client: op.Client, Number: op.Number, Data: append([]byte(nil), op.Data...),
		})
		r.Add(op.Data)
	}
	a.batches = append(a.batches, kept)
}

// lab wraps an engine under test, and assigns sequence numbers and times to its batches.
type lab struct {
	*Engine
	t      testing.TB
	timeUS int64
}

func newLab(t testing.TB, sm statemachine.StateMachine, edit func(*Config)) *lab {
	t.Helper()
	c := Config{
		Params: message.Params{
			Cluster: crypto.ClusterID{1}, ClientWindow: 128, MaxCachedResult: 100, ReplyBytes: 1000, MaxClients: 100,
			ConfigDigest: crypto.Digest{2},
		},
		HistoryBytes: 1 << 20, ResultCache: 1 << 20,
	}
	if edit != nil {
		edit(&c)
	}
	e, err := New(c, sm)
	if err != nil {
		t.Fatal(err)
	}
	return &lab{Engine: e, t: t, timeUS: 1_000_000}
}

// snapshotRoot hashes the application's state at checkpoint n from scratch. It returns the zero digest if that
// checkpoint is not retained.
func snapshotRoot(e *Engine, n uint64) crypto.Digest {
	c := e.checkpointAt(n)
	if c == nil {
		return crypto.Digest{}
	}
	leaves := make([]crypto.Digest, merkle.NumBuckets)
	for i := range leaves {
		leaves[i] = bucketDigest(c, i)
	}
	return merkle.RootOf(e.cfg.Cluster, leaves)
}

// bucketDigest hashes bucket i of a checkpoint from scratch.
func bucketDigest(c *checkpoint, i int) (d crypto.Digest) {
	if b := c.snapshot.Bucket(i, &merkle.Bucket{}); len(b.Entries) > 0 {
		d = testCluster.Hash(crypto.TagBucket, crypto.AppendU16(nil, uint16(i)), b.Entries)
	}
	return d
}

// op is a request number and its operation.
type op struct {
	number uint64
	data   string
}

func ops(numbers ...uint64) (list []op) {
	for _, x := range numbers {
		list = append(list, op{x, "r"})
	}
	return list
}

func group(t testing.TB, client string, session uint64, list ...op) request.GroupView {
	t.Helper()
	g := request.Group{Client: client, Session: session}
	for _, o := range list {
		g.Requests = append(g.Requests, request.Request{
			Number: o.number, Kind: request.KindOperation, Op: []byte(o.data), ClientTime: request.NoClientTime,
		})
	}
	return view(t, &g)
}

func view(t testing.TB, g *request.Group) request.GroupView {
	t.Helper()
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// Execute executes a batch and, if the batch is a checkpoint, completes its digest.
func (l *lab) Execute(x *consensus.Exec) *Output {
	if last := len(l.checkpoints) - 1; last >= 0 {
		x.Stable = l.checkpoints[last].state.N
	}
	out := l.Engine.Execute(x)
	if x.Checkpoint {
		out.State = l.finishCheckpoint()
	}
	return out
}

// ran reports, for each request in the last batch, whether that batch executed it.
func (l *lab) ran() (list []bool) {
	for _, o := range l.history.entries[len(l.history.entries)-1].outcomes {
		list = append(list, o&1 == 1)
	}
	return list
}

// next returns the next batch, which contains the given groups and is a checkpoint.
func (l *lab) next(groups ...request.GroupView) *consensus.Exec {
	l.timeUS += 10
	n := l.lastN + 1
	b := message.NewBatch(l.cfg.Cluster, message.Header{Epoch: l.cfg.Epoch, N: n, WallUS: l.timeUS}, groups)
	return &consensus.Exec{Epoch: l.cfg.Epoch, N: n, TimeUS: l.timeUS, Digest: b.Digest, Batch: b, Checkpoint: true}
}

func (l *lab) exec(groups ...request.GroupView) *Output { return l.Execute(l.next(groups...)) }

// one executes one request in a batch of its own.
func (l *lab) one(client string, session, number uint64, data string) request.Result {
	l.t.Helper()
	x := l.next(group(l.t, client, session, op{number, data}))
	x.Checkpoint = false
	out := l.Execute(x)
	if len(out.Blocks) != 1 || len(out.Blocks[0].Results) != 1 {
		l.t.Fatalf("got %d blocks, want one block with one result", len(out.Blocks))
	}
	return out.Blocks[0].Results[0]
}

// wantOutcome fails the test unless r has the given status, batch number and value, and is not a tombstone.
func wantOutcome(t testing.TB, r request.Result, status request.Status, n uint64, value string) {
	t.Helper()
	if r.Status != status || r.N != n || r.Tombstone || string(r.Value) != value {
		t.Fatalf("outcome of %d: %s n %d tombstone %v %q, want %s n %d %q",
			r.Number, r.Status, r.N, r.Tombstone, r.Value, status, n, value)
	}
}

func wantTombstone(t testing.TB, c crypto.ClusterID, r request.Result, n uint64, value string) {
	t.Helper()
	if r.Status != request.StatusOK || r.N != n || !r.Tombstone || r.Value != nil ||
		r.Size != uint64(len(value)) || r.Digest != c.ValueDigest([]byte(value)) {
		t.Fatalf("outcome of %d: %+v, want a tombstone of n %d and %d bytes", r.Number, r, n, len(value))
	}
}

// text returns a string of the given size.
func text(size int) string { return strings.Repeat("v", size) }

var testCluster = crypto.ClusterID{1}

// putter is an application that splits each operation into a key and a value at the first NUL, stores the pair, and
// returns the value, however long it is. If the value's length is 3 modulo 7, it deletes the key instead.
type putter struct{}

func (putter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		key, value, _ := bytes.Cut(op.Data, []byte{0})
		if len(value)%7 == 3 {
			st.Delete(key)
		} else {
			st.Put(key, value)
		}
		r.Add(value)
	}
}

func newLabMachine() statemachine.StateMachine { return putter{} }

func labConfig() Config {
	return Config{
		Params: message.Params{
			Cluster: testCluster, ClientWindow: 128, MaxCachedResult: 100, ReplyBytes: 1000, MaxClients: 100,
			ConfigDigest: crypto.Digest{2},
		},
		HistoryBytes: 1 << 20, ResultCache: 1 << 20,
	}
}

type labOp struct {
	client string
	number uint64
	key    string
	value  []byte
}

// labBatch returns batch n, with each of the operations in a group of its own.
func labBatch(n int, list []labOp) *message.Batch {
	var groups []request.GroupView
	for _, o := range list {
		g := request.Group{Client: o.client, Session: 5, Requests: []request.Request{{
			Number: o.number, Kind: request.KindOperation, Op: append([]byte(o.key+"\x00"), o.value...),
			ClientTime: request.NoClientTime,
		}}}
		v, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			panic(err)
		}
		groups = append(groups, v)
	}
	return message.NewBatch(testCluster, message.Header{N: uint64(n), WallUS: int64(1000 * n)}, groups)
}
