package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestARestartedReplicaFollowsOnlyPeersWithItsPast(t *testing.T) {
	own, other := message.NDigest{N: 4, Digest: crypto.Digest{1}}, message.NDigest{N: 4, Digest: crypto.Digest{2}}
	for name, tt := range map[string]struct {
		answers        []message.NDigest // answers are those of replicas 0, 2 and 3.
		committed      uint64            // committed is how far the peers claim to be.
		relinks        bool              // relinks renews the links all the time, as frequent epochs do.
		follows, halts bool
	}{
		"a liar contradicts it":         {answers: []message.NDigest{other, own, own}, follows: true},
		"only a liar confirms it":       {answers: []message.NDigest{other, own}},
		"f+1 contradict it":             {answers: []message.NDigest{other, own, other}, halts: true},
		"nobody has reached the batch":  {committed: 3},
		"nobody has the batch any more": {committed: 64, follows: true},
		"the same, and links change":    {committed: 64, relinks: true, follows: true},
	} {
		s := startWith(t, nil, Restored{N: 4}, Record{Kind: RecJoined})
		s.GuardPast([]message.NDigest{own})
		s.step(Input{Kind: InStart})
		peers := []message.ReplicaID{0, 2, 3}
		for i, e := range tt.answers {
			s.step(Input{Kind: InMessage, From: peers[i], Msg: &message.Committed{Entries: []message.NDigest{e}}})
		}
		for range strangerQueries + 1 {
			for _, peer := range peers {
				if tt.relinks {
					s.step(Input{Kind: InConnected, From: peer})
				}
			}
			s.hear(message.Status{Status: message.Normal, LastCommitted: tt.committed}, peers...)
			s.step(Input{Kind: InTick, Tick: s.tick + s.retryAfter()})
		}
		later := &message.StableCertificate{Certificate: message.Certificate{Votes: []message.Checkpoint{{N: 64}}}}
		s.step(Input{Kind: InMessage, From: 2, Msg: later})
		if follows, halts := s.h == 64, s.status == message.Halted; follows != tt.follows || halts != tt.halts {
			t.Errorf("%s: follows=%t and halts=%t, want %t and %t", name, follows, halts, tt.follows, tt.halts)
		}
	}
}
