package epochproof

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Senders records which replicas have sent each proof, by its digest.
type Senders map[crypto.Digest]quorum.Set

// Extend records the proofs that a replica has sent, and returns c with those that f+1 of a's voters have now sent.
func (s Senders) Extend(c Chain, a Anchor, replica int, proofs Chain) Chain {
	for _, m := range proofs {
		digest := m.Digest(a.Cluster)
		s[digest] = s[digest].With(replica)
		if !quorum.NewVoters(a.Voters...).Vouch(s[digest]) || c.Has(m.Number()) {
			continue
		}
		if _, err := a.Enter(m); err == nil { // The digest does not cover the signatures.
			c = c.With(m)
		}
	}
	return c
}

// Abridge returns the proofs of a verified chain that changed the keys or the voters. An anchor can skip the others, so
// a receipt need not carry them.
func (a Anchor) Abridge(c Chain) Chain {
	return slices.DeleteFunc(slices.Clone(c), func(m *message.EpochStart) bool {
		before, _ := a.at(m.State.Epoch, m.Before, m.File) // Both epochs were parsed when the proof was verified.
		next, _ := a.at(m.Number(), &m.Epoch, nil)
		return sameKeys(before.Keys, next.Keys) && slices.Equal(before.Voters, next.Voters)
	})
}
