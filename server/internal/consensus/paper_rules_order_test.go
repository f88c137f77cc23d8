package consensus

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestSection4_2_OneBatchIsGatheredWhileAnotherIsInFlight(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)}), "pre-prepare v0 n1")
	l.wantNone(l.do(Input{Kind: InRequest, Group: makeGroup("a", 2)}), "pre-prepare")
	l.wantNone(l.do(Input{Kind: InRequest, Group: makeGroup("b", 1)}), "pre-prepare")
	d := l.slot(1).digest
	for _, from := range []int{1, 2} {
		l.hear(from, &message.Prepare{N: 1, Digest: d})
	}
	l.hear(1, &message.Commit{N: 1, Digest: d})
	l.want(l.hear(2, &message.Commit{N: 1, Digest: d}), "pre-prepare v0 n2", "count=2")
}

func TestSection4_2_FullBatchesGoUpToThePipeline(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatch = 1; c.Pipeline = 3 })
	for x := range uint64(6) {
		l.do(Input{Kind: InRequest, Group: makeGroup("a", x)})
	}
	if l.lastProposed != 3 {
		t.Fatalf("the primary proposed %d batches, want the pipeline's limit of 3", l.lastProposed)
	}
}

// A clock that jumps ahead must not affect later proposals. Otherwise the backups would reject everything that this
// replica proposes until real time has caught up.
func TestSection4_2_AWrongClockReadingHasNoLastingEffect(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatch = 1 })
	now := l.c.wallUS
	for x, wall := range []int64{now + 3600e6, now} {
		l.do(Input{Kind: InTick, Tick: uint64(x + 1), WallUS: wall})
		l.do(Input{Kind: InRequest, Group: makeGroup("a", uint64(x))})
		n := uint64(x + 1)
		if b := l.slot(n).body(l.slot(n).digest); b.Header.WallUS != wall {
			t.Errorf("batch %d has time %d, but the clock reads %d", n, b.Header.WallUS, wall)
		}
	}
}

func TestSection4_2_PrimaryVotesExplicitlyOnceDurable(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.c.manual = true
	l.step(Input{Kind: InRequest, Group: makeGroup("a", 1)})
	l.step(Input{Kind: InFlush})
	out := l.out
	lines := out.Describe()
	l.want(lines, "send all: pre-prepare v0 n1", "send all: prepare v0 n1")
	for _, s := range out.Sends {
		if _, vote := s.Msg.(*message.Prepare); vote && (s.After != out.K || s.Gen == 0) {
			t.Fatalf("the prepare is sent after k%d, but its record is k%d", s.After, out.K)
		}
	}
	l.slot(1).prepares[1], l.slot(1).prepares[2] = vote{1, l.slot(1).digest}, vote{1, l.slot(1).digest}
	if l.isPrepared(l.slot(1)) {
		t.Fatal("the replica's own prepare was counted before its record was durable")
	}
}

// Clients take turns, however many of their groups are urgent (L7).
func TestSection4_2_RetriesOvertakeNothing(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatch, c.ClientWindow = 300, 1024 })
	l.do(Input{Kind: InRequest, Group: makeGroup("x", 1)}) // This batch stays in flight.
	for x := range uint64(200) {
		l.step(Input{Kind: InRequest, Group: makeGroup("flood", x), Source: Source{Retry: true}})
	}
	l.step(Input{Kind: InRequest, Group: makeGroup("a", 1)})
	l.step(Input{Kind: InRequest, Group: makeGroup("a", 2), Source: Source{Retry: true}})
	l.step(Input{Kind: InRequest, Group: makeGroup("b", 1)})
	l.lastCommitted = l.lastProposed // Pretend that the batch has committed.
	var out Effects
	l.Replica.out = &out
	place := map[string]int{}
	for i, g := range l.selectGroups() {
		if name := fmt.Sprint(string(g.Client), g.FirstNumber()); place[name] == 0 {
			place[name] = i + 1
		}
	}
	if place["a1"] == 0 || place["a2"] < place["a1"] {
		t.Fatalf("the urgent request 2 is at position %d and request 1 at %d, want the older one first",
			place["a2"], place["a1"])
	}
	if last := place["flood199"]; place["b1"] == 0 || place["b1"] > last {
		t.Fatalf("b's request is at position %d and the flood ends at %d, want b's request first", place["b1"], last)
	}
}

func TestSection4_2_AFloodingClientDelaysNobodyElse(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatch, c.ClientWindow = 300, 1024 })
	l.do(Input{Kind: InRequest, Group: makeGroup("x", 1)}) // This batch stays in flight.
	for x := range uint64(900) {
		l.step(Input{Kind: InRequest, Group: makeGroup("flood", x)})
	}
	for i := range 20 {
		l.step(Input{Kind: InRequest, Group: makeGroup(fmt.Sprint("client ", i), 1)})
	}
	var batches []map[string]int
	var out Effects
	l.Replica.out = &out
	for range 2 {
		l.lastCommitted = l.lastProposed // Pretend that the batch has committed.
		clients := map[string]int{}
		for _, g := range l.selectGroups() {
			clients[string(g.Client)]++
		}
		batches = append(batches, clients)
		l.lastProposed++
	}
	if len(batches[0]) != 21 || batches[0]["flood"] != 280 {
		t.Fatalf("the first batch holds %d groups of the flood and has %d clients, want 280 and 21",
			batches[0]["flood"], len(batches[0]))
	}
	if batches[1]["flood"] != 300 {
		t.Fatalf("the second batch holds %v, want 300 groups of the flood", batches[1])
	}
}

func TestSection4_3_BodyIsRecordedBeforeThePrepare(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.c.manual = true
	b := l.batch(1, "a", 1)
	l.step(Input{Kind: InMessage, From: 0, Msg: &message.PrePrepare{Batch: b}})
	rec := l.out.Records[0]
	if rec.Kind != RecAccept || rec.Batch != b || l.out.Sends[0].After != l.out.K || l.out.K == 0 {
		t.Fatalf("the effects are %v, want a Prepare that waits for the record of the body", l.out.Describe())
	}
}

func TestSection4_4_CommitLeavesAfterItsRecord(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	l.hear(0, &message.PrePrepare{Batch: b})
	l.hear(0, &message.Prepare{N: 1, Digest: b.Digest})
	l.c.manual = true
	l.step(Input{Kind: InMessage, From: 2, Msg: &message.Prepare{N: 1, Digest: b.Digest}})
	out := &l.out
	if last := out.Records[len(out.Records)-1]; last.Kind != RecPrepared ||
		len(out.Sends) != 1 || out.Sends[0].After != out.K {
		t.Fatalf("the effects are %v, want one Commit that waits for its record", out.Describe())
	}
}

func TestSection4_4_OwnCommitCountsOnceDurable(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	l.hear(0, &message.PrePrepare{Batch: b})
	l.hear(0, &message.Prepare{N: 1, Digest: b.Digest})
	l.c.manual = true
	l.step(Input{Kind: InMessage, From: 2, Msg: &message.Prepare{N: 1, Digest: b.Digest}})
	l.step(Input{Kind: InMessage, From: 0, Msg: &message.Commit{N: 1, Digest: b.Digest}})
	l.step(Input{Kind: InMessage, From: 2, Msg: &message.Commit{N: 1, Digest: b.Digest}})
	if l.slot(1).committed {
		t.Fatal("the batch was committed using the replica's own commit, which a crash could still undo")
	}
	l.step(Input{Kind: InDurable, K: l.out.K})
	if !l.slot(1).committed {
		t.Fatal("the batch was not committed, although a quorum of Commits is durable")
	}
}

func TestSection4_4_AmplificationNeedsFPlus1(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	l.hear(2, &message.Prepare{N: 1, Digest: b.Digest})
	l.wantNone(l.ticks(15), "fetch-body")
	l.hear(3, &message.Prepare{N: 1, Digest: b.Digest})
	l.want(l.ticks(11), "send 2: fetch-body")
	l.want(l.ticks(11), "send 3: fetch-body")
	l.want(l.hear(3, &message.Body{Batch: b}), "persist", "prepare v0 n1")
}

func TestSection4_4_UnsolicitedBodyIsRefused(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(3, &message.Body{Batch: l.batch(1, "a", 1)}), "unsolicited")
}

func TestSection4_4_CommittedA_WithoutBeingPrepared(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	for _, from := range []int{0, 2, 3} {
		l.hear(from, &message.Commit{N: 1, Digest: b.Digest})
	}
	l.want(l.ticks(11), "fetch-body")
	l.want(l.hear(0, &message.Body{Batch: b}), "execute n1")
}

func TestSection4_4_CommittedA_NeedsOneViewAndOneDigest(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, &message.Commit{N: 1, Digest: crypto.Digest{1}})
	l.hear(2, &message.Commit{N: 1, Digest: crypto.Digest{2}})
	l.hear(3, &message.Commit{View: 1, N: 1, Digest: crypto.Digest{1}})
	if l.slot(1).committed {
		t.Fatal("the batch was committed by votes that do not match")
	}
}

func TestSection4_4_CommittedB_NeedsFPlus1DistinctReplicas(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	claim := &message.Committed{Entries: []message.NDigest{{N: 1, Digest: b.Digest}}}
	l.hear(3, claim)
	l.hear(3, claim)
	if l.slot(1).committed {
		t.Fatal("the batch was committed on one replica's word")
	}
	l.hear(2, claim)
	if !l.slot(1).committed {
		t.Fatal("the batch was not committed despite f+1 statements")
	}
}

func TestSection4_5_StrictlyInOrder(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(2, l.batch(2, "a", 2))
	if len(l.executed) != 0 {
		t.Fatal("execution skipped a gap")
	}
	l.commit(1, l.batch(1, "a", 1))
	if len(l.executed) != 2 || l.executed[0].N != 1 || l.executed[1].N != 2 {
		t.Fatalf("executed %v, want batches 1 and 2 in order", l.executed)
	}
}

func TestSection4_5_ContradictionHalts(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 1))
	other := &message.Committed{Entries: []message.NDigest{{N: 1, Digest: crypto.Digest{9}}}}
	l.hear(2, other)
	out := l.hear(3, other)
	l.want(out, "halt: agreement violated at batch 1")
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: l.batch(2, "a", 2)}), "send")
}

func TestSection4_6_TimeIsMonotoneWhateverPrimariesPropose(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	for i, us := range []int64{5, 3, 3, 9} {
		n := uint64(i + 1)
		l.commit(n, message.NewBatch(l.c.id, message.Header{N: n, WallUS: us}, []request.GroupView{makeGroup("a", n)}))
	}
	l.commit(5, message.NewBatch(l.c.id, message.Header{N: 5, WallUS: 99}, nil))
	for i, want := range []int64{5, 6, 7, 9, 9} {
		if got := l.executed[i].TimeUS; got != want {
			t.Errorf("time of batch %d is %d, want %d", i+1, got, want)
		}
	}
}

func TestSection4_9_NullBatchNeedsNoBody(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	null := l.c.id.NullDigest(0, 1)
	for _, from := range []int{0, 2, 3} {
		l.hear(from, &message.Commit{N: 1, Digest: null})
	}
	if len(l.executed) != 1 || l.executed[0].Batch != nil {
		t.Fatalf("executed %v, want only the null batch", l.executed)
	}
}

// commit commits a batch at the lab's replica with the votes of its peers.
func (l *lab) commit(n uint64, b *message.Batch) {
	for from := range l.Replica.c.N {
		if from != int(l.Replica.c.Self) {
			l.hear(from, &message.Commit{N: n, Digest: b.Digest})
		}
	}
	if s := l.peek(n); s != nil && s.body(b.Digest) == nil {
		l.hear(0, &message.Body{Batch: b})
	}
}

// vote returns a checkpoint vote signed by replica from.
func (l *lab) vote(from int, n uint64, d crypto.Digest) *message.Checkpoint {
	m := &message.Checkpoint{Replica: message.ReplicaID(from), Incarnation: 1, N: n, Digest: d}
	m.Signature = testSigner(l.c.id, from)(crypto.TagCheckpoint, m.AppendSigned(nil))
	return m
}

func (l *lab) run(from, to uint64) {
	for n := from; n <= to; n++ {
		l.commit(n, l.batch(n, "a", n))
	}
}
