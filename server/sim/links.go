package sim

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/trust"
	"github.com/pbft-go/pbft/server/message"
)

// Links follow the rules of package transport. Two replicas can connect only if each knows the key
// that the other one shows, and they exchange messages only if they are in the same epoch. Replicas
// without a link bring each other up to date as proofs.go describes.

// settingsIn returns the settings that the replica has in the epoch that began with m.
func (h *host) settingsIn(m *message.EpochStart) settings {
	if m == nil || m.Epoch.Settings == nil {
		return h.file
	}
	return m.Epoch.Settings
}

// adoptKey moves on to the replica's key in the epoch that began with m. The key before it is
// destroyed, so the replica does not return to it even with an old copy of its disk.
func (h *host) adoptKey(m *message.EpochStart) { h.key = max(h.key, h.settingsIn(m)[h.id]) }

// publicKey returns the key that the replica shows to its peers.
func (h *host) publicKey() crypto.PublicKey {
	key := h.w.keys.numbered(h.id, h.key)
	return key[:]
}

// canConnect reports whether the replica and a peer, whose epoch began with theirs, know each
// other's keys.
func (h *host) canConnect(peer *host, theirs *message.EpochStart) bool {
	return h.settingsIn(h.core.EpochStart())[peer.id] == peer.key && peer.settingsIn(theirs)[h.id] == h.key
}

// hasLink reports whether the replica has a link to a peer now.
func (h *host) hasLink(peer *host) bool {
	return !h.down && !peer.down && h.core.Epoch() == peer.core.Epoch() && h.canConnect(peer, peer.core.EpochStart())
}

// admits reports whether the replica takes a message that a peer sent in the epoch that began with
// theirs. If the two can connect but are in different epochs, the one that is behind gets the hello
// of the other.
func (h *host) admits(from int, theirs *message.EpochStart) bool {
	own, peer := h.core.EpochStart(), h.w.hosts[from]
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

// hearHello takes the hello of a peer, which has only the proof of its latest epoch.
func (h *host) hearHello(peer *host, m *message.EpochStart) {
	if !h.down && !peer.withholdsProofs() {
		h.hear(peer.publicKey(), m.Number(), trust.Chain{m})
	}
}
