package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// restartable is replica 1 of four, together with everything that it has recorded.
type restartable struct {
	*Replica
	t       *testing.T
	config  Config
	at      Restored
	records []Record
}

// startWith starts replica 1 from a state and records.
func startWith(t *testing.T, edit func(*Config), at Restored, records ...Record) *restartable {
	t.Helper()
	s := &restartable{t: t, config: testConfig(4, 1), at: at, records: records}
	if edit != nil {
		edit(&s.config)
	}
	s.start()
	return s
}

func (s *restartable) start() {
	s.t.Helper()
	y, err := NewRecovery(s.config, testSigner(crypto.ClusterID{1}, 1), s.at)
	for i := 0; err == nil && i < len(s.records); i++ {
		err = y.Take(&s.records[i])
	}
	if err != nil {
		s.t.Fatalf("the replica failed to start: %v", err)
	}
	s.Replica = y.Replica()
	s.step(Input{Kind: InStart})
}

// step gives the replica an input, and makes its records durable at once.
func (s *restartable) step(in Input) (sends []Send) {
	for {
		var out Effects
		s.Step(&in, &out)
		s.records, sends = append(s.records, out.Records...), append(sends, out.Sends...)
		if out.K == 0 {
			return sends
		}
		in = Input{Kind: InDurable, K: out.K}
	}
}

func (s *restartable) hear(m message.Status, from ...message.ReplicaID) {
	for _, i := range from {
		s.step(Input{Kind: InMessage, From: i, Msg: &m})
	}
}

// signedStart returns the proof that the given epoch began after batch 64*epoch.
func signedStart(epoch, nonce uint64, signers ...message.ReplicaID) *message.EpochStart {
	m := startOf(nonce)
	n := 64 * epoch
	m.Epoch.Number, m.Epoch.Boundary, m.State, m.Certificate.Votes = epoch, n, message.State{Epoch: epoch - 1, N: n}, nil
	for _, i := range signers {
		m.Certificate.Votes = append(m.Certificate.Votes, message.Checkpoint{Epoch: epoch - 1, Replica: i, N: n, Boundary: n})
	}
	return m
}

// TestSection5_6_WhoIsNewInALaterEpoch has a replica without votes enter epoch 1. It must reach the same conclusion
// whether or not it restarts before its peers answer.
func TestSection5_6_WhoIsNewInALaterEpoch(t *testing.T) {
	proof := signedStart(1, 0, 0, 2, 3)
	for name, tt := range map[string]struct {
		edit         func(*Config)
		records      []Record
		proof        *message.EpochStart
		lacksState   bool
		seen, unseen []message.ReplicaID
		want         message.ReplicaStatus
	}{
		"a quorum has seen no vote": {proof: proof, unseen: []message.ReplicaID{0, 2}, want: message.Normal},
		"one liar claims a vote": {
			proof: proof, seen: []message.ReplicaID{3}, unseen: []message.ReplicaID{0, 2}, want: message.Normal,
		},
		"its file says that the cluster ran": {
			edit: func(c *Config) { c.Invited = true }, proof: proof,
			unseen: []message.ReplicaID{0, 2}, want: message.Normal,
		},
		"too few have answered": {proof: proof, unseen: []message.ReplicaID{0}, want: message.Starting},
		"it lacks the first state": {
			proof: proof, lacksState: true, unseen: []message.ReplicaID{0, 2, 3}, want: message.Starting,
		},
		"f+1 have seen a vote": {
			proof: proof, seen: []message.ReplicaID{0, 2}, unseen: []message.ReplicaID{3}, want: message.Learner,
		},
		"it has signed the proof": {
			proof: signedStart(1, 0, 0, 1, 2), unseen: []message.ReplicaID{0, 2, 3}, want: message.Learner,
		},
		"another disk has rejoined": {
			proof: signedStart(1, 7, 0, 2, 3), unseen: []message.ReplicaID{0, 2, 3}, want: message.Learner,
		},
		"it has recorded a loss": {
			records: []Record{{Kind: RecJoined}, {Kind: RecLost}}, proof: proof,
			unseen: []message.ReplicaID{0, 2, 3}, want: message.Learner,
		},
		"it has set damaged data aside": {
			edit: func(c *Config) { c.Invited, c.SetAside = true, true }, proof: proof,
			unseen: []message.ReplicaID{0, 2, 3}, want: message.Learner,
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, restart := range []bool{false, true} {
				at := Restored{N: 64}
				if tt.lacksState {
					at.N = 0
				}
				s := startWith(t, tt.edit, at, tt.records...)
				s.step(Input{Kind: InEpochStart, Epoch: tt.proof})
				if restart {
					s.start()
				}
				s.hear(message.Status{Status: message.Normal, SeenYou: true}, tt.seen...)
				s.hear(message.Status{Status: message.Normal}, tt.unseen...)
				if s.Epoch() != 1 || s.status != tt.want {
					t.Errorf("restart=%t: the replica is %s in epoch %d, want %s in epoch 1",
						restart, s.status, s.Epoch(), tt.want)
				}
				s.start()
				if s.restart.restored != (tt.want == message.Normal) && s.status != message.Learner {
					t.Errorf("restart=%t: after another start, the replica is %s with restored=%t; want restored only if it has voted",
						restart, s.status, s.restart.restored)
				}
			}
		})
	}
}

// TestSection5_6_AnInvitedReplicaBelievesOnlyPeersThatTakePart covers the epoch that comes from the configuration
// file, for which there is no proof to show who has voted.
func TestSection5_6_AnInvitedReplicaBelievesOnlyPeersThatTakePart(t *testing.T) {
	for name, tt := range map[string]struct {
		executed    uint64
		setAside    bool
		peers, want message.ReplicaStatus
	}{
		"the others run":                {executed: 64, peers: message.Normal, want: message.Normal},
		"the others are empty, too":     {executed: 64, peers: message.Starting, want: message.Learner},
		"it has not fetched the state":  {peers: message.Normal, want: message.Learner},
		"it has set damaged data aside": {executed: 64, setAside: true, peers: message.Normal, want: message.Learner},
	} {
		s := startWith(t, func(c *Config) { c.Invited, c.SetAside = true, tt.setAside }, Restored{N: tt.executed})
		s.hear(message.Status{Status: tt.peers}, 0, 2, 3)
		if s.status != tt.want {
			t.Errorf("%s: the status is %s, want %s", name, s.status, tt.want)
		}
	}
}

// TestSection5_6_WhoHasVotedIsRememberedAcrossEpochs has the replica receive a vote from replica 0, and find a vote
// from replica 2 in a proof. Replica 3 never votes.
func TestSection5_6_WhoHasVotedIsRememberedAcrossEpochs(t *testing.T) {
	s := startWith(t, nil, Restored{}, Record{Kind: RecJoined})
	s.step(Input{Kind: InMessage, From: 0, Msg: &message.Prepare{N: 1, Digest: crypto.Digest{1}}})
	s.step(Input{Kind: InEpochStart, Epoch: signedStart(1, 0, 2)})
	s.step(Input{Kind: InEpochStart, Epoch: signedStart(2, 0, 1)})
	for _, when := range []string{"before a restart", "after a restart"} {
		for peer, want := range map[message.ReplicaID]bool{0: true, 2: true, 3: false} {
			got := s.step(Input{Kind: InConnected, From: peer})[0].Msg.(*message.Status)
			if got.SeenYou != want || got.HighestVote != (message.PQ{}) {
				t.Errorf("%s, replica %d is sent %+v; want SeenYou=%t and no vote of this epoch", when, peer, got, want)
			}
		}
		s.start()
	}
}

// TestSection5_5_ACopyFromBeforeARejoinChecksItsVotes restores a disk that has the nonce of an incarnation but none
// of its votes.
func TestSection5_5_ACopyFromBeforeARejoinChecksItsVotes(t *testing.T) {
	s := startWith(t, nil, Restored{N: 64}, Record{Kind: RecLost}, Record{Kind: RecRejoin, View: 7})
	s.step(Input{Kind: InEpochStart, Epoch: signedStart(1, 7, 0, 2, 3)})
	s.hear(message.Status{Status: message.Normal, HighestVote: message.PQ{N: 65, View: 401}}, 0, 2)
	if s.status != message.Learner {
		t.Errorf("f+1 peers hold a vote that the replica has lost, but its status is %s", s.status)
	}
}

// TestANewViewAfterTheRecordOfTheNextEpochIsVoid reads a log as earlier releases wrote it.
func TestANewViewAfterTheRecordOfTheNextEpochIsVoid(t *testing.T) {
	s := startWith(t, nil, Restored{N: 64},
		Record{Kind: RecEpoch, N: 64, View: 1, Replica: 1, Selected: true, Msg: startOf(0)},
		Record{Kind: RecNewView, View: 1, Msg: &message.NewView{View: 1}})
	if s.View() != 401 {
		t.Errorf("the view is %d, want the first one of epoch 1", s.View())
	}
}

// rejoinGroup returns replica 3's request for its second incarnation. The signature is the same for every nonce.
func rejoinGroup(t *testing.T, nonce uint64) request.GroupView {
	t.Helper()
	g, err := (&request.Rejoin{Replica: 3, Incarnation: 2, Nonce: nonce}).Group(
		func([]byte) []byte { return make([]byte, request.GroupSignatureSize) })
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// TestOneRequestToRejoinDoesNotStandForAnother checks that a request to rejoin, whether relayed or executed, is not
// mistaken for another one with the same number and signature.
func TestOneRequestToRejoinDoesNotStandForAnother(t *testing.T) {
	s := startWith(t, nil, Restored{}, Record{Kind: RecJoined})
	s.hear(message.Status{Status: message.Normal}, 0, 2)
	for _, nonce := range []uint64{1, 2, 1} {
		s.step(Input{Kind: InMessage, From: 3, Msg: &message.Relay{Group: rejoinGroup(t, nonce)}})
	}
	for _, step := range []struct {
		executed uint64
		left     int
	}{{9, 2}, {1, 1}, {2, 0}} {
		s.removeExecuted(&message.Batch{Groups: []request.GroupView{rejoinGroup(t, step.executed)}}, []int{0})
		if s.pend.requests != step.left || len(s.pend.clients) != step.left {
			t.Errorf("after nonce %d, %d requests of %d clients are pending, want %d",
				step.executed, s.pend.requests, len(s.pend.clients), step.left)
		}
	}
}

// TestPendingRequestsAreForwardedInAnEpochThatIsEnteredWithoutItsState checks that the epoch's first primary
// receives the pending requests. Otherwise this replica would suspect it of ignoring them.
func TestPendingRequestsAreForwardedInAnEpochThatIsEnteredWithoutItsState(t *testing.T) {
	s := startWith(t, nil, Restored{}, Record{Kind: RecJoined})
	s.hear(message.Status{Status: message.Normal}, 0, 2)
	s.step(Input{Kind: InMessage, From: 3, Msg: &message.Relay{Group: rejoinGroup(t, 1), Watch: true}})
	next := signedStart(2, 0, 0, 2, 3)
	s.step(Input{Kind: InEpochStart, Epoch: next})
	s.step(Input{Kind: InStateInstalled, State: &next.State, Executed: &Executed{}})
	s.hear(message.Status{Status: message.Normal}, 0)
	sends := s.step(Input{Kind: InMessage, From: 2, Msg: &message.Status{Status: message.Normal}})
	if !slices.ContainsFunc(sends,
		func(x Send) bool { _, relay := x.Msg.(*message.Relay); return relay && x.To == s.primary() }) {
		t.Errorf("the replica has status %s and has not forwarded the request to replica %d", s.status, s.primary())
	}
}

func TestSection5_6_AnInvitedReplicaThatJoinedAtACheckpointIsNoFounder(t *testing.T) {
	stable := Record{Kind: RecStable, N: 64, Certificate: &message.Certificate{Votes: []message.Checkpoint{{N: 64}}}}
	s := startWith(t, func(c *Config) { c.Invited = true }, Restored{}, stable, Record{Kind: RecJoined})
	if s.mayReplay() {
		t.Error("the replica has lost the state that it fetched, and would execute the first batches under its own file")
	}
}

func TestSection5_6_AFounderDoesNotCountAPeerThatMayNotFound(t *testing.T) {
	s := startWith(t, nil, Restored{})
	s.hear(message.Status{Status: message.Starting}, 0)
	s.hear(message.Status{Status: message.Starting, MayNotFound: true}, 2)
	if s.status != message.Starting {
		t.Errorf("the status is %s, want starting", s.status)
	}

	s.hear(message.Status{Status: message.Starting}, 3)
	if s.status != message.Normal {
		t.Errorf("with three founders, the status is %s, want normal", s.status)
	}
}
