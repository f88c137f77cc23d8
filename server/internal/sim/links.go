package sim

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Links follow the rules of package transport. Two replicas can connect only if each knows the key that the
// other presents, and they exchange messages only if they are in the same epoch. Replicas without a link
// bring each other up to date as described in proofs.go.

// settingsIn returns the settings that the replica has in the epoch that began with m.
func (h *host) settingsIn(m *message.EpochStart) settings {
	if m == nil || m.Epoch.Settings == nil {
		return h.file
	}
	return m.Epoch.Settings
}

// adoptKey switches to the replica's key for the epoch that began with m. The previous key is destroyed, so
// the replica never returns to it, even if it restarts from an old copy of its disk.
func (h *host) adoptKey(m *message.EpochStart) { h.key = max(h.key, h.settingsIn(m)[h.id]) }

// publicKey returns the key that the replica presents to its peers.
func (h *host) publicKey() crypto.PublicKey {
	key := h.w.keys.numbered(h.id, h.key)
	return key[:]
}

// canConnect reports whether the replica and a peer know each other's keys. theirs is the proof of the peer's
// epoch.
func (h *host) canConnect(peer *host, theirs *message.EpochStart) bool {
	return h.settingsIn(h.core.EpochStart())[peer.id] == peer.key && peer.settingsIn(theirs)[h.id] == h.key
}

// hasLink reports whether the replica has a link to a peer now.
func (h *host) hasLink(peer *host) bool {
	return !h.down && !peer.down && h.core.Epoch() == peer.core.Epoch() && h.canConnect(peer, peer.core.EpochStart())
}

// admits reports whether the replica accepts a message from a peer. theirs is the proof of the epoch in which
// the peer sent it. If the two can connect but are in different epochs, the one that is behind receives the
// other's hello.
func (h *host) admits(from int, theirs *message.EpochStart) bool {
	own := h.core.EpochStart()
	peer := h.w.hosts[from]
	switch {
	case !h.canConnect(peer, theirs):
		h.w.cover.add("messages lost for an unknown key")
	case numberOf(own) == numberOf(theirs):
		return true
	case numberOf(own) < numberOf(theirs):
		h.hearHello(peer, theirs)
	case h.w.now >= h.epochToldAt[from]+tick:
		h.epochToldAt[from] = h.w.now
		h.w.net.transmit(h.id, from, func() { peer.hearHello(h, own) })
	}
	return false
}

// hearHello handles a peer's hello, which carries only the proof of the peer's latest epoch.
func (h *host) hearHello(peer *host, m *message.EpochStart) {
	if !h.down && !peer.withholdsProofs() {
		h.hear(peer.publicKey(), m.Number(), epochproof.Chain{m})
	}
}

// resetLinks tells the peers that their links to this replica are down, as the kernel does when a process dies.
func (h *host) resetLinks() {
	for _, peer := range h.w.hosts {
		if peer != h && !peer.down && !h.w.net.cut(h.id, peer.id) {
			peer.unlinked |= 1 << h.id
			peer.enqueueInput(consensus.Input{Kind: consensus.InDisconnected, From: message.ReplicaID(h.id)})
		}
	}
}

// noteLink tells the core that its link to a peer is up.
func (h *host) noteLink(peer int) {
	h.unlinked &^= 1 << peer
	h.enqueueInput(consensus.Input{Kind: consensus.InConnected, From: message.ReplicaID(peer)})
}
