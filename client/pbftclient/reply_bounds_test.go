package pbftclient

import (
	"context"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// liveHeap returns the size of the objects that are still in use.
func liveHeap() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// A waitingClient is a client with pending calls, to each of which the liar can send a value.
type waitingClient struct {
	*Client
	s     *Session
	calls []*Call
}

// ways lists how a value can reach the client. Each begins call i, and returns a message with the value for it.
var ways = map[string]func(t *testing.T, w *waitingClient, i uint64, value []byte) wire.SessionResponse{
	"block": func(t *testing.T, w *waitingClient, i uint64, value []byte) wire.SessionResponse {
		s := w.session(string(rune('a' + i)))
		w.calls = append(w.calls, s.testCall(t, i))
		block := wire.Block{Handle: s.handle, N: 5, Results: []request.Result{okResult(i, value)}}
		return wire.SessionResponse{Blocks: []wire.Block{block}}
	},
	"single reply": func(t *testing.T, w *waitingClient, i uint64, value []byte) wire.SessionResponse {
		w.calls = append(w.calls, w.s.testCall(t, i))
		w.s.ask(w.s.out.at(i))
		single := wire.Single{Client: w.s.id, Session: w.s.session, Result: okResult(i, value)}
		return wire.SessionResponse{Singles: []wire.Single{single}}
	},
	"outcome": func(_ *testing.T, w *waitingClient, i uint64, value []byte) wire.SessionResponse {
		w.s.queries = append(w.s.queries, &query{number: i, done: make(chan struct{})})
		return wire.SessionResponse{Singles: []wire.Single{{Client: w.s.id, Result: okResult(i, value)}}}
	},
	"read": func(t *testing.T, w *waitingClient, _ uint64, value []byte) wire.SessionResponse {
		return wire.SessionResponse{Reads: []wire.ReadAnswer{{ID: w.beginRead(t, readGoal{kind: orFail}), Result: value}}}
	},
	"pinned read": func(t *testing.T, w *waitingClient, _ uint64, value []byte) wire.SessionResponse {
		id := w.beginRead(t, readGoal{kind: givenBatch, at: 5})
		return wire.SessionResponse{Reads: []wire.ReadAnswer{{ID: id, Pinned: true, N: 5, Result: value}}}
	},
}

func okResult(number uint64, value []byte) request.Result {
	return request.Result{N: 5, Number: number, Status: request.StatusOK, Value: value}
}

func newWaitingClient(t *testing.T) *waitingClient {
	t.Helper()
	c, s := readingClient(t)
	return &waitingClient{Client: c, s: s}
}

// beginRead begins a read that asks the liar first, and returns its id.
func (w *waitingClient) beginRead(t *testing.T, goal readGoal) uint64 {
	t.Helper()
	call := &Call{Done: func(*Call) {}}
	w.calls = append(w.calls, call)
	if err := w.s.beginRead(t.Context(), call, goal); err != nil {
		t.Fatal(err)
	}

	queries := w.conns[liar].reads
	return queries[len(queries)-1].ID
}

// hearPadded passes a message to the client as its stream would, with an unknown field of the given size.
func (c *Client) hearPadded(t *testing.T, replica int, m wire.SessionResponse, padding int) {
	t.Helper()
	raw := protowire.AppendTag(m.Append(nil), 99, protowire.BytesType)
	raw = protowire.AppendBytes(raw, make([]byte, padding))

	var in wire.SessionResponse
	if err := in.Parse(raw); err != nil {
		t.Fatal(err)
	}
	c.hear(replica, in)
}

func (c *Client) heldFor(replica int) int {
	return c.held.blocks.Held(replica) + c.held.others.Held(replica)
}

func TestPaddingIsNeverKept(t *testing.T) {
	const padding = 1 << 20
	for name, way := range ways {
		w := newWaitingClient(t)
		before := liveHeap()

		// Every other value is confirmed too, and the caller gets the liar's copy.
		for i := range uint64(8) {
			m := way(t, w, i, []byte("x"))
			w.hearPadded(t, liar, m, padding)
			if i%2 == 0 {
				w.hearPadded(t, 1, m, 0)
				w.hearPadded(t, 2, m, 0)
			}
		}

		if grown := liveHeap() - before; grown > padding/2 || w.heldFor(liar) == 0 {
			t.Errorf("%s: eight values of one byte occupy %d bytes, and %d are charged", name, grown, w.heldFor(liar))
		}
		runtime.KeepAlive(w)
	}
}

func TestALiarFillsOnlyItsOwnAllowanceAndGetsItBack(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and it has only one goroutine")
	}
	value := make([]byte, replies.Allowance/8)

	for name, way := range ways {
		w := newWaitingClient(t)
		before := liveHeap()
		var last wire.SessionResponse
		for i := range uint64(10) {
			last = way(t, w, i, value)
			w.hear(liar, last)
		}

		grown := liveHeap() - before
		if grown > replies.Allowance+1<<20 || w.heldFor(liar) < replies.Allowance*3/4 {
			t.Errorf("%s: %d bytes are kept and %d are charged, want about %d", name, grown, w.heldFor(liar), replies.Allowance)
		}

		// The liar's last value has been dropped, but its digest still counts.
		w.hear(1, last)
		if name == "read" {
			w.hear(2, last)
		}
		if pending := w.outstanding + len(w.s.queries) + len(w.reads); pending != 9 {
			t.Errorf("%s: %d of 10 calls are pending after the last one was answered", name, pending)
		}

		w.abandonAll()
		if held := w.heldFor(liar) + w.heldFor(1) + w.heldFor(2); held != 0 {
			t.Errorf("%s: %d bytes are still charged after all calls have ended", name, held)
		}
	}
}

// abandonAll ends every call, and lets the retry loop run a little later.
func (w *waitingClient) abandonAll() {
	for _, call := range w.calls {
		w.abandonRead(call, context.Canceled)
		w.each(func(s *Session) { s.abandon(call, context.Canceled) })
	}
	for _, q := range slices.Clone(w.s.queries) {
		w.s.forget(q)
	}

	w.began = w.began.Add(-2 * w.patience())
	w.checkDeadlines()
}

func TestOneMessageOfRefusalsWalksTheWindowOnlyABoundedNumberOfTimes(t *testing.T) {
	const outstanding = 1024
	c, s := settled(t, 4)
	for number := range uint64(outstanding) {
		s.testCall(t, number)
	}

	// The client remembers the reason of the last refusal that it has looked at.
	refusals := make([]wire.Refusal, wire.MaxItems)
	for i := range refusals {
		text := string(make([]byte, min(i, 1000)))
		refusals[i] = wire.Refusal{Last: math.MaxUint64, Reason: pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY, Message: text}
	}
	c.hear(3, wire.SessionResponse{Refusals: refusals})

	if walked := (len(c.conns[3].notReady) + 1) * outstanding; walked != wire.MaxRequests+2*outstanding {
		t.Errorf("the client has looked at %d numbers, want %d", walked, wire.MaxRequests+2*outstanding)
	}
}

// A MAC that is checked has an effect, which this test uses to see that the later ones are not.
func TestOneMessageHasOnlyOneVoucherCheckedForEachReadAndReplica(t *testing.T) {
	w := newWaitingClient(t)
	id := w.beginRead(t, readGoal{kind: orFail})
	digest := crypto.Digest{1}
	wrong := wire.Voucher{Replica: 1, Read: id, Digest: digest}
	right := wrong
	right.MAC = w.conns[1].voucherKey.Read(0, id, nil, digest)

	for _, step := range []struct {
		name     string
		vouchers []wire.Voucher
		counted  bool
	}{
		{name: "after a wrong one", vouchers: []wire.Voucher{wrong, right}},
		{name: "in the next message", vouchers: []wire.Voucher{right}, counted: true},
		{name: "for the second time", vouchers: []wire.Voucher{right}},
	} {
		w.streams.served = false
		w.hear(liar, wire.SessionResponse{Vouchers: step.vouchers})
		if w.streams.served != step.counted {
			t.Errorf("%s, a valid voucher was checked: %t, want %t", step.name, w.streams.served, step.counted)
		}
	}
}

func TestAReplicaWhoseAnswersAreUselessLosesItsTurnForReads(t *testing.T) {
	for name, useless := range map[string]wire.ReadAnswer{
		"only the true digest": {N: 5, Digest: crypto.ClusterID{}.ValueDigest(valueAt(5))},
		"a refusal":            {Order: true},
		"a busy signal":        {Order: true, Busy: true},
		"a batch to come":      {N: 1000, Result: []byte("lie")},
	} {
		c, s := readingClient(t)
		spoiled := 0
		for range 20 {
			id := s.testRead(t)
			if c.reads[id].asked.Has(liar) {
				spoiled++
				useless.ID = id
				c.hear(liar, wire.SessionResponse{Reads: []wire.ReadAnswer{useless}})
			}
			for step := 0; step < 12 && len(c.reads) > 0; step++ {
				c.conns[1+step%3].answerRead(0, 5, 5)
			}
			for _, k := range c.conns {
				k.reads = nil
			}

			// The penalty must not run out on a slow machine.
			if k := c.conns[liar]; k.slowUntil > 0 {
				k.slowUntil = math.MaxInt64
			}
		}

		if spoiled != 3 || len(c.reads) > 0 {
			t.Errorf("%s: the liar has spoiled %d of 20 reads, want 3, and %d are pending", name, spoiled, len(c.reads))
		}
	}
}

// The source delivers the first of two blocks, and retries answer the request in the other.
func TestASourceThatWithholdsAnyBlockLosesItsTurn(t *testing.T) {
	c, s := readingClient(t)
	c.first = s
	s.source = liar
	s.testCall(t, 7)
	s.testCall(t, 8)
	for _, i := range []int{1, 2} {
		c.say(t, i, full(5, 7, "x"), false)
		c.say(t, i, full(6, 8, "y"), false)
	}
	c.say(t, liar, full(5, 7, "x"), true)

	s.ask(s.out.at(8))
	for _, i := range []int{1, 2} {
		single := wire.Single{Client: s.id, Session: s.session, Result: full(6, 8, "y").Results[0]}
		c.hear(i, wire.SessionResponse{Singles: []wire.Single{single}})
	}

	c.began = c.began.Add(-c.o.Retry/2 - time.Millisecond)
	c.checkDeadlines()
	if s.out.count > 0 || s.source == liar {
		t.Errorf("%d requests are outstanding, and the source is replica %d", s.out.count, s.source)
	}
}
