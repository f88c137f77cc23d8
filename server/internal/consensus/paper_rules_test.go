package consensus

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// There is one test for each rule of protocol.md that the core enforces, named after its section.

// A lab is a single replica under test in a cluster of n. The test supplies the messages of its peers.
type lab struct {
	*node
	t *testing.T
	c *cluster

	alone bool // alone keeps the peers from joining the replica's accusations.
}

func newLab(t *testing.T, n, self int, edit func(*Config)) *lab {
	c := newCluster(t, n, edit)
	for i, nd := range c.nodes {
		nd.stopped = i != self
	}
	return &lab{node: c.nodes[self], t: t, c: c}
}

// hear steps one message and returns the effects, one per line.
func (l *lab) hear(from int, m message.Message) []string {
	return l.do(Input{Kind: InMessage, From: message.ReplicaID(from), Msg: m})
}

func (l *lab) do(in Input) []string {
	var lines []string
	l.c.trace = func(f string, args ...any) {
		if f == "%d: %s" {
			lines = append(lines, args[1].(string))
		}
	}
	l.step(in)
	l.flush()
	for i := range l.peers {
		if !l.alone && i != l.Self() && l.grounds != (grounds{}) {
			l.step(Input{Kind: InMessage, From: message.ReplicaID(i), Msg: &message.Pace{View: l.views.asked, Slow: true}})
			l.flush()
		}
	}
	l.c.queue = nil
	return lines
}

func (l *lab) ticks(k int) (lines []string) {
	for range k {
		l.c.tick++
		l.c.wallUS += 10_000
		for i := range l.peers {
			l.peers[i].heardAt = l.c.tick // Pretend that the peers are still talking.
		}
		lines = append(lines, l.do(Input{Kind: InTick, Tick: l.c.tick, WallUS: l.c.wallUS})...)
	}
	return lines
}

func (l *lab) batch(n uint64, client string, numbers ...uint64) *message.Batch {
	return message.NewBatch(l.c.id, message.Header{N: n, WallUS: l.c.wallUS},
		[]request.GroupView{makeGroup(client, numbers...)})
}

func has(lines []string, part string) bool {
	for _, l := range lines {
		if strings.Contains(l, part) {
			return true
		}
	}
	return false
}

func (l *lab) want(lines []string, parts ...string) {
	l.t.Helper()
	for _, p := range parts {
		if !has(lines, p) {
			l.t.Fatalf("no %q in:\n%s", p, strings.Join(lines, "\n"))
		}
	}
}

func (l *lab) wantNone(lines []string, parts ...string) {
	l.t.Helper()
	for _, p := range parts {
		if has(lines, p) {
			l.t.Fatalf("unexpected %q in:\n%s", p, strings.Join(lines, "\n"))
		}
	}
}

func TestSection0_Quorums(t *testing.T) {
	f := map[int]int{1: 0, 4: 1, 5: 1, 6: 1, 7: 2, 8: 2, 9: 2, 10: 3, 13: 4}
	q := map[int]int{1: 1, 4: 3, 5: 4, 6: 4, 7: 5, 8: 6, 9: 6, 10: 7, 13: 9}
	for n := 1; n <= protocol.MaxReplicas; n++ {
		if want, ok := f[n]; ok && (protocol.MaxFaulty(n) != want || protocol.Quorum(n) != q[n]) {
			t.Errorf("n=%d: f=%d q=%d, want %d and %d", n, protocol.MaxFaulty(n), protocol.Quorum(n), want, q[n])
		}
		f, q := protocol.MaxFaulty(n), protocol.Quorum(n)
		if n < 3*f+1 || 2*q-n < f+1 || q > n-f || q-f < f+1 || 2*(q-f) <= n-f {
			t.Errorf("n=%d: f=%d and q=%d violate Q1 to Q4", n, f, q)
		}
		if protocol.WeakQuorum(n) != f+1 {
			t.Errorf("n=%d: the weak quorum is %d, want f+1", n, protocol.WeakQuorum(n))
		}
	}
}

func TestSection3_3_Rule1_OnlyThePrimaryOfTheViewProposes(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(2, &message.PrePrepare{Batch: l.batch(1, "a", 1)}), "not_primary")
	l.want(l.hear(0, &message.PrePrepare{View: 4, Batch: l.batch(1, "a", 1)}), "wrong_view")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)}), "send all: prepare v0 n1")
}

func TestSection3_3_Rule1_OnlyInStatusNormal(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh = true })
	out := l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)})
	l.want(out, "not_ready")
	l.wantNone(out, "prepare v0")
}

func TestSection3_3_Rule2_Watermarks(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(0, "a", 1)}), "outside_window")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(17, "a", 1)}), "outside_window")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(16, "a", 1)}), "prepare v0 n16")
}

func TestSection3_3_Rule3_NoFreshProposalBelowTop(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.maxS = 3
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(3, "a", 1)}), "below_top")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(4, "a", 1)}), "prepare v0 n4")
}

func TestSection3_3_Rule4_FirstDigestWins(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)})
	out := l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 2)})
	l.want(out, "equivocation of 0 at n1")
	l.wantNone(out, "send")
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)}), "send", "persist")
}

func TestSection3_3_Rule5_Epoch(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := message.NewBatch(l.c.id, message.Header{Epoch: 1, N: 1, WallUS: l.c.wallUS},
		[]request.GroupView{makeGroup("a", 1)})
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "bad_batch")
}

func TestSection3_3_Rule6_ExecutedRequestsAreAllowed(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 1))
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(2, "a", 1, 2)}), "prepare v0 n2")
	l.commit(2, l.batch(2, "a", 1, 2))
	if l.done["a#1"] != 1 || l.done["a#2"] != 1 {
		t.Fatalf("the execution counts are %v, want 1 for each request", l.done)
	}
}

func TestSection3_3_Rule7_ClockDrift(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	at := func(us int64) *message.PrePrepare {
		b := message.NewBatch(l.c.id, message.Header{N: 1, WallUS: l.c.wallUS + us}, []request.GroupView{makeGroup("a", 1)})
		return &message.PrePrepare{Batch: b}
	}
	onTheWay := int64(l.timeout()) * TickUS
	for _, us := range []int64{5_000_001, -5_000_001 - onTheWay} {
		l.want(l.hear(0, at(us)), "clock_skew", "clock skew to 0")
	}
	l.want(l.hear(0, at(-5_000_000-onTheWay)), "prepare v0 n1")
}

func TestSection3_3_Rule7_SkippedUnderAmplification(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := message.NewBatch(l.c.id, message.Header{N: 1, WallUS: l.c.wallUS + 1e9}, []request.GroupView{makeGroup("a", 1)})
	l.hear(2, &message.Prepare{N: 1, Digest: b.Digest})
	l.hear(3, &message.Prepare{N: 1, Digest: b.Digest})
	l.want(l.ticks(11), "fetch-body")
	l.want(l.hear(3, &message.Body{Batch: b}), "prepare v0 n1")
}

func TestSection3_3_Rule8_FreshDigestsPerNumber(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	s := l.slot(1)
	s.q = []qEntry{
		{digest: crypto.Digest{1}, fresh: true}, {digest: crypto.Digest{2}, fresh: true}, {digest: crypto.Digest{3}},
	}
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)}), "too_many_fresh")
	b := l.batch(1, "a", 2)
	s.q[0].digest = b.Digest
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "prepare v0 n1")
}

func TestSection3_3_Rule8_WhatFPlus1PreparedHasRoom(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.WindowBytes = 10 })
	l.slot(1).q = []qEntry{{digest: crypto.Digest{1}, fresh: true}, {digest: crypto.Digest{2}, fresh: true}}
	b := l.batch(1, "a", 1)
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "too_many_fresh")
	l.hear(2, &message.Prepare{N: 1, Digest: b.Digest})
	l.hear(3, &message.Prepare{N: 1, Digest: b.Digest})
	l.ticks(11)
	l.want(l.hear(3, &message.Body{Batch: b}), "prepare v0 n1")
	if k := l.slot(1).countFresh(); k != protocol.M {
		t.Fatalf("there are %d fresh digests, want M; digests that others vouch for must not count", k)
	}
}

func TestSection3_3_Rule8_BytesOfTheView(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.WindowBytes = 150 })
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)}), "prepare v0 n1")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(2, "a", 2)}), "prepare v0 n2")
	l.want(l.hear(0, &message.PrePrepare{Batch: l.batch(3, "a", 3)}), "window_bytes")
}

func TestSection3_4_OneVotePerSenderTheHighestViewWins(t *testing.T) {
	votes := make([]vote, 4)
	d1, d2 := crypto.Digest{1}, crypto.Digest{2}
	for _, step := range []struct {
		v    vote
		want Reason
	}{
		{vote{2, d1}, OK}, {vote{2, d1}, StaleVote}, {vote{2, d2}, Equivocation},
		{vote{1, d2}, StaleVote}, {vote{3, d2}, OK}, {vote{2, d1}, StaleVote},
	} {
		if got := storeVote(votes, 1, step.v); got != step.want {
			t.Errorf("storeVote(%+v) = %s, want %s", step.v, got, step.want)
		}
	}
	if votes[1] != (vote{3, d2}) {
		t.Errorf("the stored vote is %+v, want the one from the highest view", votes[1])
	}
}

func TestSection3_4_VotesOfOneSenderCountOnce(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	l.hear(0, &message.PrePrepare{Batch: b})
	for range 5 {
		l.wantNone(l.hear(2, &message.Prepare{N: 1, Digest: b.Digest}), "commit")
	}
	l.want(l.hear(3, &message.Prepare{N: 1, Digest: b.Digest}), "commit v0 n1")
}

func TestSection3_4_VotesOutsideTheWindowAreRefused(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(2, &message.Prepare{N: 17}), "outside_window")
	l.want(l.hear(2, &message.Commit{N: 1 << 60}), "outside_window")
}

func TestSection3_4_HigherViewIsStoredNotActedUpon(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.batch(1, "a", 1)
	l.hear(0, &message.PrePrepare{Batch: b})
	l.hear(2, &message.Prepare{View: 1, N: 1, Digest: b.Digest})
	l.wantNone(l.hear(3, &message.Prepare{View: 1, N: 1, Digest: b.Digest}), "commit")
}

func TestSection3_FromSelfIsRefused(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(1, &message.Prepare{N: 1}), "from_self")
	l.want(l.hear(7, &message.Prepare{N: 1}), "from_self")
}

func TestSection4_1_2_ExecutedRequestIsAnsweredNotOrderedAgain(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 1))
	out := l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true, JSON: true}, Ticket: 9})
	l.want(out, "resend a#1 ticket=9", "admitted ticket=9 ok", "send all: relay a#1 count=1 watch=false answer=true")
	if l.pend.requests != 0 {
		t.Fatal("the replica queued a request that it had already executed")
	}
}

func TestSection4_1_2_ClosedNumberIsAnswered(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 500))
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 3), Ticket: 9}), "resend a#3")
}

func TestSection4_1_3_PendingRequestIsNotQueuedTwice(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true}})
	out := l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true}})
	l.want(out, "relay a#1 count=1 watch=true")
	if l.pend.requests != 1 {
		t.Fatalf("%d requests are pending, want 1", l.pend.requests)
	}
}

func TestSection4_1_4_ClientWindow(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 10), Ticket: 1})
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 74), Ticket: 2}), "admitted ticket=2 window_exceeded")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 73), Ticket: 3}), "admitted ticket=3 ok")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("b", 74), Ticket: 4}), "admitted ticket=4 ok")
}

// Backups may answer before the primary has executed. The client then moves its window.
func TestSection4_1_4_CommittedRequestsLeaveTheWindow(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 10)})
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 11)})
	for from := range message.ReplicaID(3) { // There is no flush, so nothing is executed.
		l.step(Input{Kind: InMessage, From: from + 1, Msg: &message.Commit{N: 1, Digest: l.peek(1).digest}})
	}
	l.step(Input{Kind: InRequest, Group: makeGroup("a", 74), Ticket: 1})
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 75), Ticket: 2}), "ticket=1 ok", "ticket=2 window_exceeded")
}

func TestSection4_1_4_Quotas(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.MaxPending = 8; c.ClientPendingBytes = 120 })
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Ticket: 1}), "ok")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 2), Ticket: 2}), "ok")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 3), Ticket: 3}), "client_quota")
	// A backup admits only its share.
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("b", 1), Ticket: 4}), "overloaded")
	l.hear(2, &message.Relay{Group: makeGroup("c", 1, 2)})
	l.want(l.hear(2, &message.Relay{Group: makeGroup("c", 3)}), "peer_quota")
	l.wantNone(l.hear(3, &message.Relay{Group: makeGroup("d", 3)}), "peer_quota")
}

func TestSection4_1_4_GroupThatFitsNoBatchIsRefused(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatchBytes = message.BodySize(ptr(makeGroup("a", 1))) })
	large := makeGroup("a", 1, 2)
	l.want(l.hear(2, &message.Relay{Group: large}), "bad_request")
	l.want(l.do(Input{Kind: InRequest, Group: large, Ticket: 1}), "admitted ticket=1 bad_request")
	if l.lastProposed != 0 {
		t.Fatal("the primary proposed a request that every backup must refuse")
	}
	l.want(l.hear(2, &message.Relay{Group: makeGroup("a", 1)}), "pre-prepare v0 n1")
}

func ptr[T any](v T) *T { return &v }

func TestSection4_1_5_ABackupForwardsWhateverItWatches(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true}}),
		"send 0: relay a#1 count=1 watch=false")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 2)}), "send 0: relay a#2 count=1 watch=false")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 3), Source: Source{Retry: true}}),
		"send 0: relay a#3", "send all: relay a#3 count=1 watch=true")
}

func TestSection4_1_5_WatchedRelayIsPassedOnOnceAndWatched(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(2, &message.Relay{Group: makeGroup("a", 1), Watch: true}), "send 0: relay a#1 count=1 watch=false")
	l.wantNone(l.hear(3, &message.Relay{Group: makeGroup("a", 1), Watch: true}), "relay")
	if l.pend.watched.Len() != 1 {
		t.Fatal("the relayed group is not watched")
	}
	l.hear(2, &message.Relay{Group: makeGroup("b", 1)})
	if l.pend.watched.Len() != 1 {
		t.Fatal("a relay without the Watch flag is watched")
	}
}

func TestSection4_1_5_RelayOfExecutedRequestIsAnswered(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 1))
	l.want(l.hear(2, &message.Relay{Group: makeGroup("a", 1)}), "resend a#1 ticket=0 peer=2")
}
