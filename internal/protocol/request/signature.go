package request

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/zip215"
)

// GroupSignatureSize is the size of a group's signature in a cluster whose clients have keys. It consists of the
// public key, followed by an Ed25519 signature over the group's signed bytes. Because the key is included, validity
// depends only on the group's bytes, and not on the order in which replicas learn about clients.
const GroupSignatureSize = ed25519.PublicKeySize + crypto.SignatureSize

// SignGroup signs the output of Group.AppendSigned.
func SignGroup(s crypto.Signer, c crypto.ClusterID, signed []byte) (sig [GroupSignatureSize]byte) {
	copy(sig[:], s.Public())
	plain := s.Sign(c, crypto.TagGroup, signed)
	copy(sig[ed25519.PublicKeySize:], plain[:])
	return sig
}

// Signer returns the public key in the group's signature, or nil if there is none. It does not verify the signature.
func (g *GroupView) Signer() crypto.PublicKey {
	if len(g.Signature) != GroupSignatureSize {
		return nil
	}
	return crypto.PublicKey(g.Signature[:ed25519.PublicKeySize])
}

// verifier remembers which client keys are used often, and verifies their signatures faster. It is only a
// cache, so all the replicas in a process can share it.
var verifier zip215.Verifier

// VerifyClient is like [crypto.Verify], but is quicker for a client key that is used often.
func VerifyClient(key crypto.PublicKey, c crypto.ClusterID, tag crypto.Tag, canonical, sig []byte) error {
	signed := zip215.Signed{Key: key, Message: crypto.SignedBytes(c, tag, canonical), Signature: sig}
	if verifier.FirstInvalid([]zip215.Signed{signed}) >= 0 {
		return errors.New("the signature does not verify")
	}
	return nil
}

// VerifyGroups verifies the signatures of groups by the rules of [crypto.Verify]. The error names the first
// invalid one.
func VerifyGroups(c crypto.ClusterID, groups []GroupView) error {
	all := make([]zip215.Signed, len(groups))
	for i := range groups {
		g := &groups[i]
		if g.Signer() != nil {
			message := crypto.SignedBytes(c, crypto.TagGroup, g.Signed())
			all[i] = zip215.Signed{Key: g.Signer(), Message: message, Signature: g.Signature[ed25519.PublicKeySize:]}
		}
	}
	invalid := verifier.FirstInvalid(all)
	if invalid < 0 {
		return nil
	}
	g := &groups[invalid]
	if g.Signer() == nil {
		return fmt.Errorf("the group of client %q has a signature of %d bytes instead of %d",
			g.Client, len(g.Signature), GroupSignatureSize)
	}
	return fmt.Errorf("the group of client %q that starts at number %d has a signature that does not verify",
		g.Client, g.FirstNumber())
}
