package replies

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A world is a cluster whose every message is chosen by a fuzzer. Request n was executed in batch n, and the last one
// that a client has seen is that of batch answered. The first f voters lie, and so does a replica without a vote. The
// next f are one batch behind, which is as many as can have missed a commit. The others are up to date.
type world struct {
	t      *testing.T
	script []byte
	voters quorum.Voters
	f      int

	ledger  Ledger
	blocks  Blocks
	outcome Request // outcome counts the replies about the request of batch answered.
	refusal Request // refusal counts the refusals of the same request, whose client has since lost its rights.
	read    Read

	reported quorum.Set // reported holds the correct replicas that have sent the request's block.
	accepted bool       // accepted is set once that block has been accepted.
	verdicts map[string]int
}

const answered = 3

// choose returns the script's next choice out of n.
func (w *world) choose(n int) int {
	if len(w.script) == 0 {
		return 0
	}
	b := w.script[0]
	w.script = w.script[1:]
	return int(b) % n
}

func choice[T any](w *world, all ...T) T { return all[w.choose(len(all))] }

func (w *world) lies(from Sender) bool { return from.Replica < w.f || !w.voters.Has(from.Replica) }

// executed returns the last batch that a correct replica has executed.
func (w *world) executed(from Sender) uint64 {
	if from.Replica < 2*w.f {
		return answered - 1
	}
	return answered + uint64(from.Replica%2)
}

func valueAt(n uint64) []byte { return fmt.Append(nil, "value ", n) }

func resultAt(n uint64) request.Result {
	return request.Result{N: n, Number: n, Status: request.StatusOK, Value: valueAt(n)}
}

func tombstoneOf(r request.Result) request.Result {
	r.Tombstone = true
	r.Digest = cluster.ValueDigest(r.Value)
	r.Size = uint64(len(r.Value))
	r.Value = nil
	return r
}

// forge returns the true result of batch n with some of its fields changed.
func (w *world) forge(n uint64) request.Result {
	r := resultAt(n)
	for range w.choose(3) {
		switch w.choose(7) {
		case 0:
			r.N++
		case 1:
			r.Number++
		case 2:
			r.Status = request.Status(1 + w.choose(4))
		case 3:
			r.Value = choice(w, nil, valueAt(n+1), []byte{byte(w.choose(256))})
		case 4:
			r = tombstoneOf(r)
		case 5:
			r.Size++
		default:
			r.Digest = cluster.ValueDigest(valueAt(n))
		}
	}
	return r
}

func (w *world) sendBlock(from Sender) {
	n := uint64(1 + w.choose(answered+1))
	results := []request.Result{resultAt(n)}
	claimed := blockOf(results...).key

	switch {
	case w.lies(from):
		results = choice(w, nil, results, []request.Result{w.forge(n)}, []request.Result{resultAt(n), w.forge(n)})
		claimed = choice(w, claimed, crypto.Digest{}, blockOf(w.forge(n)).key)
		n = choice(w, n, n, n+1, n+Recent, uint64(w.choose(256)))
	case n > w.executed(from):
		return
	case w.choose(2) == 0:
		results = nil
	}
	if n == answered && !w.lies(from) {
		w.reported = w.reported.With(from.Replica)
	}

	verdict := w.blocks.Add(w.voters, from, n, OfBlock(cluster, session, claimed, results))
	for _, lie := range verdict.Lies {
		if !w.lies(Sender{Replica: lie.Replica}) {
			w.t.Fatalf("the correct replica %d is accused of a lie", lie.Replica)
		}
	}
	if verdict.Results != nil {
		w.accepted = w.accepted || n == answered
		w.judge("block", reflect.DeepEqual(verdict.Results.all(), []request.Result{resultAt(n)}), verdict)
	}
}

func (w *world) sendOutcome(from Sender) {
	truth := resultAt(answered)
	said := choice(w, truth, tombstoneOf(truth))
	if w.lies(from) {
		said = w.forge(answered)
	} else if w.executed(from) < answered {
		said = request.Result{Number: answered, Status: request.StatusNotExecuted}
	}
	if w.lies(from) && w.choose(4) == 0 {
		said = request.Result{Number: answered, Status: request.StatusNotExecuted}
	}

	if won, confirmed := w.outcome.Add(w.voters, from, OfResult(cluster, session, &said)); confirmed {
		isTrue := reflect.DeepEqual(won.Result, truth) || reflect.DeepEqual(won.Result, tombstoneOf(truth))
		w.judge("outcome", isTrue && won.Outvoted&^w.voters.Where(w.isLiar)&^w.outsider() == 0, won)
		w.outcome.Clear()
	}
}

func (w *world) isLiar(replica int) bool { return replica < w.f }
func (w *world) outsider() quorum.Set    { return quorum.SetOf(w.voters.Len()) }

// sendRefusal has a replica refuse. A correct one that has executed the request reports that first.
func (w *world) sendRefusal(from Sender) {
	owesReport := !w.lies(from) && w.executed(from) >= answered && !w.reported.Has(from.Replica)
	if owesReport || w.accepted {
		return
	}

	w.refusal.Refuse(from, OfRefusal(cluster, 1, "no rights"))
	w.refusal.Prove(from.Replica, &w.blocks, 0, 0)
	if w.refusal.Refused(w.voters) {
		w.judge("refusal", !w.refusal.NeverExecuted(w.voters), "not executed")
	}
}

func (w *world) sendRead(from Sender) {
	pinned := w.choose(3) == 0
	n := w.executed(from)
	if pinned {
		n -= uint64(w.choose(2))
	}
	value := valueAt(n)
	claimed := choice(w, crypto.Digest{}, cluster.ValueDigest(value))

	if w.lies(from) {
		n = choice[uint64](w, answered-1, answered, answered+1, 1000)
		value = choice(w, valueAt(n), valueAt(answered-1), []byte("lie"))
		claimed = choice(w, crypto.Digest{}, cluster.ValueDigest(value), cluster.ValueDigest(valueAt(answered)))
	}

	var result Result
	var confirmed bool
	if vote := OfRead(cluster, claimed, value); pinned {
		result, confirmed = w.read.AddPinned(w.voters, from, n, vote)
	} else {
		result, confirmed = w.read.Add(w.voters, from, Answer{Vote: vote, HasN: true, N: n})
	}
	if !confirmed {
		return
	}

	got := string(result.Value)
	isCurrent := got == string(valueAt(answered)) || got == string(valueAt(answered+1))
	w.judge("read", isCurrent && (!w.read.NeedsBatch || got == string(valueAt(result.N))), result)
	w.read.Clear()
	w.read.NeedsBatch = !w.read.NeedsBatch
}

func (w *world) judge(kind string, isTrue bool, verdict any) {
	w.verdicts[kind]++
	if !isTrue {
		w.t.Fatalf("a false %s was accepted: %+v", kind, verdict)
	}
}

// play runs a script, and adds the number of verdicts of each kind to verdicts.
func play(t *testing.T, script []byte, verdicts map[string]int) {
	w := &world{t: t, script: script, verdicts: verdicts}
	w.voters = quorum.Everybody(choice(w, 4, 4, 5, 6, 7, 10))
	w.f = protocol.MaxFaulty(w.voters.Len())

	// Some replicas have spent their allowance on other questions.
	spent := quorum.Set(w.choose(256) * w.choose(2))
	for i := range spent.All() {
		w.ledger.held[i] = Allowance
	}
	before := w.ledger

	for len(w.script) > 0 {
		from := Sender{Replica: w.choose(w.voters.Len() + 1), Ledger: &w.ledger}
		choice(w, w.sendBlock, w.sendOutcome, w.sendRefusal, w.sendRead, w.sendRead)(from)
		if held := w.ledger.Held(from.Replica); held > Allowance {
			t.Fatalf("%d bytes are held for replica %d", held, from.Replica)
		}
	}

	w.blocks.DropIf(func(Sender) bool { return true })
	w.outcome.Clear()
	w.refusal.Clear()
	w.read.Clear()
	if w.ledger != before {
		t.Errorf("after all questions have ended, the ledger is %v, want %v", w.ledger, before)
	}
}

func randomScript(seed uint64) []byte {
	script := make([]byte, 600)
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range script {
		script[i] = byte(random.Uint32())
	}
	return script
}

// Whatever f replicas send, in any order, only true results are accepted.
func FuzzOnlyTrueResultsAreAccepted(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(randomScript(seed))
	}
	f.Fuzz(func(t *testing.T, script []byte) { play(t, script, map[string]int{}) })
}

func TestRandomScriptsReachTrueVerdictsOfEveryKind(t *testing.T) {
	verdicts := map[string]int{}
	for seed := range uint64(500) {
		play(t, randomScript(seed), verdicts)
	}

	for _, kind := range []string{"block", "outcome", "refusal", "read"} {
		if verdicts[kind] < 100 {
			t.Errorf("there were only %d verdicts on a %s", verdicts[kind], kind)
		}
	}
}
