package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// TestSection5_2_TheRequiredSaveComesWithoutABatch covers the case where no more batches can arrive: the window is
// full, and the checkpoint that would advance it needs this replica's vote.
func TestSection5_2_TheRequiredSaveComesWithoutABatch(t *testing.T) {
	r, h := transferred(t, 10)
	h.settle()
	r.install(20)
	h.advance()
	clear(h.reported)
	h.RequireSave(40) // The state at 40 is being fetched, but the batches arrive first.
	for n := 21; n <= 48; n++ {
		h.execute(ringExec(n, n%8 == 0))
	}
	h.advance()
	if p := h.TakeSave(); p == nil || p.N() != 20 || len(h.reported) > 0 {
		t.Fatalf("got the save %+v and the checkpoints %v, want a save at 20 and no checkpoints", p, h.reported)
	} else if err := p.Commit(); err != nil {
		t.Fatal(err)
	} else {
		h.Saved(p)
	}
	h.settle()
	var reported []uint64
	for n := range h.reported {
		reported = append(reported, n)
	}
	slices.Sort(reported)
	if h.SavedN() != 48 || !slices.Equal(reported, []uint64{24, 32, 40, 48}) {
		t.Fatalf("saved the state at %d and reported %v, want 48 and [24 32 40 48]", h.SavedN(), reported)
	}
	want := *h.CheckpointState(48)
	h.crash()
	if *h.loaded.State != want {
		t.Fatalf("loaded %+v, want %+v", h.loaded.State, want)
	}
}

// TestAStateIsSavedOnceWhileANewerOneIsFetched checks that a state below the required one is not saved repeatedly,
// since saving it again could not satisfy RequireSave.
func TestAStateIsSavedOnceWhileANewerOneIsFetched(t *testing.T) {
	r, h := transferred(t, 10)
	h.settle()
	r.install(20)
	h.RequireSave(40)
	saves := h.saves
	for range 5 {
		h.advance()
		h.commit()
	}
	if h.SavedN() != 20 || h.saves != saves+1 {
		t.Fatalf("saved the state at %d in %d saves, want 20 in one save", h.SavedN(), h.saves-saves)
	}
}

func TestAFetchedStateTakesOverTheHistoryOfAnAbandonedSave(t *testing.T) {
	r, h := transferred(t, 10)
	h.advance()
	held := h.TakeSave()
	if held == nil || held.N() != 8 || h.SavedN() != 4 {
		t.Fatalf("the saved state is at %d and the pending save is %+v, want 4 and a save at 8", h.SavedN(), held)
	}
	r.install(20)
	h.Abandon(held)
	h.settle()
	h.crash()
	sum, err := Inspect(h.cfg, h.db)
	if err != nil || sum.N != 20 || !slices.Equal(sum.History, []Range{{1, 10}}) {
		t.Errorf("the disk has %+v, %v, want the state at 20 and the batches 1 to 10", sum, err)
	}
}

func TestTheEndOfAnEpochIsReportedAtOnceAndSavedWithoutABatch(t *testing.T) {
	cfg := labConfig()
	epochConfig(&cfg)
	h := newHost(t, cfg, newLabMachine)
	const boundary = 12
	for n := 1; n <= boundary; n++ {
		x := ringExec(n, n%4 == 0)
		if n == 2 {
			x.Batch = message.NewBatch(cfg.Cluster, message.Header{N: 2, WallUS: 2000},
				[]request.GroupView{rejoinOf(t, 2, 2, 2, 77)})
			x.Digest = x.Batch.Digest
			h.SaveSoon() // This save is still pending at the boundary.
		}
		h.execute(x)
	}
	h.advance()
	if _, ok := h.reported[boundary]; !ok || !h.commit() {
		t.Fatalf("reported %v, want the boundary to be reported while an earlier save is pending", h.reported)
	}
	h.advance()
	if p := h.TakeSave(); p == nil || p.N() != boundary || p.Urgent() || h.VoteAwaitsSave() {
		t.Errorf("got the save %+v, want a save at the boundary that is not urgent and delays no vote", p)
	}
}
