package execution

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// interrupted returns a ring whose last engine has a disk, and lost power after it had received the given number of
// pieces of the state at 50.
func interrupted(t *testing.T, pieces int) (*ring, *host) {
	r := newRing(t, 50, 0, manyPerBucket)
	cfg := labConfig()
	cfg.Self = 3
	h := newHost(t, cfg, func() statemachine.StateMachine { return putter{} })
	r.interrupt(h, pieces)
	return r, h
}

func (r *ring) interrupt(h *host, pieces int) {
	r.t.Helper()
	came := 0
	r.lie = func(_ int, m message.Message) message.Message {
		if p, ok := m.(*message.Piece); ok && p.Component != message.History {
			came++
			if came > pieces {
				return nil
			}
		}
		return m
	}
	r.engines[3], r.queue = h.Engine, nil
	h.Install(r.certificate(50), four)
	for tick := uint64(0); tick <= 3*progressTicks; tick += progressTicks {
		r.runFrom(tick, 5)
		h.settle()
	}
	if r.done != nil || came < pieces {
		r.t.Fatalf("%d pieces arrived and installed is %v, want an interrupted transfer", came, r.done != nil)
	}
	h.crash()
	r.engines[3], r.queue, r.lie, r.sent = h.Engine, nil, nil, map[string]int{}
}

// TestSection9_WhatWasVerifiedIsNotFetchedAgain checks that a transfer resumes where a power failure interrupted it.
func TestSection9_WhatWasVerifiedIsNotFetchedAgain(t *testing.T) {
	r, h := interrupted(t, 12) // The state has ten buckets and seven clients.
	r.install(50)
	if left := 17 - 12; r.sent["*message.Piece"] > left+1 { // The extra piece is the history's frontier.
		t.Errorf("%d pieces were sent again, want only the %d that were missing", r.sent["*message.Piece"]-left-1, left)
	}
	h.settle()
	h.crash()
	if h.loaded.N != 50 || h.fetched != nil || h.saver.progress.n != 0 {
		t.Errorf("loaded the state at %d with the progress %+v, want 50 and no pieces left", h.loaded.N, h.saver.progress)
	}
	r.engines[3] = h.Engine
	r.same(51, manyPerBucket)
}

// TestSection9_PiecesAreNeverMistakenForTheState checks that fetched pieces are not loaded as the replica's state, and
// that they are deleted if the replica catches up by executing batches.
func TestSection9_PiecesAreNeverMistakenForTheState(t *testing.T) {
	r, h := interrupted(t, 12)
	if h.loaded.N != 0 || h.store.Size() != 0 {
		t.Fatalf("loaded the state at %d with %d bytes, want an empty state", h.loaded.N, h.store.Size())
	}
	for n := 1; n <= 50; n++ {
		if h.fetched == nil {
			t.Fatalf("the pieces of the state at 50 are gone after batch %d", n-1)
		}
		b := manyPerBucket(n)
		h.execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == 50})
		h.settle()
	}
	h.crash()
	if h.fetched != nil || h.saver.progress.n != 0 {
		t.Errorf("fetched pieces are still on disk: %+v", h.saver.progress)
	}
	for n := int(h.LastExecuted()) + 1; n <= 50; n++ {
		b := manyPerBucket(n)
		h.execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == 50})
	}
	r.engines[3] = h.Engine
	r.same(51, manyPerBucket)
}

// TestSection9_PiecesOfEarlierStatesDoNotPileUp checks that the useful pieces are rewritten and the rest deleted.
func TestSection9_PiecesOfEarlierStatesDoNotPileUp(t *testing.T) {
	r, h := interrupted(t, 12)
	h.saver.progress.next += 5 * progressSlack // Pretend that this many more pieces have been written.
	r.interrupt(h, 2)
	count := 0
	if err := scanTable(h.db, tableFetched, func(_, _ []byte) error { count++; return nil }); err != nil {
		t.Fatal(err)
	}
	if p := &h.saver.progress; count != 14 || p.next-p.first != 14 {
		t.Errorf("%d pieces are on disk (%+v), but 14 arrived", count, p)
	}
	r.install(50)
	if left := 17 - 14; r.sent["*message.Piece"] > left+1 {
		t.Errorf("%d pieces were sent again, want only the %d that were missing", r.sent["*message.Piece"]-left-1, left)
	}
	r.same(51, manyPerBucket)
}
