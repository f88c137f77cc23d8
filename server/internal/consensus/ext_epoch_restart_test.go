package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// restoreFrom returns replica 1 of four, started from a state and records.
func restoreFrom(t *testing.T, at Restored, records ...Record) *Replica {
	t.Helper()
	c := testConfig(4, 1)
	c.Nonce, c.SignGroup = 9, func([]byte) []byte { return make([]byte, request.GroupSignatureSize) }
	y, err := NewRecovery(c, testSigner(crypto.ClusterID{1}, 1), at)
	for i := 0; err == nil && i < len(records); i++ {
		err = y.Take(&records[i])
	}
	if err != nil {
		t.Fatalf("the replica failed to start: %v", err)
	}
	r := y.Replica()
	r.Step(&Input{Kind: InStart}, &Effects{})
	return r
}

// hear delivers the same Status to replica 1 from each of its peers.
func hear(r *Replica, s message.Status, out *Effects) {
	for _, from := range []message.ReplicaID{0, 2, 3} {
		r.Step(&Input{Kind: InMessage, From: from, Msg: &s}, out)
	}
}

// The certificate in the new view is the last one of the epoch.
func TestANewViewThatEndsTheEpochLeavesRecordsThatRestore(t *testing.T) {
	next := startOf(0)
	at, records := Restored{N: 64, Next: &next.Epoch}, []Record{
		{Kind: RecJoined},
		{Kind: RecStable, N: 60, Certificate: &message.Certificate{Votes: []message.Checkpoint{{N: 60, Boundary: 64}}}},
	}
	r := restoreFrom(t, at, records...)
	var out Effects
	hear(r, message.Status{Status: message.Normal}, &out)
	r.Step(&Input{Kind: InCheckpointReady, State: &next.State}, &out)
	last := message.Certificate{Votes: []message.Checkpoint{
		{N: 64, Boundary: 64, Digest: message.CheckpointDigest(r.c.Cluster, &next.State)},
	}}
	for _, from := range []message.ReplicaID{0, 2} {
		r.Step(&Input{
			Kind: InMessage, From: from, Msg: &message.ViewChange{Replica: from, NewView: 1, H: 64, Certificate: last},
		}, &out)
	}
	r.Step(&Input{Kind: InDurable, K: out.K}, &out)
	if r.epoch.start == nil && r.Epoch() == 0 {
		t.Fatalf("the new view did not end the epoch: %q", out.Describe())
	}
	restoreFrom(t, at, append(records, out.Records...)...)
}

// The replica's disk still holds the nonce of the incarnation whose votes it has lost.
func TestSection5_6_ALaterIncarnationThatLostVotesAsksToRejoin(t *testing.T) {
	r := restoreFrom(t, Restored{N: 64},
		Record{Kind: RecRejoin, View: 7}, Record{Kind: RecEpoch, N: 64, View: 1, Replica: 1, Selected: true, Msg: startOf(7)})
	var out Effects
	hear(r, message.Status{Status: message.Normal, HighestVote: message.PQ{N: 65, View: 401}}, &out)
	if r.status != message.Learner {
		t.Fatalf("the status is %s, want learner", r.status)
	}
	for tick := range uint64(6000) {
		out.Reset()
		r.Step(&Input{Kind: InTick, Tick: tick}, &out)
		for _, s := range out.Sends {
			if _, asks := s.Msg.(*message.Relay); asks {
				return
			}
		}
	}
	t.Error("the replica has not asked to rejoin after a minute")
}

// The log has lost its tail, starting with the record of the epoch, but the state at the boundary has been saved.
func TestSection5_5_VotesAreCheckedInAnEpochThatBeginsAtTheStart(t *testing.T) {
	next := startOf(0)
	r := restoreFrom(t, Restored{N: 64, Next: &next.Epoch}, Record{Kind: RecJoined},
		Record{Kind: RecStable, N: 60, Certificate: &message.Certificate{Votes: []message.Checkpoint{{N: 60, Boundary: 64}}}})
	var out Effects
	r.Step(&Input{Kind: InEpochStart, Epoch: next}, &out)
	r.Step(&Input{Kind: InDurable, K: out.K}, &out)
	hear(r, message.Status{Status: message.Normal, SeenYou: true, HighestVote: message.PQ{N: 65, View: 401}}, &out)
	if r.status != message.Learner {
		t.Errorf("all peers hold a vote that the replica has lost, but its status is %s", r.status)
	}
}
