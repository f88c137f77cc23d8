package sim

import (
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Each replica follows the chain of proofs with the production epochproof.Follower. This file stands in for the
// code that drives the follower in production: membership.Keeper, the ProofService of package transport, and
// the handover by a removed replica in package replica.

// anchorOf returns the trust anchor of a replica that has nothing but a configuration file.
func (w *world) anchorOf(file settings) epochproof.Anchor {
	p := must(w.settle(file))
	a := epochproof.NewAnchor(&p)
	a.Check = w.keys.check
	return a
}

// loadProofs initialises the follower from the replica's configuration file, the proofs on its disk, and the
// epoch in its log.
func (h *host) loadProofs() {
	h.follower = epochproof.Follower{Anchor: h.w.anchorOf(h.file)}
	if h.disk != nil && len(h.disk.proofs) > 0 {
		h.addProof(h.disk.proofs.Latest())
		h.follower.Chain = h.disk.proofs
	}
	if m := h.core.EpochStart(); m != nil {
		h.addProof(m)
		h.storeProofs()
		h.adoptKey(m)
	}
}

// addProof adds a proof that the replica has made itself, or has read from its disk.
func (h *host) addProof(m *message.EpochStart) {
	if err := h.follower.Add(m); err != nil && h.liar == nil {
		h.w.check.fail("I21", "replica %d cannot use its own proof: %v", h.id, err)
	}
}

// storeProofs writes the chain to the disk if it has gained a proof that changes the settings or the voters.
func (h *host) storeProofs() {
	gained := func(m *message.EpochStart) bool { return epochproof.Changes(m) && !h.disk.proofs.Has(m.Number()) }
	if h.disk != nil && slices.ContainsFunc(h.follower.Chain, gained) {
		h.disk.proofs = h.follower.Chain
	}
}

// hear handles proofs from the holder of a key, along with the latest epoch that the holder claims to know.
func (h *host) hear(from crypto.PublicKey, epoch uint64, proofs epochproof.Chain) {
	h.follower.Hear(from, proofs)
	h.follower.HearEpoch(from, epoch)
	h.storeProofs()
	h.followProofs()
}

// followProofs tells the core if a later epoch is proven.
func (h *host) followProofs() {
	if m := h.follower.Chain.Latest(); numberOf(m) > h.core.Epoch() {
		h.learnEpoch(m)
	}
}

// withholdsProofs reports whether the replica refuses to pass proofs on. Liars refuse in plans that change the
// configuration, in order to test that one correct peer is enough.
func (h *host) withholdsProofs() bool { return h.liar != nil && h.w.plan.Members.Changes > 0 }

// servesProofs reports whether the replica's process is running, if only to hand over its proof.
func (h *host) servesProofs() bool {
	return h.pauses == 0 && (!h.down || (h.leaving && h.power.outages == 0))
}

// exchangeProofs periodically makes every replica call the peers to which it has no link. If the
// configuration never changes, hellos are enough and it does nothing.
func (w *world) exchangeProofs() {
	if w.plan.Members.Changes == 0 {
		return
	}
	for _, h := range w.hosts {
		if h.leaving && h.follower.Spread(h.core.Epoch()) {
			h.trace("has handed its proof over")
			w.cover.add("proofs handed over")
			h.leaving = false
		}
		if h.servesProofs() {
			h.callPeers()
		}
	}
	w.forgeProofs()
	w.after(tick+w.randomDelay(w.plan.Retry), w.exchangeProofs)
}

// callPeers exchanges proofs with the peers that the replica knows and has no link to. If its chain
// has gaps, it asks each peer once for the whole chain.
func (h *host) callPeers() {
	complete := h.follower.Chain.Complete()
	for i, key := range h.follower.Anchor.Keys {
		peer := h.w.hosts[i]
		wantAll := !complete && h.askedAll&(1<<i) == 0
		if peer == h || key == nil || (h.hasLink(peer) && !wantAll) {
			continue
		}
		after := h.follower.Anchor.Epoch
		if wantAll {
			after = 0
		}
		h.callProofs(peer, after, nil, func(theirs uint64) {
			if wantAll {
				h.askedAll |= 1 << i
			}
			if missing := h.follower.Chain.After(theirs); len(missing) > 0 && !h.withholdsProofs() {
				h.callProofs(peer, h.follower.Anchor.Epoch, missing, func(uint64) {})
			}
		})
	}
}

// callProofs delivers proofs to a peer, and asks for the peer's proofs of the epochs that follow after. If the
// answer arrives, it calls done with the epoch that the peer claims to know.
func (h *host) callProofs(peer *host, after uint64, deliver epochproof.Chain, done func(theirs uint64)) {
	w := h.w
	boot := h.boot
	number := h.key
	key := h.publicKey()
	epoch := h.claimedEpoch()

	w.net.transmit(h.id, peer.id, func() {
		if !peer.servesProofs() {
			return
		}

		peer.hear(key, epoch, deliver)
		var proofs epochproof.Chain
		if peer.knowsKey(h.id, number) && !peer.withholdsProofs() {
			proofs = peer.follower.Chain.After(after)
		}

		theirKey := peer.publicKey()
		theirs := peer.claimedEpoch()
		w.net.transmit(peer.id, h.id, func() {
			if h.boot == boot && h.servesProofs() {
				w.cover["proofs fetched"] += len(proofs)
				h.hear(theirKey, theirs, proofs)
				done(theirs)
			}
		})
	})
}

// claimedEpoch returns the latest epoch that the replica claims to know. A liar claims to know every epoch,
// in the hope that a removed replica stops too soon.
func (h *host) claimedEpoch() uint64 {
	if h.liar != nil {
		return math.MaxUint32
	}
	return h.follower.Anchor.Epoch
}

// knowsKey reports whether the replica recognises a key as a current or former key of a peer.
func (h *host) knowsKey(peer int, number byte) bool {
	has := func(s settings) bool { return s != nil && s[peer] == number }
	return has(h.file) || slices.ContainsFunc(h.follower.Chain, func(m *message.EpochStart) bool {
		return has(m.File) || has(m.Epoch.Settings) || (m.Before != nil && has(m.Before.Settings))
	})
}
