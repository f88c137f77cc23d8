package crypto

import (
	"crypto/ed25519"
	"fmt"

	"github.com/hdevalence/ed25519consensus"
)

// SignatureSize is the size of an Ed25519 signature in bytes.
const SignatureSize = ed25519.SignatureSize

// PublicKey is an Ed25519 public key.
type PublicKey = ed25519.PublicKey

// Signer signs with one replica's or client's private key.
type Signer struct{ key ed25519.PrivateKey }

// DevelopmentSigner returns a Signer whose key is derived from the cluster ID and a replica's index. Anyone can
// compute that key, so it authenticates nothing. It is meant only for local clusters without key files.
func DevelopmentSigner(c ClusterID, index int) Signer {
	seed := c.Hash("pbft1/devkey\x00", AppendU16(nil, uint16(index)))
	return Signer{ed25519.NewKeyFromSeed(seed[:])}
}

// NewSigner returns a Signer for a private key.
func NewSigner(key ed25519.PrivateKey) Signer { return Signer{key} }

// Sign returns the signature of tag || c || canonical.
func (s Signer) Sign(c ClusterID, tag Tag, canonical []byte) (sig [SignatureSize]byte) {
	copy(sig[:], ed25519.Sign(s.key, SignedBytes(c, tag, canonical)))
	return sig
}

// Public returns the public key that verifies s's signatures.
func (s Signer) Public() PublicKey { return s.key.Public().(ed25519.PublicKey) }

// Verify verifies a signature by the rules of ZIP-215: it uses the cofactored equation, requires s to be below the
// group order, and accepts non-canonical points. All replicas must apply the same rules, whether they verify
// signatures singly or in batches, and crypto/ed25519 gives different results for some crafted signatures.
func Verify(key PublicKey, c ClusterID, tag Tag, canonical, sig []byte) error {
	if len(key) != ed25519.PublicKeySize {
		return fmt.Errorf("public key has %d bytes, but must have %d", len(key), ed25519.PublicKeySize)
	}
	if !ed25519consensus.Verify(key, SignedBytes(c, tag, canonical), sig) {
		return fmt.Errorf("signature does not verify")
	}
	return nil
}

// SignedBytes returns the bytes that a signature of canonical covers, for callers that verify signatures in batches.
func SignedBytes(c ClusterID, tag Tag, canonical []byte) []byte {
	return append(c.AppendPrefix(make([]byte, 0, len(tag)+len(c)+len(canonical)), tag), canonical...)
}
