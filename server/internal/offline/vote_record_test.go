package offline

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestAHostVotesForOneStatePerEpoch(t *testing.T) {
	first := crypto.Digest{1}
	other := crypto.Digest{2}
	record := &VoteRecord{Epoch: 5, State: first}

	if !record.Permits(5, first) || !record.Permits(6, other) {
		t.Error("the host cannot repeat its vote, or cannot cast another in a later epoch")
	}
	if record.Permits(5, other) || record.Permits(4, first) {
		t.Error("the host can vote for a second state in its epoch, or in an earlier epoch")
	}
}

// A host that follows the quorum with --fetch has never voted for the state.
func TestFinishingCountsAsAVote(t *testing.T) {
	record := &VoteRecord{Epoch: 2, State: crypto.Digest{1}}
	record.Finish(5, crypto.Digest{2}, 8, &Tail{})

	if record.Permits(5, crypto.Digest{3}) || record.Permits(4, crypto.Digest{3}) {
		t.Error("the host can vote against the state with which it has finished")
	}
}

func TestAHostAnswersForItsLogUntilTheNewEpochHasCommittedABatch(t *testing.T) {
	kept := tailOf(0, 1, "ab")
	record := &VoteRecord{}
	record.Finish(1, crypto.Digest{1}, 8, kept)

	for name, data := range map[string]*Tail{"no data": nil, "only the first state": {Epoch: 1, Committed: 8}} {
		if got := record.Complete(data); got != kept {
			t.Errorf("with %s, the host answers for %+v, want the log with which it finished", name, got)
		}
	}
	if later := (&Tail{Epoch: 1, Committed: 9}); record.Complete(later) != later {
		t.Error("the host still answers for its old log, although the new epoch has committed a batch")
	}
}

func TestTwoCopiesOfARecordAddUp(t *testing.T) {
	finished := VoteRecord{Epoch: 2, State: crypto.Digest{1}, Finished: 2, First: 8, Log: tailOf(0, 1, "ab")}
	voted := VoteRecord{Epoch: 3, State: crypto.Digest{2}}
	want := VoteRecord{Epoch: 3, State: crypto.Digest{2}, Finished: 2, First: 8, Log: finished.Log}

	for _, copies := range [][2]VoteRecord{{finished, voted}, {voted, finished}} {
		got := copies[0]
		got.Merge(&copies[1])
		if got != want {
			t.Errorf("the copies %+v add up to %+v, want %+v", copies, got, want)
		}
	}
}
