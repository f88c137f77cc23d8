package sim

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/monitor"
)

// epochs holds the proof and the verifier of each epoch that has begun in a run. Epoch i+1 is at index i,
// because epoch 0 needs no proof.
type epochs struct {
	starts    []*message.EpochStart
	verifiers []*message.Verifier
}

func numberOf(m *message.EpochStart) uint64 {
	if m == nil {
		return 0
	}
	return m.Number()
}

// epochOf returns the epoch that sequence number n belongs to, judging by the epochs that have begun so far.
func (w *world) epochOf(n uint64) (epoch uint64) {
	for _, m := range w.epochs.starts {
		if n > m.State.N {
			epoch = m.Number()
		}
	}
	return epoch
}

func (w *world) nullDigest(n uint64) crypto.Digest { return clusterID.NullDigest(w.epochOf(n), n) }

// verifierOf returns the verifier for the signatures of an epoch, or nil.
func (w *world) verifierOf(epoch uint64) *message.Verifier {
	switch {
	case epoch == 0:
		return &w.verifier.Verifier
	case epoch <= uint64(len(w.epochs.verifiers)):
		return w.epochs.verifiers[epoch-1]
	}
	return nil
}

// verifyEpoch verifies the proof of an epoch against the true keys of the previous epoch. It records the
// epoch if it is new.
func (w *world) verifyEpoch(m *message.EpochStart) error {
	by := w.verifierOf(m.State.Epoch)
	if by == nil {
		return fmt.Errorf("epoch %d never began", m.State.Epoch)
	}
	v, err := by.EpochStart(m)
	if err == nil && m.Number() == uint64(len(w.epochs.starts))+1 {
		w.epochs.starts = append(w.epochs.starts, m)
		w.epochs.verifiers = append(w.epochs.verifiers, v)
	}
	return err
}

// BeginEpoch checks and stores the proof of the epoch that the replica enters, and reconnects the replica to
// its peers.
func (h loopEnv) BeginEpoch(m *message.EpochStart) {
	if err := h.w.verifyEpoch(m); err != nil {
		h.w.check.fail("I21", "replica %d entered an epoch without a valid proof: %v", h.id, err)
	}
	h.w.check.beganEpoch(h.host, m)
	h.exec.Members = h.core.Info().Members
	h.detector = monitor.NewDissentDetector(h.core, h.blame)
	h.addProof(m)
	h.storeProofs()
	h.enterMembers(m)
	h.reconnect()
}

// learnEpoch checks that a proof which the replica has accepted is genuine (I21), and passes it to the core.
func (h *host) learnEpoch(m *message.EpochStart) {
	if h.down {
		return
	}
	if err := h.w.verifyEpoch(m); err != nil {
		h.w.check.fail("I21", "replica %d has an invalid proof of epoch %d: %v", h.id, m.Number(), err)
		return
	}
	h.enqueueInput(consensus.Input{Kind: consensus.InEpochStart, Epoch: m})
}

// groupSigner returns the function with which a replica signs a request to rejoin.
func (k *keys) groupSigner(key secret) func([]byte) []byte {
	return func(signed []byte) []byte {
		sig := k.sign(key, crypto.TagGroup, signed)
		return append(make([]byte, request.GroupSignatureSize-len(sig)), sig[:]...)
	}
}

// rejoinSigned reports whether a replica signed a request to rejoin.
func (k *keys) rejoinSigned(_ int, key crypto.PublicKey, g *request.GroupView) bool {
	if len(key) == 0 {
		return false
	}
	sig := k.sign(secret(key), crypto.TagGroup, g.Signed())
	return string(g.Signature[len(g.Signature)-len(sig):]) == string(sig[:])
}

// signedByReplica reports whether a replica signed a request to rejoin with any of its keys. The engine
// decides which key is valid when it executes the request.
func (k *keys) signedByReplica(replica int, g *request.GroupView) bool {
	for number := byte(1); number <= maxChanges+1; number++ {
		key := k.numbered(replica, number)
		if k.rejoinSigned(replica, key[:], g) {
			return true
		}
	}
	return false
}
