package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	// forgedKey is the key number that the forger uses for the keys it makes up.
	forgedKey = 200
	// forgedEpoch is the epoch that a forged proof claims to end. No run gets that far.
	forgedEpoch = 1 << 20
)

// forgeProofs presents a forged proof to the replicas that still trust retired keys. The forger holds the liars'
// keys and the retired keys, but always uses fewer of them than the victim's quorum. (B47)
func (w *world) forgeProofs() {
	if w.latestEpoch() == 0 {
		return
	}
	latest := w.epochs.starts[w.latestEpoch()-1]
	for _, h := range w.hosts {
		if h.down || h.liar != nil {
			continue
		}
		trusted := h.settingsIn(h.follower.Chain.Latest())
		current := h.settingsIn(latest)
		held := slices.DeleteFunc(slices.Clone(h.follower.Anchor.Voters), func(i int) bool {
			return !w.plan.lies(i) && trusted[i] == current[i]
		})
		if !slices.ContainsFunc(held, func(i int) bool { return !w.plan.lies(i) }) {
			continue
		}
		held = held[:min(len(held), h.follower.Anchor.Quorum-1)]
		m := w.forgeProof(trusted, held)
		w.cover.add("lie: B47 proof by retired keys")
		for _, i := range held {
			key := w.keys.numbered(i, trusted[i])
			h.hear(key[:], m.Number(), epochproof.Chain{m})
		}
	}
}

// forgeProof returns an internally consistent proof that leads to the given settings. It is signed with the
// real keys of the replicas in held, and with made-up keys for the others.
func (w *world) forgeProof(to settings, held []int) *message.EpochStart {
	from := slices.Clone(to)
	voters := make([]message.Incarnation, to.replicas())
	for i := range voters {
		if to[i] == 0 {
			continue
		}
		voters[i].Number = message.FirstIncarnation
		if !slices.Contains(held, i) {
			from[i] = forgedKey
		}
	}
	const n = 1 << 30
	m := &message.EpochStart{
		Before: &message.Epoch{Number: forgedEpoch, Config: clusterID.ValueDigest(from), Replicas: voters, Settings: from},
		Epoch: message.Epoch{
			Number: forgedEpoch + 1, Boundary: n, Config: clusterID.ValueDigest(to), Replicas: voters, Settings: to,
		},
	}
	m.State = message.State{
		Epoch: forgedEpoch, N: n,
		ConfigDigest:     m.Before.ConfigDigest(clusterID, crypto.Digest{}),
		NextConfigDigest: m.Epoch.ConfigDigest(clusterID, crypto.Digest{}),
	}
	for i := range voters {
		if from[i] == 0 {
			continue
		}
		v := message.Checkpoint{
			Epoch: forgedEpoch, Replica: message.ReplicaID(i), Incarnation: message.FirstIncarnation,
			N: n, Digest: message.CheckpointDigest(clusterID, &m.State), Boundary: n,
		}
		v.Signature = w.keys.sign(w.keys.numbered(i, from[i]), crypto.TagCheckpoint, v.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}
	return m
}
