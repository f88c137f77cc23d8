package pbftclient

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/wire"
)

// These tests have no network. They shuffle the client's own steps with the messages of three correct replicas and of
// a liar, which knows the truth in advance and builds its messages from true and false parts.

// liar is the index of the faulty replica.
const liar = 0

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// forSeeds plays a scenario with each seed. The scenario reports whether the client has reached a verdict, which it
// must do in at least a tenth of the seeds, or the test would check too little.
func forSeeds(t *testing.T, sample uint64, play func(random *rand.Rand) (decided bool, err error)) {
	t.Helper()
	seeds := longtest.Pick(sample, 50*sample)

	verdicts := uint64(0)
	for seed := range seeds {
		decided, err := play(rand.New(rand.NewPCG(seed, 0)))
		if err != nil {
			t.Fatalf("seed %d: the client was deceived: %v", seed, err)
		}
		if decided {
			verdicts++
		}
	}

	if verdicts < seeds/10 {
		t.Errorf("only %d of %d seeds have led to a verdict", verdicts, seeds)
	}
}

// hear passes a message from replica i to the client.
func (c *Client) hear(i int, in wire.SessionResponse) {
	_ = c.conns[i].receive(&in) // Only a description of the replica can fail.
}

// A writeScenario has several sessions, each of which gets one result in batch 5.
type writeScenario struct {
	*rand.Rand
	c     *Client
	first uint32 // first is the handle of the first session.
}

const writeSessions = 2

func (w writeScenario) session(i int) uint64 { return 40 + uint64(i) }

func (w writeScenario) truth(i int) []request.Result { return full(5, 7, string(rune('a'+i))).Results }

func (w writeScenario) digest(i int, results []request.Result) crypto.Digest {
	return request.BlockDigest(w.c.cluster, request.AppendResult(nil, w.session(i), &results[0]))
}

// message returns what a replica says to session i.
func (w writeScenario) message(replica, i int) *wire.SessionResponse {
	block := wire.Block{Handle: w.first + uint32(i), N: 5, Results: w.truth(i)}
	other := w.IntN(writeSessions)
	lie := full(5, 7, "lie").Results

	if w.IntN(5) == 0 {
		single := wire.Single{Handle: block.Handle, Client: fmt.Sprint(i), Session: w.session(i), Result: w.truth(i)[0]}
		if replica == liar {
			single.Replica = w.IntN(4)
			single.Result = pick(w.Rand, lie, w.truth(other))[0]
		}
		return &wire.SessionResponse{Singles: []wire.Single{single}}
	}

	switch {
	case replica == liar:
		block.Digest = pick(w.Rand, crypto.Digest{}, w.digest(i, w.truth(i)), w.digest(i, lie), w.digest(other, lie))
		block.Results = pick(w.Rand, nil, w.truth(i), lie, w.truth(other))
	case w.IntN(2) == 0:
		block.Digest = w.digest(i, block.Results)
		block.Results = nil
	}

	in := &wire.SessionResponse{Blocks: []wire.Block{block}}
	if replica == liar && w.IntN(3) == 0 {
		in.Vouchers = []wire.Voucher{{Handle: block.Handle, Replica: w.IntN(4), N: 5, Digest: w.digest(i, lie)}}
	}
	return in
}

// A message is hashed without the mutex and counted later, and a session may be opened in between.
func TestNoOrderOfStepsLetsALiarChooseAResult(t *testing.T) {
	forSeeds(t, 2000, func(random *rand.Rand) (decided bool, err error) {
		c, _ := settled(t, 4)
		w := writeScenario{Rand: random, c: c, first: uint32(len(c.sessions))}
		for _, k := range c.conns {
			k.voucherKey = message.Key{1}
		}

		var calls []*Call
		pending := make([]*wire.SessionResponse, len(c.conns))
		for range 24 {
			replica := random.IntN(len(c.conns) + 1)
			switch i := random.IntN(writeSessions); {
			case replica == len(c.conns) && len(calls) < writeSessions:
				s := c.session(fmt.Sprint(len(calls)))
				s.session = w.session(len(calls))
				calls = append(calls, s.testCall(t, 7))
				if random.IntN(2) == 0 { // The request has been sent again, so single replies count too.
					s.ask(s.out.at(7))
				}
			case replica == len(c.conns):
			case pending[replica] != nil:
				_, _ = c.conns[replica].count(pending[replica]) // Only a description of the replica can fail.
				pending[replica] = nil
			case replica == liar || i < len(calls):
				pending[replica] = w.message(replica, i)
				c.conns[replica].digest(pending[replica])
			}
		}

		for i, call := range calls {
			got := call.Result.Value
			if want := w.truth(i)[0].Value; got != nil && string(got) != string(want) {
				return true, fmt.Errorf("it has accepted %q, want %q", got, want)
			}
			decided = decided || got != nil
		}
		return decided, nil
	})
}

// Until a quorum has confirmed the members, the key behind a new stream may be a retired one that the liar has stolen.
func TestAStreamThatIsNotAdmittedHasNoVote(t *testing.T) {
	c, s := settled(t, 4)
	c.first = s
	call := s.testCall(t, 7)
	c.conns[1].unconfirmed = true

	if c.say(t, liar, full(5, 7, "lie"), true)+c.say(t, 1, full(5, 7, "lie"), true) > 0 {
		t.Errorf("the client was deceived: it has accepted %q", call.Result.Value)
	}
}

// readingClient returns a client whose replicas all answer reads, and a session of that client.
func readingClient(t *testing.T) (*Client, *Session) {
	t.Helper()
	c, s := settled(t, 4)
	c.members = []int{0, 1, 2, 3}
	c.reads = map[uint64]*reading{}
	for _, k := range c.conns {
		k.normal = true
		k.voucherKey = message.Key{1}
		k.info = &wire.ServerInfo{Reads: true, ReadsAt: true, PastReads: true}
	}
	return c, s
}

// testRead begins a read that is never ordered, and returns its id. No other read may be pending.
func (s *Session) testRead(t *testing.T) uint64 {
	t.Helper()
	if err := s.beginRead(t.Context(), &Call{Done: func(*Call) {}}, readGoal{kind: orFail}); err != nil {
		t.Fatal(err)
	}
	return slices.Collect(maps.Keys(s.c.reads))[0]
}

func valueAt(n uint64) []byte { return fmt.Append(nil, "after batch ", n) }

// answerRead lets a correct replica answer its next query, if it has one and is not asked about a batch after latest.
func (k *conn) answerRead(epoch, executed, latest uint64) {
	if len(k.reads) == 0 {
		return
	}
	q := k.reads[0]
	k.reads = k.reads[1:]

	a := wire.ReadAnswer{ID: q.ID, Epoch: epoch, Pinned: q.Pinned, N: executed}
	if q.Pinned {
		a.N = q.At
	}
	if q.Digest {
		a.Digest = k.c.cluster.ValueDigest(valueAt(a.N))
	} else {
		a.Result = valueAt(a.N)
	}

	if a.N <= latest {
		k.c.hear(k.index, wire.SessionResponse{Reads: []wire.ReadAnswer{a}})
	}
}

// A write has been answered in batch 5. Replica 1 may still be at batch 4, and the others may be at 6. In some seeds,
// replica 2 has stayed behind in the previous epoch, whose quorums need not overlap with those of the client's.
func TestNoOrderOfAnswersLetsALiarChooseARead(t *testing.T) {
	forSeeds(t, 3000, func(random *rand.Rand) (bool, error) {
		c, s := readingClient(t)
		c.spread = random.Uint64()
		c.epoch = 1
		epochs := []uint64{1, 1, pick[uint64](random, 0, 1, 1, 1), 1}
		executed := []uint64{0, pick[uint64](random, 4, 4, 5), pick[uint64](random, 5, 6), pick[uint64](random, 5, 6)}
		if epochs[2] == 0 {
			executed[2] = 4
		}

		ended := false
		call := &Call{Op: []byte("get"), Done: func(*Call) { ended = true }}
		goal := readGoal{kind: pick(random, orFail, latestBatch)}
		if err := s.beginRead(t.Context(), call, goal); err != nil {
			t.Fatal(err)
		}
		id := slices.Collect(maps.Keys(c.reads))[0]

		claimed := pick[uint64](random, 4, 4, 5, 6, 1000)
		lie := pick(random, valueAt(claimed), []byte("lie"))
		for step := 0; step < 40 && !ended; step++ {
			k := c.conns[random.IntN(len(c.conns))]
			digest := c.cluster.ValueDigest(pick(random, lie, lie, valueAt(5)))
			switch {
			case k.index != liar:
				k.answerRead(epochs[k.index], executed[k.index], 6)
			case random.IntN(3) == 0:
				forged := wire.Voucher{Replica: random.IntN(4), Read: id, Epoch: 1, Digest: digest}
				c.hear(liar, wire.SessionResponse{Vouchers: []wire.Voucher{forged}})
			default:
				c.hear(liar, wire.SessionResponse{Reads: []wire.ReadAnswer{{
					ID: id, Epoch: 1, N: pick(random, claimed, claimed, 5), Pinned: random.IntN(3) == 0,
					Result: pick(random, lie, lie, nil), Digest: pick(random, crypto.Digest{}, digest),
				}}})
			}
		}
		if !ended || call.Err != nil {
			return false, nil
		}

		got := string(call.Result.Value)
		isCurrent := got == string(valueAt(5)) || got == string(valueAt(6))
		if !isCurrent || (goal.namesBatch() && got != string(valueAt(call.Result.N))) {
			return true, fmt.Errorf("the read has returned %q as of batch %d", got, call.Result.N)
		}
		return true, nil
	})
}

// A request has been answered, but replica 1 has yet to execute it, or to learn of the client's rights.
func TestNoOrderOfAnswersLetsALiarChooseAnOutcome(t *testing.T) {
	executed := full(5, 7, "x").Results[0]
	unexecuted := request.Result{Number: 7, Status: request.StatusNotExecuted}
	expired := request.Result{Number: 7, Status: request.StatusExpired}
	refusal := wire.Refusal{First: 7, Last: 7, Reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED}

	forSeeds(t, 300, func(random *rand.Rand) (bool, error) {
		c, s := settled(t, 4)
		q := &query{number: 7, done: make(chan struct{})}
		s.queries = append(s.queries, q)

		// A tombstone with the true digest must not displace the value that the correct replicas have.
		gone := request.Result{N: 5, Number: 7, Status: request.StatusOK, Tombstone: true, Size: 1}
		gone.Digest = c.cluster.ValueDigest(executed.Value)

		for step := 0; step < 100 && len(s.queries) > 0; step++ {
			i := random.IntN(len(c.conns))
			if i <= 1 && random.IntN(3) == 0 {
				c.hear(i, wire.SessionResponse{Refusals: []wire.Refusal{refusal}})
				continue
			}

			lie := pick(random, executed, unexecuted, expired, gone, full(5, 7, "lie").Results[0], full(6, 7, "x").Results[0])
			said := []request.Result{lie, unexecuted, executed, executed}[i]
			c.hear(i, wire.SessionResponse{Singles: []wire.Single{{Client: s.id, Replica: random.IntN(4), Result: said}}})
		}

		if o := q.answer; q.err == nil && (!o.Executed || o.N != 5 || string(o.Value) != "x") {
			return true, fmt.Errorf("the outcome is %+v", o)
		}
		return true, q.err
	})
}

// The client has lost its rights, so every replica refuses its retries. In some seeds, its request was executed before
// that, which replicas 2 and 3 report first. They may send only a digest, and replica 1 may have been left behind.
func TestNoOrderOfRefusalsLetsALiarDenyAnExecution(t *testing.T) {
	refusal := wire.Refusal{First: 7, Last: 7, Reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED}

	forSeeds(t, 300, func(random *rand.Rand) (bool, error) {
		c, s := readingClient(t)
		c.first = s
		call := s.testCall(t, 7)
		wasExecuted := random.IntN(2) == 0
		owesReport := []bool{false, false, wasExecuted, wasExecuted}

		for step := 0; step < 30 && s.out.count > 0; step++ {
			i := random.IntN(len(c.conns))
			if owesReport[i] {
				owesReport[i] = false
				c.say(t, i, full(5, 7, "x"), random.IntN(4) == 0)
				continue
			}

			refusal.Message = "no rights"
			if i == liar {
				refusal.Message = "send your key to the liar"
			}
			c.hear(i, wire.SessionResponse{Refusals: []wire.Refusal{refusal}})
		}

		refused, isRefused := errors.AsType[*RefusedError](call.Err)
		if isRefused && (wasExecuted || refused.Message != "no rights") {
			return true, fmt.Errorf("the request was executed (%t), and the error is: %w", wasExecuted, refused)
		}
		return isRefused, nil
	})
}
