package pbftclient

import (
	"context"
	"math"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// settled returns a client for n replicas that has no real connections but is ready to send, and a session of that
// client.
func settled(t testing.TB, n int) (*Client, *Session) {
	t.Helper()
	o := Options{Replicas: make([]string, n)}
	for i := range o.Replicas {
		o.Replicas[i] = string(rune('a' + i))
	}
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	c := &Client{
		o: o, began: time.Now(), roster: roster{voters: quorum.Everybody(n)}, log: o.Logger,
		sessionTable: newSessionTable(), retryLoop: newRetryLoop(),
	}
	c.ctx, c.cancel = context.WithCancel(t.Context())
	t.Cleanup(c.cancel)
	for i, addr := range o.Replicas {
		k := &conn{c: c, index: i, addr: addr, wake: wait.NewBell(), up: true, cancel: func() {}}
		c.conns = append(c.conns, k)
	}
	s := c.session("me")
	c.settle(clusterLimits{window: 1024, group: 256, groupBytes: 256 << 10, operation: 1 << 20})
	return c, s
}

// testCall makes a number outstanding, and returns its call.
func (s *Session) testCall(t testing.TB, number uint64) *Call {
	t.Helper()
	call := &Call{Done: func(*Call) {}}
	if ended := s.order(t.Context(), &number, []*Call{call}); len(ended) > 0 {
		t.Fatal(ended[0].Err)
	}
	return call
}

func TestRequestAheadOfThePrimaryIsSentAgainAtOnceButNotForEver(t *testing.T) {
	c, s := settled(t, 4)
	c.members = []int{0, 1, 2, 3}
	s.testCall(t, 1)
	primary := c.conns[0]
	primary.gather()
	for i := range quickRetries + 1 {
		s.onRefusal(primary, &wire.Refusal{First: 1, Last: 1, Reason: pbftv1.RefusalReason_REFUSAL_REASON_WINDOW}, nil)
		if sent, _ := primary.gather(); (len(sent) > 0) != (i < quickRetries) {
			t.Errorf("after refusal %d, the client sent %d bytes; want a retry only for the first quickRetries refusals",
				i+1, len(sent))
		}
	}
	if pause := c.pace.throttle.pausedUntil - c.now(); pause > int64(minBackoff*5/4) {
		t.Errorf("the first pause is %d ns, want at most %v", pause, minBackoff*5/4)
	}
}

// full returns a block with one full result.
func full(n, number uint64, value string) wire.Block {
	return wire.Block{N: n, Results: []request.Result{
		{N: n, Number: number, Status: request.StatusOK, Value: []byte(value)},
	}}
}

// say makes replica i send a block, either in full or as a digest. It returns the number of calls that this ends.
func (c *Client) say(t testing.TB, i int, b wire.Block, inFull bool) int {
	t.Helper()
	if !inFull {
		var list []byte
		for j := range b.Results {
			list = request.AppendResult(list, c.first.session, &b.Results[j])
		}
		b.Digest, b.Results = request.BlockDigest(c.cluster, list), nil
	}
	k := c.conns[i]
	in := &wire.SessionResponse{Blocks: []wire.Block{b}}
	k.digest(in)
	ended, err := k.count(in)
	if err != nil {
		t.Fatal(err)
	}
	return len(ended)
}

func (s *Session) isStarved() bool { return s.blocks.Starved(math.MaxInt64) }

func TestBlocksCountOncePerReplica(t *testing.T) {
	for n, f := range map[int]int{1: 0, 4: 1, 5: 1, 7: 2, 10: 3} {
		c, s := settled(t, n)
		c.first = s
		s.testCall(t, 7)
		for range 3 {
			if f > 0 && c.say(t, 0, full(5, 7, "x"), true) > 0 {
				t.Errorf("n = %d: the client accepted the answer of a single replica", n)
			}
		}
		for i := 1; i < f; i++ {
			if c.say(t, i, full(5, 7, "x"), false) > 0 {
				t.Errorf("n = %d: the client accepted the answer of only %d replicas", n, i+1)
			}
		}
		if c.say(t, f, full(5, 7, "x"), f == 0) != 1 {
			t.Errorf("n = %d: the client did not accept the answer of %d replicas", n, f+1)
		}
		for i := range n {
			c.say(t, i, full(5, 7, "x"), false)
		}
		if s.isStarved() || c.held.blocks.Held(0) != 0 {
			t.Errorf("n = %d: after late digests, a batch is starved (%t) or %d bytes are held",
				n, s.isStarved(), c.held.blocks.Held(0))
		}
	}
}

func TestAReplicaThatChangesItsMindHasOneVote(t *testing.T) {
	c, s := settled(t, 4)
	c.first = s
	s.testCall(t, 7)
	c.say(t, 0, full(5, 7, "x"), true)
	c.say(t, 0, full(5, 7, "y"), true)
	if c.say(t, 1, full(5, 7, "x"), false) != 0 {
		t.Error("a retracted answer was counted")
	}
	if s.isStarved() {
		t.Error("a single digest marked the batch as starved")
	}
	if c.say(t, 2, full(5, 7, "x"), false) != 0 || !s.isStarved() {
		t.Error("with f+1 digests and no results, the batch is not starved")
	}
	if c.say(t, 0, full(5, 7, "x"), true) != 1 || s.isStarved() {
		t.Error("the results arrived, but were not accepted")
	}
}

func TestBlocksWithoutABatchOrASessionAreIgnored(t *testing.T) {
	c, s := settled(t, 1)
	c.first = s
	s.testCall(t, 0)
	if c.say(t, 0, full(0, 0, "x"), true) != 0 {
		t.Error("a block for batch 0 was accepted")
	}
	stray := full(1, 0, "x")
	stray.Handle = 77
	if c.say(t, 0, stray, true) != 0 {
		t.Error("a block for a closed session was accepted")
	}
	if c.say(t, 0, wire.Block{N: 1}, true) != 0 {
		t.Error("an empty block was accepted")
	}
	if c.say(t, 0, full(1, 0, "x"), true) != 1 {
		t.Error("the correct block was not accepted")
	}
}

// A message is hashed first and counted later, and a session may be opened in between. A liar that has foreseen the
// true result of that session's first request attaches that result's digest to a false one.
func TestResultsThatArriveBeforeTheirSessionAreNotTrusted(t *testing.T) {
	c, _ := settled(t, 4)
	truth := full(5, 7, "x")
	truth.Handle = uint32(len(c.sessions))
	const session = 42

	lie := full(5, 7, "lie")
	lie.Handle = truth.Handle
	lie.Digest = request.BlockDigest(c.cluster, request.AppendResult(nil, session, &truth.Results[0]))
	in := &wire.SessionResponse{Blocks: []wire.Block{lie}}
	liar := c.conns[0]
	liar.digest(in)

	c.first = c.session("new")
	c.first.session = session
	call := c.first.testCall(t, 7)
	if _, err := liar.count(in); err != nil {
		t.Fatal(err)
	}

	c.say(t, 1, truth, false)
	c.say(t, 2, truth, true)
	if got := string(call.Result.Value); got != "x" {
		t.Errorf("the client has accepted %q, want the result of the correct replicas", got)
	}
}

func TestViewsMoveByMoreThanFReplicas(t *testing.T) {
	c, _ := settled(t, 7)
	for i, step := range []struct {
		replica    int
		view, want uint64
	}{{0, 9, 0}, {1, 1 << 60, 0}, {1, 3, 0}, {2, 4, 4}, {3, 9, 9}, {4, 9, 9}, {5, 2, 9}} {
		c.learn(c.conns[step.replica], step.view)
		if c.view != step.want {
			t.Fatalf("step %d: view %d, want %d", i, c.view, step.want)
		}
	}
}

// The hot path allocates per message, not per request.
func TestRequestsCostNoAllocations(t *testing.T) {
	const batch = 256
	c, s := settled(t, 4)
	c.first = s
	calls := make([]*Call, batch)
	for i := range calls {
		calls[i] = &Call{Op: make([]byte, 64), Done: func(*Call) {}}
	}
	results := make([]request.Result, batch)
	n := uint64(0)
	perBatch := testing.AllocsPerRun(50, func() {
		n++
		s.Start(t.Context(), calls...)
		c.conns[0].gather()
		for i := range results {
			results[i] = request.Result{N: n, Number: calls[i].Number, Status: request.StatusOK, Value: calls[i].Op[:8]}
		}
		b := wire.Block{N: n, Results: results}
		c.say(t, 1, b, false)
		if c.say(t, 0, b, true) != batch {
			t.Fatal("the block did not answer all requests")
		}
	})
	if perBatch > batch/4 {
		t.Errorf("got %v allocations for %d requests, want at most one for every four", perBatch, batch)
	}
}

func BenchmarkRequest(b *testing.B) {
	const batch = 256
	c, s := settled(b, 4)
	c.first = s
	calls := make([]*Call, batch)
	for i := range calls {
		calls[i] = &Call{Op: make([]byte, 64), Done: func(*Call) {}}
	}
	results := make([]request.Result, batch)
	for b.Loop() {
		s.Start(b.Context(), calls...)
		c.conns[0].gather()
		n := s.next
		for i := range results {
			results[i] = request.Result{N: n, Number: calls[i].Number, Status: request.StatusOK, Value: calls[i].Op[:8]}
		}
		block := wire.Block{N: n, Results: results}
		c.say(b, 1, block, false)
		c.say(b, 0, block, true)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batch, "ns/request")
}

func BenchmarkRead(b *testing.B) {
	c, s := settled(b, 4)
	c.members = []int{0, 1, 2, 3}
	c.reads = map[uint64]*reading{}
	for _, k := range c.conns {
		k.normal = true
		k.info = &wire.ServerInfo{Reads: true, ReadsAt: true, PastReads: true}
	}

	calls := make([]Call, 64)
	value := make([]byte, 64)
	digest := c.cluster.ValueDigest(value)
	var in wire.SessionResponse

	for b.Loop() {
		for i := range calls {
			calls[i].Done = func(*Call) {}
			if err := s.beginRead(b.Context(), &calls[i], readGoal{kind: orFail}); err != nil {
				b.Fatal(err)
			}
		}

		for _, k := range c.conns {
			in.Reads = in.Reads[:0]
			for _, q := range k.reads {
				answer := wire.ReadAnswer{ID: q.ID, N: 5, Result: value}
				if q.Digest {
					answer = wire.ReadAnswer{ID: q.ID, N: 5, Digest: digest}
				}
				in.Reads = append(in.Reads, answer)
			}
			k.reads = k.reads[:0]
			_ = k.receive(&in) // Only a description of the replica can fail.
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(calls)), "ns/read")
}
