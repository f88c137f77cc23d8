package request

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Receipt states that a request was executed, and with what result. Replicas sign receipts on demand. The signatures
// of f+1 replicas prove the statement to anyone who knows their keys (extensions.md section 11).
type Receipt struct {
	Epoch  uint64 // the epoch in which the receipt was signed
	Client string
	Number uint64
	Kind   Kind
	Op     []byte
	N      uint64        // the sequence number of the batch that executed the request
	Result crypto.Digest // the digest of the result; see ClusterID.ValueDigest and LacksResult
}

// LacksResult reports whether the digest in a receipt's tombstone is all zeros, which means that the signers lack
// the result.
func LacksResult(digest []byte) bool { return slices.Equal(digest, new(crypto.Digest)[:]) }

// ReceiptSignature is the signature of one replica.
type ReceiptSignature struct {
	Replica   int
	Signature []byte
}

// Append appends the canonical bytes, which replicas sign.
func (r *Receipt) Append(b []byte, c crypto.ClusterID) []byte {
	b = crypto.AppendU64(b, r.Epoch)
	b = crypto.AppendString(b, r.Client)
	b = crypto.AppendU64(b, r.Number)
	b = crypto.AppendU64(b, r.N)
	op := c.Hash(crypto.TagRequest, []byte{byte(r.Kind)}, r.Op)
	b = append(b, op[:]...)
	b = append(b, byte(StatusOK))
	return append(b, r.Result[:]...)
}

// Sign signs the receipt as a replica.
func (r *Receipt) Sign(s crypto.Signer, c crypto.ClusterID) [crypto.SignatureSize]byte {
	return s.Sign(c, crypto.TagReply, r.Append(nil, c))
}

// Verify returns the replicas whose signatures are valid, in ascending order, and an error if there are fewer than
// f+1 of them. keys holds the keys of all replicas by index, with nil for those that have been removed.
func (r *Receipt) Verify(
	c crypto.ClusterID, keys []crypto.PublicKey, list []ReceiptSignature,
) (signers []int, err error) {
	signed := r.Append(nil, c)
	var valid quorum.Set
	var errs []error
	for _, s := range list {
		if s.Replica < 0 || s.Replica >= len(keys) || keys[s.Replica] == nil {
			errs = append(errs, fmt.Errorf("replica %d is not in the configuration", s.Replica))
		} else if err := crypto.Verify(keys[s.Replica], c, crypto.TagReply, signed, s.Signature); err != nil {
			errs = append(errs, fmt.Errorf("replica %d: the %w", s.Replica, err))
		} else {
			valid = valid.With(s.Replica)
		}
	}
	signers = slices.Collect(valid.All())
	if all := KeyHolders(keys); !all.Vouch(valid) {
		errs = append(errs, fmt.Errorf("there are valid signatures from %d different replicas, but %d are needed",
			len(signers), all.WeakQuorum()))
		return signers, errors.Join(errs...)
	}
	return signers, nil
}

// KeyHolders returns the replicas that have a key, treating all of them as voters.
func KeyHolders(keys []crypto.PublicKey) quorum.Voters {
	var holders []int
	for i, key := range keys {
		if key != nil {
			holders = append(holders, i)
		}
	}
	return quorum.NewVoters(holders...)
}
