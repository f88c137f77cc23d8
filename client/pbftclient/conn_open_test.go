package pbftclient

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/wire"
)

// These tests have no network, and no timeout ever expires in them. Each replica reads its stream and executes batches
// when the test says so.

// A stepCluster has four replicas, of which the first is the primary, and a client with one session.
type stepCluster struct {
	*testing.T
	c        *Client
	s        *Session
	replicas [4]stepReplica

	batches [][]uint64 // batches holds the numbers of the requests that the primary has ordered, from batch 1 on.
	refuses int        // refuses is how many more groups the primary refuses.
	placed  uint64     // placed is the number of the latest request.
	queries int        // queries counts the outcome queries that the replicas have read.
}

type stepReplica struct {
	unread   []*wire.SessionRequest
	unheard  []wire.SessionResponse
	open     *wire.Open
	executed int
}

func newStepCluster(t *testing.T, source int) *stepCluster {
	t.Helper()
	c, s := settled(t, 4)
	c.members = []int{0, 1, 2, 3}
	for _, k := range c.conns {
		k.normal = true
	}
	s.source = source
	return &stepCluster{T: t, c: c, s: s}
}

func stepResult(n int, number uint64) request.Result {
	return full(uint64(n), number, fmt.Sprint("result ", number)).Results[0]
}

// place starts some calls.
func (x *stepCluster) place(calls int) {
	for range calls {
		x.placed++
		x.s.testCall(x, x.placed)
	}
}

// send runs the client's sender for replica i. Like the other steps, it reports whether it had anything to do.
func (x *stepCluster) send(i int) bool {
	x.c.pace.throttle.resume()
	message, _ := x.c.conns[i].gather()
	if len(message) == 0 {
		return false
	}

	in := new(wire.SessionRequest)
	if err := in.Parse(message); err != nil {
		x.Fatal(err)
	}
	x.replicas[i].unread = append(x.replicas[i].unread, in)
	return true
}

// read lets replica i handle the next message on its stream.
func (x *stepCluster) read(i int) bool {
	r := &x.replicas[i]
	if len(r.unread) == 0 {
		return false
	}
	in := r.unread[0]
	r.unread = r.unread[1:]

	for _, open := range in.Opens {
		r.open = &open
	}
	for _, g := range in.Groups {
		x.order(r, g.Requests)
	}

	for _, q := range in.Outcomes {
		x.queries++
		result := request.Result{Number: q.Number, Status: request.StatusNotExecuted}
		for n, batch := range x.batches[:r.executed] {
			if slices.Contains(batch, q.Number) {
				result = stepResult(n+1, q.Number)
			}
		}
		single := wire.Single{Client: x.s.id, Session: q.Session, Result: result}
		r.unheard = append(r.unheard, wire.SessionResponse{Singles: []wire.Single{single}})
	}
	return true
}

// order makes a batch of a group, or refuses it.
func (x *stepCluster) order(primary *stepReplica, group []request.Request) {
	var numbers []uint64
	for _, r := range group {
		numbers = append(numbers, r.Number)
	}
	if x.refuses == 0 {
		x.batches = append(x.batches, numbers)
		return
	}

	x.refuses--
	refusal := wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED}
	for _, number := range numbers {
		refusal.First = number
		refusal.Last = number
		primary.unheard = append(primary.unheard, wire.SessionResponse{Refusals: []wire.Refusal{refusal}})
	}
}

// execute lets replica i execute the next batch, which it reports only if the session is open.
func (x *stepCluster) execute(i int) bool {
	r := &x.replicas[i]
	if r.executed == len(x.batches) {
		return false
	}
	r.executed++
	if r.open == nil {
		return true
	}

	block := wire.Block{N: uint64(r.executed)}
	var list []byte
	for _, number := range x.batches[r.executed-1] {
		result := stepResult(r.executed, number)
		block.Results = append(block.Results, result)
		list = request.AppendResult(list, x.s.session, &result)
	}
	if r.open.Digests {
		block.Digest = request.BlockDigest(x.c.cluster, list)
		block.Results = nil
	}
	r.unheard = append(r.unheard, wire.SessionResponse{Blocks: []wire.Block{block}})
	return true
}

// hear passes the next message of replica i to the client.
func (x *stepCluster) hear(i int) bool {
	r := &x.replicas[i]
	if len(r.unheard) == 0 {
		return false
	}
	x.c.hear(i, r.unheard[0])
	r.unheard = r.unheard[1:]
	return true
}

// reconnect replaces the stream to replica i, and loses whatever was under way on it.
func (x *stepCluster) reconnect(i int) {
	k := x.c.conns[i]
	k.down(errors.New("the connection was reset"))
	x.replicas[i] = stepReplica{executed: x.replicas[i].executed}

	limits := x.c.limits
	info := &wire.ServerInfo{
		Index: i, Replicas: 4, Normal: true, ClientWindow: limits.window,
		MaxGroup: limits.group, MaxGroupBytes: limits.groupBytes, MaxOperationBytes: limits.operation,
	}
	if err := k.admit(info); err != nil {
		x.Fatal(err)
	}
}

// check lets the retry loop look at the session's blocks, as if no time had passed.
func (x *stepCluster) check() { x.s.checkBlocks(&timeouts{}, 0) }

func (x *stepCluster) steps() []func(int) bool {
	return []func(int) bool{x.send, x.read, x.hear, x.execute}
}

// finish runs the given replicas until nothing is left to do.
func (x *stepCluster) finish(replicas ...int) {
	for busy := true; busy; {
		busy = false
		x.check()
		for _, step := range x.steps() {
			for _, i := range replicas {
				for step(i) {
					busy = true
				}
			}
		}
	}
}

func (x *stepCluster) wantAllAnswered() {
	x.Helper()
	if left := x.s.out.count; left > 0 {
		x.Errorf("%d of %d calls are waiting for a timeout", left, x.placed)
	}
}

func TestRequestsThatOvertakeTheirSessionsOpensAreAnswered(t *testing.T) {
	for _, calls := range []int{1, 3} {
		x := newStepCluster(t, 0)
		for i := range x.replicas {
			x.send(i)
		}

		x.place(calls)
		x.finish(0)
		for i := 1; i < 4; i++ {
			x.execute(i)
		}

		x.finish(0, 1, 2, 3)
		x.wantAllAnswered()
	}
}

// The other replicas confirm the block, but only with digests.
func TestResultsThatTheSourceHasMissedAreFetched(t *testing.T) {
	for _, sourceIsFirst := range []bool{false, true} {
		x := newStepCluster(t, 3)
		x.place(3)
		x.send(0)
		x.read(0)
		x.execute(3)

		if sourceIsFirst {
			x.finish(3)
		}
		x.finish(0, 1, 2)
		x.finish(0, 1, 2, 3)
		x.wantAllAnswered()
	}
}

func TestOpeningASessionCostsAtMostOneQueryForEachBackup(t *testing.T) {
	x := newStepCluster(t, 1)
	x.place(1)
	for _, step := range []func(int) bool{x.send, x.read, x.execute} {
		x.check()
		for i := range x.replicas {
			step(i)
		}
	}
	for i := range x.replicas {
		x.hear(i)
	}

	x.finish(0, 1, 2, 3)
	if x.queries > 0 {
		t.Errorf("a lone request has caused %d queries, want none", x.queries)
	}

	for range 3 {
		x.place(1000)
		x.finish(0, 1, 2, 3)
		x.wantAllAnswered()
	}
	if x.queries != 3 {
		t.Errorf("the session has sent %d queries, want 3", x.queries)
	}
}

func TestABackupThatReadsOnlyTheQueryLateIsAskedNoMore(t *testing.T) {
	x := newStepCluster(t, 0)
	x.finish(0, 1, 2, 3)
	x.place(1000)
	x.finish(0)
	x.execute(1)

	x.finish(1)
	if x.queries != 1 {
		t.Errorf("the session has sent %d queries, want 1", x.queries)
	}
}

// A replica that is added without a vote gets only a placeholder, and no session is opened there.
func TestAPlaceholderNeedsNoPilot(t *testing.T) {
	x := newStepCluster(t, 0)
	x.c.conns = append(x.c.conns, &conn{c: x.c, index: 4})
	x.place(1)
	x.finish(0)

	x.finish(0, 1, 2, 3)
	x.wantAllAnswered()
}

func TestAReplicaThatKeepsReportingStoredResultsIsAskedOnlyOnce(t *testing.T) {
	const calls, backup = 100, 2
	x := newStepCluster(t, backup)
	x.place(calls)
	x.send(0)

	for range 3 {
		for number := range x.placed {
			single := wire.Single{Client: x.s.id, Session: x.s.session, Result: stepResult(9, number+1)}
			x.c.hear(backup, wire.SessionResponse{Singles: []wire.Single{single}})
		}
	}

	for i, want := range []int{0, 1, calls, 1} {
		if got := len(x.c.conns[i].asks); got != want {
			t.Errorf("replica %d gets %d queries, want %d", i, got, want)
		}
	}
}

// In some seeds, a backup is silent, a stream is replaced, or the primary refuses the first requests. In others, the
// first requests go through a backup, because the primary is not ready yet.
func TestNoOrderOfStepsLeavesACallToItsTimeout(t *testing.T) {
	for seed := range longtest.Pick[uint64](1000, 50_000) {
		random := rand.New(rand.NewPCG(seed, 0))
		x := newStepCluster(t, random.IntN(4))
		x.refuses = pick(random, 0, 0, 1, 2)
		working := []int{0, 1, 2, 3}
		reconnects := random.IntN(2)
		if silent := random.IntN(8); silent > 0 && silent != x.s.source && reconnects == 0 {
			working = slices.DeleteFunc(working, func(i int) bool { return i == silent })
		}

		primary := x.c.conns[0]
		primary.normal = len(working) < 4 || reconnects > 0 || random.IntN(2) == 0

		// Each replica reads its stream at a pace of its own.
		lag := []int{pick(random, 1, 5), pick(random, 1, 5, 50), pick(random, 1, 5, 50), pick(random, 1, 5, 50)}
		steps := x.steps()
		steps[1] = func(i int) bool { return random.IntN(lag[i]) == 0 && x.read(i) }

		most := pick(random, 1, 3)
		for range 200 {
			switch dice := random.IntN(100); {
			case dice < 3*most-1:
				x.place(1 + random.IntN(most))
			case dice == 8 && reconnects > 0:
				reconnects--
				x.reconnect(1 + random.IntN(3))
			case dice == 9:
				primary.normal = true
			case dice == 10:
				x.check()
			default:
				pick(random, steps...)(pick(random, working...))
			}
		}

		x.finish(working...)
		if x.wantAllAnswered(); t.Failed() {
			t.Fatalf("the seed is %d", seed)
		}
	}
}
