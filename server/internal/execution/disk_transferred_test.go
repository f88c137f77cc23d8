package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/server/internal/consensus"
)

// transferred returns a ring that can serve state 20. Its last replica, on a disk, has executed batches 1 to own.
func transferred(t *testing.T, own int) (*ring, *host) {
	r := newRing(t, 20, 5, puts)
	cfg := labConfig()
	cfg.Self, cfg.SaveBytes, cfg.HistoryKeep = 3, 1, -1
	h := newHost(t, cfg, newLabMachine)
	for n := 1; n <= own; n++ {
		h.execute(ringExec(n, n%4 == 0))
		if n == 6 {
			h.settle()
		}
	}
	r.engines[3] = h.Engine
	return r, h
}

func ringExec(n int, checkpoint bool) *consensus.Exec {
	b := puts(n)
	return &consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: checkpoint}
}

func (r *ring) install(n uint64) {
	r.t.Helper()
	r.done, r.queue = nil, nil
	r.engines[3].Install(r.certificate(n), four)
	r.run(10)
	if r.done == nil || r.done.State.N != n {
		r.t.Fatalf("installed %+v, want the requested state", r.done)
	}
}

// After a state transfer, the log no longer leads from the saved state to the current one, so votes must wait.
func TestSection5_2_NoVoteDependsOnAStateThatTheDiskCannotRestore(t *testing.T) {
	r, h := transferred(t, 10)
	h.settle()
	if h.SavedN() != 8 || len(h.reported) != 2 {
		t.Fatalf("saved the state at %d and reported %v, want 8 and two checkpoints", h.SavedN(), h.reported)
	}
	r.install(20)
	clear(h.reported)
	for n := 21; n <= 40; n++ {
		h.execute(ringExec(n, n%4 == 0))
		if n%3 == 0 {
			h.note(h.Advance())
		}
	}
	h.advance()
	if len(h.reported) > 0 || h.HasWork() {
		t.Fatalf("reported %v before the state was durable; more work is pending: %v", h.reported, h.HasWork())
	}
	p := h.TakeSave()
	if p == nil || p.N() != 20 {
		t.Fatalf("got the save %+v, want a save at 20", p)
	}
	if err := p.Commit(); err != nil {
		t.Fatal(err)
	}
	if s := h.Advance(); s != nil {
		t.Fatalf("a checkpoint was reported before the call to Saved: %+v", s)
	}
	h.Saved(p)
	var order []uint64
	for h.HasWork() {
		if s := h.Advance(); s != nil {
			order = append(order, s.N)
		}
	}
	if !slices.Equal(order, []uint64{24, 28, 32, 36, 40}) {
		t.Fatalf("reported the checkpoints %v, want 24 to 40 in order", order)
	}
}

// The batches arrive before the state that is being fetched, but the log below that state may already be gone.
func TestSection5_2_NoVoteDependsOnALogThatMayBeDeleted(t *testing.T) {
	_, h := transferred(t, 10)
	h.settle()
	clear(h.reported)
	h.RequireSave(20)
	for n := 11; n <= 26; n++ {
		h.execute(ringExec(n, n%4 == 0))
		if n == 18 {
			h.advance()
			p := h.TakeSave()
			if p == nil || p.N() != 12 || p.Commit() != nil {
				t.Fatalf("got the save %+v, want a successful save at 12", p)
			}
			h.Saved(p)
		}
	}
	h.advance()
	if len(h.reported) > 0 || h.SavedN() != 12 {
		t.Fatalf("saved the state at %d and reported %v, want 12 and no checkpoints", h.SavedN(), h.reported)
	}
	h.settle()
	if h.SavedN() != 20 || len(h.reported) != 4 {
		t.Fatalf("saved the state at %d and reported %v, want 20 and four checkpoints", h.SavedN(), h.reported)
	}
}

func TestACrashBeforeATransferredStateIsSavedRestoresTheOldOne(t *testing.T) {
	r, h := transferred(t, 10)
	h.settle()
	old := *h.CheckpointState(8)
	r.install(20)
	for n := 21; n <= 30; n++ {
		h.execute(ringExec(n, n == 24))
	}
	h.advance()
	h.crash()
	if *h.loaded.State != old {
		t.Fatalf("loaded %+v, want %+v", h.loaded.State, old)
	}
	h.execute(ringExec(9, false))
	r.engines[3] = h.Engine
	r.install(20)
	r.same(21, puts)
}

func TestATransferredStateIsSavedWhole(t *testing.T) {
	for name, prepare := range map[string]func(h *host){
		"with nothing in progress": func(h *host) { h.settle() },
		"while a save is being gathered": func(h *host) {
			if h.saver.gathering == nil || h.saver.gathering.save == nil {
				t.Fatal("no save is being gathered")
			}
		},
		"while a save is being written": func(h *host) { h.advance() },
		"while another save is also being written": func(h *host) {
			h.settle()
			h.execute(ringExec(11, false))
			h.execute(ringExec(12, true))
			h.advance()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, h := transferred(t, 10)
			prepare(h)
			last := h.LastExecuted()
			first := h.TakeSave()
			r.install(20)
			for n := 21; n <= 22; n++ {
				h.execute(ringExec(n, false))
			}
			h.advance()
			if first != nil {
				if err := first.Commit(); err != nil {
					t.Fatal(err)
				}
				h.Saved(first)
			}
			h.settle()
			if h.SavedN() != 20 || len(h.saver.unsaved) > 0 {
				t.Fatalf("saved the state at %d with %d batches left unsaved, want 20 and none", h.SavedN(), len(h.saver.unsaved))
			}
			h.crash()
			if *h.loaded.State != *r.engines[0].CheckpointState(20) || len(h.loaded.Windows) != 7 {
				t.Fatalf("loaded %+v, want the state at 20 with 7 clients", h.loaded)
			}
			if len(h.Log(20, 10)) != 0 {
				t.Fatal("the history has an unexpected batch at 20")
			}
			for n := 21; n <= 30; n++ {
				h.execute(ringExec(n, n == 24))
			}
			h.settle()
			var numbers []uint64 // must cover the batches from before and after the transfer
			for _, x := range h.Log(0, 100) {
				numbers = append(numbers, x.Header.N)
			}
			var want []uint64
			for n := uint64(1); n <= 30; n++ {
				if n <= last || n > 20 {
					want = append(want, n)
				}
			}
			if !slices.Equal(numbers, want) {
				t.Fatalf("the log has %v, want %v", numbers, want)
			}
			h.crash()
			if h.loaded.N != 24 || len(h.Log(0, 100)) != len(want)-6 || h.HistoryFirst() != 1 {
				t.Fatalf("loaded the state at %d with %d batches from %d on, want 24 and all saved batches from 1 on",
					h.loaded.N, len(h.Log(0, 100)), h.HistoryFirst())
			}
		})
	}
}

func TestALoadedStateIsServed(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	cfg := labConfig()
	cfg.Self, cfg.SaveBytes = 1, 1
	h := newHost(t, cfg, newLabMachine)
	for n := 1; n <= 20; n++ {
		h.execute(ringExec(n, n == 20))
	}
	h.settle()
	h.crash()
	r.engines[1] = h.Engine
	r.lie = silent(0, 2)
	r.engines[3].Install(r.certificate(20), four)
	r.run(20 * answerTicks)
	if r.done == nil || *r.done.State != *r.engines[0].CheckpointState(20) {
		t.Fatalf("installed %+v, want the state at 20", r.done)
	}
	r.same(21, puts)
}

func TestTheHistoryOnDiskMayHaveAGap(t *testing.T) {
	r, h := transferred(t, 18)
	r.install(20)
	for n := 21; n <= 24; n++ {
		h.execute(ringExec(n, n == 24))
		h.settle()
	}
	h.crash()
	if held := h.history.from(0); h.loaded.N != 24 || len(held) != 0 {
		t.Fatalf("loaded the state at %d with %d batches in memory, want 24 and none", h.loaded.N, len(held))
	}
	var numbers []uint64
	for _, x := range h.Log(16, 100) {
		numbers = append(numbers, x.Header.N)
	}
	if !slices.Equal(numbers, []uint64{16, 17, 18, 21, 22, 23, 24}) {
		t.Fatalf("the log has the batches %v, want 16 to 18 and 21 to 24", numbers)
	}
}

func TestASecondTransferReplacesTheFirst(t *testing.T) {
	r, h := transferred(t, 10)
	r.install(20)
	h.execute(ringExec(21, false))
	for n := 26; n <= 40; n++ {
		for _, e := range r.engines[:3] {
			e.Execute(ringExec(n, n == 40))
			e.finishCheckpoint()
		}
	}
	h.Advance()
	r.install(40)
	h.settle()
	if h.SavedN() != 40 {
		t.Fatalf("saved the state at %d, want 40", h.SavedN())
	}
	var numbers []uint64
	for _, x := range h.Log(0, 100) {
		numbers = append(numbers, x.Header.N)
	}
	if !slices.Equal(numbers, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 21}) {
		t.Fatalf("the log has the batches %v, want 1 to 10 and 21", numbers)
	}
	h.crash()
	if *h.loaded.State != *r.engines[0].CheckpointState(40) {
		t.Fatalf("loaded %+v, want the state at 40", h.loaded.State)
	}
	r.engines[3] = h.Engine
	r.same(41, puts)
}
