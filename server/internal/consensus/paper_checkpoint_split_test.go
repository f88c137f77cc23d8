package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// One faulty replica out of four cannot cause a split.
func TestASplitIsCertainOnlyWhenNoVoteCanEndIt(t *testing.T) {
	for _, c := range []struct {
		votes string // votes has a letter for each replica's digest, - if it has not voted, or _ if it has no vote.
		split bool
	}{
		{"aab-", false}, {"ab--", false}, {"abc-", true}, {"aabb", true}, {"abcd", true}, {"a---", false},
		{"_aabb", true}, {"a_b_c-", true}, {"_aab-", false},
	} {
		v := ckptVotes{n: 8, split: true}
		for _, digest := range c.votes {
			var m *message.Checkpoint
			if digest != '-' && digest != '_' {
				m = &message.Checkpoint{N: 8, Digest: crypto.Digest{byte(digest)}}
			}
			v.votes = append(v.votes, m)
		}
		r := &Replica{q: protocol.Quorum(4), members: make([]int, 4)}
		r.ckpt.stable, r.ckpt.votes = &message.Certificate{}, []ckptVotes{v}
		if got := r.splitAt(); (got == 8) != c.split {
			t.Errorf("votes %s: splitAt() = %d, want a split: %t", c.votes, got, c.split)
		}
		r.ckpt.stable = &message.Certificate{Votes: []message.Checkpoint{{N: 8}}}
		if got := r.splitAt(); got != 0 {
			t.Errorf("votes %s: splitAt() = %d, want 0 once the checkpoint is stable", c.votes, got)
		}
	}
}
