package execution

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// What is stored for a client must be exactly what was verified. If a piece could list a number twice, that number
// would count twice against ReplyBytes.
func TestSection9_APieceHasOneForm(t *testing.T) {
	for faulty := range 3 {
		r := newRing(t, 20, 5, puts)
		r.lie = func(from int, m message.Message) message.Message {
			if p, ok := m.(*message.Piece); ok && from == faulty && p.Component == message.Clients {
				data := firstTwice(p.Data)
				return &message.Piece{N: p.N, Component: p.Component, Index: p.Index, Size: uint64(len(data)), Data: data}
			}
			return m
		}
		r.engines[3].Install(r.certificate(20), four)
		r.run(2000)
		if r.done == nil {
			t.Fatalf("no state was installed; source errors: %v", errors.Join(r.engines[3].sourceErrors...))
		}
		r.same(21, puts)
	}
}

// firstTwice returns a client's piece in which the first number appears twice, the first time with a different
// result.
func firstTwice(piece []byte) []byte {
	r := crypto.NewReader(piece)
	b := crypto.AppendBytes(nil, r.Bytes())
	b = crypto.AppendU64(crypto.AppendU64(b, r.U64()), r.U64())
	page := r.Bytes()
	const index, entry = 8, 3*8 + 1 // number, n, session, status
	first := append(page[:index+entry:index+entry], 0)
	first = crypto.AppendBytes(first, make([]byte, 5000))
	b = crypto.AppendBytes(b, append(first, page[index:]...))
	return append(b, piece[len(piece)-r.Len():]...)
}

// The tree over the clients has no fixed height, so a faulty source can pass off inner nodes as leaves. Another
// source whose pieces do not match those digests must not be blamed.
func TestSection9_TheSourceOfTheClientDigestsMustSupplyTheClients(t *testing.T) {
	for faulty := range 3 {
		r := newRing(t, 20, 5, puts)
		r.lie = func(from int, m message.Message) message.Message {
			if _, ok := m.(*message.Manifest); ok && from == (faulty+1)%3 {
				return nil // This makes the faulty source one of the two that answer first.
			}
			if d, ok := m.(*message.Nodes); ok && from == faulty && d.Component == message.Clients {
				left, right := slices.Clone(d.Digests[:4]), slices.Clone(d.Digests[4:])
				return &message.Nodes{N: d.N, Component: d.Component, Level: d.Level, First: d.First,
					Digests: []crypto.Digest{testCluster.MerkleRoot(left), testCluster.MerkleRoot(right)}}
			}
			return m
		}
		e := r.engines[3]
		e.Install(r.certificate(20), four)
		e.transfer.lastSource = (faulty + 3) % 4 // The faulty source is asked first.
		r.run(2000)
		if r.done == nil || len(e.sourceErrors) != 1 {
			t.Fatalf("installed %+v with the source errors %v, want a state and exactly one error",
				r.done, errors.Join(e.sourceErrors...))
		}
		r.same(21, puts)
	}
}

// After the whole cluster restarts, the sources have to replay their logs before they have the state, and one of them
// stays down.
func TestSection9_ASourceThatLackedTheStateIsAskedAgain(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	early := map[int]bool{}
	r.lie = func(from int, m message.Message) message.Message {
		if _, ok := m.(*message.Manifest); ok && !early[from] {
			early[from] = true
			m = &message.Manifest{State: message.State{N: 8}}
		}
		if from == 2 {
			return nil
		}
		return m
	}
	r.engines[3].Install(r.certificate(20), four)
	r.run(20 * answerTicks)
	if r.done == nil || len(early) != 3 {
		t.Fatalf("no state was installed, or not all sources answered early: %v", early)
	}
	r.same(21, puts)
}

// A single faulty replica cannot change the target of a transfer, whatever states it claims to have instead.
func TestSection9_OneSourceCannotMoveTheTarget(t *testing.T) {
	for faulty := range 3 {
		r := newRing(t, 20, 0, puts)
		for n := 21; n <= 40; n++ {
			for _, e := range r.engines[:3] {
				e.Execute(ringExec(n, n == 40))
				e.finishCheckpoint()
			}
		}
		e := r.engines[3]
		e.Install(r.certificate(40), four)
		said := 0
		r.lie = func(from int, m message.Message) message.Message {
			if _, ok := m.(*message.FetchManifest); !ok && from != faulty && said < 10_000 {
				said++
				r.queue = append(r.queue, parcel{from: faulty, to: 3,
					m: &message.Manifest{State: message.State{N: uint64(20 + said%2*20 + said%3)}}})
			}
			return m
		}
		r.run(20 * answerTicks)
		if r.done == nil || r.done.State.N != 40 || r.sent["*message.FetchNodes"] > 60 || said == 10_000 {
			t.Fatalf("faulty replica %d: installed %+v after %d lies, want the state at 40 without many restarts",
				faulty, r.done, said)
		}
	}
}

// Fragments must be of full size. Otherwise a faulty replica could send a piece byte by byte for hours, with each
// byte arriving in time.
func TestSection9_APieceComesInFullParts(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	e := r.engines[3]
	sent, most := uint64(0), uint64(1<<18)
	r.lie = func(_ int, m message.Message) message.Message {
		q, ok := m.(*message.FetchPieces)
		if !ok || q.Component != message.Application || !e.transfer.isAskedOf(want{q.Component, 0, q.Indexes[0]}, 0) ||
			sent >= most {
			return m
		}
		for range answerBytes / pieceOverhead {
			r.queue = append(r.queue, parcel{to: 3, m: &message.Piece{N: q.N, Component: q.Component, Index: q.Indexes[0],
				Offset: sent, Size: maxPiece, Data: []byte{1}}})
			sent++
		}
		return nil
	}
	e.Install(r.certificate(20), four)
	r.run(20 * answerTicks)
	if r.done == nil || sent >= most {
		t.Fatalf("installed is %v after %d one-byte fragments, want the source to be dropped early", r.done != nil, sent)
	}
	r.same(21, puts)
}

// The incomplete pieces of a faulty source must not count against the limit of other sources.
func TestSection9_ALiarsIncompletePiecesDoNotCountAgainstOtherSources(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	e := r.engines[3]
	held := false
	r.lie = func(_ int, m message.Message) message.Message {
		q, ok := m.(*message.FetchPieces)
		if !ok || q.Component != message.Application {
			return m
		}
		if w := (want{q.Component, 0, q.Indexes[0]}); !held && e.transfer.isAskedOf(w, 0) {
			held = true
			e.transfer.keepPart(w, 0, make([]byte, maxPiece-1)) // Pretend that this part has arrived.
			return nil
		}
		return m
	}
	e.Install(r.certificate(20), four)
	r.run(20 * answerTicks)
	if r.done == nil || !held || len(e.sourceErrors) > 1 {
		t.Fatalf("installed is %v with the source errors %v, want true and at most one error",
			r.done != nil, errors.Join(e.sourceErrors...))
	}
	r.same(21, puts)
}

// A client that aims all of its keys at one bucket must not prevent replicas from fetching the state. Filling a
// bucket to its limit takes a gigabyte of memory, so by default the bucket is only large enough to need several
// answers.
func TestSection9_TheFullestBucketCanBeTransferred(t *testing.T) {
	size, least := longtest.Pick(256<<10, 7<<20), longtest.Pick(2*answerBytes, merkle.MaxBucket*7/8)
	var list []labOp
	for n, k := range crowded()[:12] {
		list = append(list, labOp{client: "greedy", number: uint64(n), key: k, value: bytes.Repeat([]byte{byte(n)}, size)})
	}
	r := newRing(t, 1, 0, func(n int) *message.Batch { return labBatch(n, list) })
	r.engines[3].Install(r.certificate(1), four)
	r.run(20 * answerTicks)
	if e := r.engines[3]; r.done == nil || len(e.sourceErrors) > 0 || e.store.Size() < least ||
		e.store.Size() > merkle.MaxBucket {
		t.Fatalf("installed is %v with %d bytes and the source errors %v, want the full bucket and no errors",
			r.done != nil, e.store.Size(), errors.Join(e.sourceErrors...))
	}
}

// wrong is an application whose results differ from those of the other replicas.
type wrong struct{ putter }

func (w wrong) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	var right statemachine.Results
	w.putter.Apply(b, st, &right)
	for i := range right.Len() {
		r.Add(append(bytes.Clone(right.Get(i)), '!'))
	}
}

// Installing a state must put an end to wrong answers, including those in the result cache.
func TestSection6_3_AnInstalledStateEndsWrongAnswers(t *testing.T) {
	r := newRing(t, 4, 0, puts)
	cfg := labConfig()
	cfg.Self = 3
	e, err := New(cfg, wrong{})
	if err != nil {
		t.Fatal(err)
	}
	r.engines[3] = e
	for n := 1; n <= 3; n++ {
		e.Execute(ringExec(n, false))
	}
	r.install(4)
	whole := 0
	for _, w := range r.done.Windows {
		for number := w.Low; number < w.Low+128; number++ {
			want, _ := r.engines[0].Lookup(w.Client, 0, number)
			got, _ := e.Lookup(w.Client, 0, number)
			if !got.Tombstone && !bytes.Equal(got.Value, want.Value) {
				t.Fatalf("client %s, number %d: got a wrong result of %d bytes, want %d bytes",
					w.Client, number, len(got.Value), len(want.Value))
			}
			if !want.Tombstone && len(want.Value) > cfg.MaxCachedResult {
				whole++
			}
		}
	}
	if whole == 0 {
		t.Fatal("no result was long enough to need the cache, so the test proves nothing")
	}
}

// The replica catches up from the log before the transfer completes, and the sources move on.
func TestSection9_ATransferEndsIfNobodyNeedsOrServesIt(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	e := r.engines[3]
	e.Install(r.certificate(20), four)
	for n := 1; n <= 60; n++ {
		for _, e := range r.engines {
			if e.lastN < uint64(n) {
				x := ringExec(n, n%20 == 0)
				x.Stable = uint64(n-1) / 20 * 20
				e.Execute(x)
				e.finishCheckpoint()
			}
		}
	}
	r.run(5 * answerTicks)
	if n := e.Transferring(); n != 0 || r.done != nil {
		t.Fatalf("still fetching the state at %d, or installed %+v; want the transfer to have ended", n, r.done)
	}
}

// The round trip takes longer than the initial timeout of a request.
func TestSection9_AStateComesOverASlowNetwork(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	r.delay = 3 * answerTicks
	r.engines[3].Install(r.certificate(20), four)
	r.run(200 * answerTicks)
	if r.done == nil {
		t.Fatal("no state was installed")
	}
	r.same(21, puts)
}
