package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestAnInstalledStateIsNotJudgedByTheOneThatItReplaced(t *testing.T) {
	l := newLab(t, 4, 3, nil)
	c := &l.Replica.c
	certify := func(s *message.State) {
		m := &message.StableCertificate{}
		for i := range message.ReplicaID(3) {
			vote := message.Checkpoint{
				Replica: i, Incarnation: c.Incarnation, N: s.N, Digest: message.CheckpointDigest(c.Cluster, s),
			}
			m.Certificate.Votes = append(m.Certificate.Votes, vote)
		}
		l.do(Input{Kind: InMessage, From: 1, Msg: m})
	}
	right := &message.State{N: c.Interval}
	certify(right)
	l.do(Input{Kind: InCheckpointReady, State: &message.State{N: right.N, HistorySize: 1}})
	if !l.Verdict().Diverged {
		t.Fatal("the replica trusts a state that differs from the certificate")
	}
	l.do(Input{Kind: InStateInstalled, State: right, Executed: &Executed{N: right.N}})
	certify(&message.State{N: 2 * c.Interval})
	if v := l.Verdict(); v.Diverged {
		t.Errorf("after the next certificate, the verdict on the certified state is %+v, want no divergence", v)
	}
}
