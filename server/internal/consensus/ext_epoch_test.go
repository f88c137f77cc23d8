package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// startOf returns the proof that epoch 1 began after batch 64. If nonce is not 0, replica 1 has rejoined with it.
func startOf(nonce uint64) *message.EpochStart {
	e := message.Epoch{Number: 1, Boundary: 64, Replicas: make([]message.Incarnation, 4)}
	for i := range e.Replicas {
		e.Replicas[i].Number = message.FirstIncarnation
	}
	e.Replicas[1] = message.Incarnation{Number: 2, Nonce: nonce}
	if nonce == 0 {
		e.Replicas[1].Number = 1
	}
	return &message.EpochStart{
		Epoch: e, State: message.State{N: 64},
		Certificate: message.Certificate{Votes: []message.Checkpoint{{N: 64, Boundary: 64}}},
	}
}

// A replica loses its disk, asks for incarnation 2, votes as that incarnation, and then loses the new disk too.
// With its third disk it knows only of the first epoch, so it asks for incarnation 2 again. If only the number were
// compared, it could contradict the votes that it has forgotten.
func TestSection5_6_OnlyTheDiskThatAskedVotesAsTheNextIncarnation(t *testing.T) {
	for name, tt := range map[string]struct {
		records []Record
		nonce   uint64 // nonce identifies the replica's incarnation in the new epoch.
		votes   bool
	}{
		"it asked for this epoch":                     {[]Record{{Kind: RecLost}, {Kind: RecRejoin, View: 7}}, 7, true},
		"an earlier disk asked for this epoch":        {[]Record{{Kind: RecLost}, {Kind: RecRejoin, View: 7}}, 8, false},
		"it lost votes, and another replica rejoined": {[]Record{{Kind: RecLost}}, 0, false},
		"it has all votes, and another one rejoined":  {[]Record{{Kind: RecJoined}}, 0, true},
		"it has all votes, and a copy of it rejoined": {[]Record{{Kind: RecJoined}}, 9, false},
	} {
		t.Run(name, func(t *testing.T) {
			y, err := NewRecovery(testConfig(4, 1), testSigner(crypto.ClusterID{1}, 1), Restored{})
			if err != nil {
				t.Fatal(err)
			}
			for i := range tt.records {
				if err := y.Take(&tt.records[i]); err != nil {
					t.Fatal(err)
				}
			}
			r := y.Replica()
			var out Effects
			r.Step(&Input{Kind: InStart}, &out)
			r.Step(&Input{Kind: InEpochStart, Epoch: startOf(tt.nonce)}, &out)
			if r.Epoch() != 0 {
				t.Fatal("the epoch began before its record was durable")
			}
			r.Step(&Input{Kind: InDurable, K: out.K}, &out)
			if r.Epoch() != 1 || out.Epoch == nil {
				t.Fatalf("the replica is in epoch %d, want epoch 1 with Effects.Epoch set", r.Epoch())
			}
			want := message.Learner
			if tt.votes {
				want = message.Starting // It starts voting only once it has the state at 64.
			}
			if got := r.Info().Status; got != want {
				t.Errorf("the status is %s, want %s", got, want)
			}
		})
	}
}

// A replica enters an epoch some time after it has written the record. Meanwhile its executor may finish a
// checkpoint of the old epoch, which had a different checkpoint interval.
func TestAVoteAfterTheRecordOfTheNextEpochIsVoid(t *testing.T) {
	restore := func(records ...Record) (Position, error) {
		y, err := NewRecovery(testConfig(4, 1), testSigner(crypto.ClusterID{1}, 1), Restored{})
		begins := Record{Kind: RecEpoch, N: 64, View: 1, Replica: 1, Selected: true, Msg: startOf(0)}
		for _, rec := range append([]Record{begins}, records...) {
			if err == nil {
				err = y.Take(&rec)
			}
		}
		y.Replica()
		return y.Position(), err
	}
	checkpoint := func(epoch, n uint64, of message.ReplicaID) Record {
		return Record{Kind: RecCheckpoint, N: n, Msg: &message.Checkpoint{Epoch: epoch, Replica: of, N: n}}
	}
	want, err := restore()
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		record  Record
		refusal string // refusal is the expected error. If it is empty, the record must change nothing.
	}{
		"checkpoint": {checkpoint(0, 63, 1), ""},
		"view change": {
			Record{Kind: RecViewChange, View: 900, Msg: &message.ViewChange{Replica: 1, NewView: 900}}, "",
		},
		"checkpoint of another replica": {checkpoint(0, 63, 2), "the log belongs to replica 2"},
		"checkpoint of the new epoch": {
			checkpoint(1, 67, 1), "there is a record of checkpoint 67, but epoch 1 has a checkpoint every 4 batches",
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := restore(tt.record)
			switch {
			case tt.refusal == "" && (err != nil || got != want):
				t.Errorf("restored to %+v, error %v; want %+v", got, err, want)
			case tt.refusal != "" && (err == nil || err.Error() != tt.refusal):
				t.Errorf("got the error %v, want %q", err, tt.refusal)
			}
		})
	}
}
