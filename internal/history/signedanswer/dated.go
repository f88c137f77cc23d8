package signedanswer

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
)

// IsReceipt reports whether a subject is that of an ordinary or a dated receipt.
func IsReceipt(s pbftv1.Subject) bool {
	return s == pbftv1.Subject_SUBJECT_RECEIPT || s == pbftv1.Subject_SUBJECT_DATED_RECEIPT
}

// A DatedReceipt is what an answer of SUBJECT_DATED_RECEIPT says. It has a subject of its own, because a page of the
// log would disclose other requests, and a filtered one would prove a false absence.
type DatedReceipt struct {
	Receipt  *pbftv1.Receipt // Receipt has neither signatures nor a chain.
	AgreedUS int64           // AgreedUS is the agreed time of the batch that executed the request.
}

// Encode returns the result of an answer. As in an ordinary receipt, only the digest of the request's result is signed,
// so that replicas agree whether or not they still have the value. The value follows the signed part.
func (d DatedReceipt) Encode(c crypto.ClusterID) []byte {
	r := d.Receipt
	digest := r.GetTombstone().GetDigest()
	if r.GetTombstone() == nil {
		digest = new(c.ValueDigest(r.GetResult()))[:]
	}

	b := crypto.AppendString(crypto.AppendU64(nil, r.GetNumber()), r.GetClient())
	b = crypto.AppendU64(crypto.AppendU64(b, r.GetN()), uint64(d.AgreedUS))
	b = crypto.AppendBytes(append(b, byte(r.GetKind())), r.GetOp())
	return append(crypto.AppendBytes(nil, append(b, digest...)), r.GetResult()...)
}

// signedResult returns the part of an answer's result that the signatures cover, and the rest.
func signedResult(a *pbftv1.Answer) (signed, rest []byte) {
	result := a.GetResult()
	if a.GetSubject() != pbftv1.Subject_SUBJECT_DATED_RECEIPT {
		return result, nil
	}

	in := crypto.NewReader(result)
	signed = in.Bytes()
	return signed, result[len(result)-in.Len():]
}

// numberIn returns the number of the request in a dated receipt.
func numberIn(a *pbftv1.Answer) uint64 {
	signed, _ := signedResult(a)
	return new(crypto.NewReader(signed)).U64()
}

// ParseDatedReceipt decodes an answer of SUBJECT_DATED_RECEIPT. It does not check the signatures.
func ParseDatedReceipt(c crypto.ClusterID, a *pbftv1.Answer) (DatedReceipt, error) {
	signed, value := signedResult(a)
	in := crypto.NewReader(signed)
	r := &pbftv1.Receipt{ClusterId: c[:], Epoch: a.GetEpoch(), Number: in.U64(), Client: string(in.Bytes()), N: in.U64()}
	d := DatedReceipt{Receipt: r, AgreedUS: int64(in.U64())}
	r.Kind = pbftv1.RequestKind(in.U8())
	r.Op = in.Bytes()
	digest := in.Digest()

	switch {
	case in.Done() != nil:
		return DatedReceipt{}, errors.New("its result does not have the form of a dated receipt")
	case c.ValueDigest(value) == digest:
		r.Result = value
	case len(value) == 0:
		r.Tombstone = &pbftv1.Tombstone{Digest: digest[:]}
	default:
		return DatedReceipt{}, errors.New("the request's result is not the one that was signed")
	}
	return d, nil
}

// ExecutedByUS returns the time by which the request of a dated receipt had certainly been executed, given the valid
// signatures that [Verify] has returned. One of the f+1 earliest clocks is that of a correct replica, which read it
// after the execution. Leaving out a signature can therefore only make the time later.
func ExecutedByUS(trusted epochproof.Anchor, a *pbftv1.Answer, valid []*pbftv1.AnswerSignature) int64 {
	var clocks []int64
	for _, s := range valid {
		clocks = append(clocks, s.GetTimeUs())
	}
	slices.Sort(clocks)
	return clocks[Needed(trusted, a)-1]
}

// Wanted returns the number of signatures with which faulty signers cannot make [ExecutedByUS] later than every correct
// clock. That takes 2f+1.
func Wanted(trusted epochproof.Anchor, a *pbftv1.Answer) int {
	return Needed(trusted, a) + protocol.WeakQuorum(len(trusted.Voters)) - 1
}
