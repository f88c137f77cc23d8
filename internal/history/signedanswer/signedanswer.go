// Package signedanswer defines the bytes that replicas sign for an answer, and when to believe them
// (docs/audit.md#receipts).
package signedanswer

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// Tag begins the signed bytes of an answer.
	Tag crypto.Tag = "pbft1/answer\x00"
	// NonceSize is the size of a nonce, in bytes.
	NonceSize = 16
)

// Feeds maps each subject whose result is a page to its feed.
var Feeds = map[pbftv1.Subject]feed.Kind{
	pbftv1.Subject_SUBJECT_LOG: feed.Log, pbftv1.Subject_SUBJECT_EVENTS: feed.Events,
	pbftv1.Subject_SUBJECT_CHANGES: feed.Changes,
}

// IsForMirrors reports whether a subject is one of the three that a mirror uses, or the writes of a key, which are read
// in the same way.
func IsForMirrors(s pbftv1.Subject) bool {
	mirrors := s >= pbftv1.Subject_SUBJECT_CHANGES && s <= pbftv1.Subject_SUBJECT_POSITION
	return mirrors || s == pbftv1.Subject_SUBJECT_WRITES
}

// QuestionDigest returns what the token for a question has in place of a replica's key.
func QuestionDigest(c crypto.ClusterID, q *pbftv1.ProveRequest) []byte {
	number := crypto.AppendU64(nil, q.GetNumber())
	digest := c.Hash("pbft1/question\x00", []byte{byte(q.GetSubject())}, q.GetNonce(), number, q.GetOp())
	return digest[:]
}

// VotersDigest returns the digest of the indexes and keys of an anchor's voters. Signers commit to it, so that a relay
// cannot keep a verifier trusting retired keys by withholding the proofs of later epochs.
func VotersDigest(a epochproof.Anchor) []byte {
	var b []byte
	for i := range quorum.SetOf(a.Voters...).All() {
		b = append(crypto.AppendU32(b, uint32(i)), a.Keys[i]...)
	}
	digest := a.Cluster.Hash("pbft1/voters\x00", b)
	return digest[:]
}

// Statement returns the part of the signed bytes that is the same for all signers.
func Statement(c crypto.ClusterID, a *pbftv1.Answer) []byte {
	b := crypto.AppendU32(crypto.AppendU64(nil, a.GetEpoch()), a.GetVoters())
	b = slices.Concat(b, a.GetVotersDigest(), []byte{byte(a.GetSubject())}, a.GetNonce())
	op := c.ValueDigest(a.GetOp())
	signed, _ := signedResult(a)
	result := c.ValueDigest(signed)
	return slices.Concat(crypto.AppendString(b, a.GetCaller()), op[:], result[:])
}

// Dated returns what a replica signs for a statement, given its last executed batch and its agreed time.
func Dated(statement []byte, n uint64, timeUS int64) []byte {
	return crypto.AppendU64(crypto.AppendU64(slices.Clip(statement), n), uint64(timeUS))
}

// FitsJSON reports whether every JSON parser reads a signature's numbers exactly. A faulty signer could otherwise spoil
// a proof for browsers.
func FitsJSON(n uint64, timeUS int64) bool { return max(n, uint64(timeUS)) < 1<<53 }

// Needed returns the number of signatures that an answer needs. The answer's own count of the voters can only raise
// it, which protects a verifier that has not heard that the cluster has grown.
func Needed(trusted epochproof.Anchor, a *pbftv1.Answer) int {
	voters := quorum.Everybody(max(len(trusted.Voters), int(min(a.GetVoters(), protocol.MaxReplicas))))
	paged := Feeds[a.GetSubject()] != 0 || IsForMirrors(a.GetSubject())
	entries := paged && bytes.HasPrefix(a.GetResult(), []byte{pageEntries})

	// Replicas do not refill changes, so a quorum may never agree on a gap in them. A gap only makes a mirror copy afresh.
	lost := a.GetSubject() == pbftv1.Subject_SUBJECT_CHANGES && bytes.HasPrefix(a.GetResult(), []byte{pageGap})
	numbers := a.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME || a.GetSubject() == pbftv1.Subject_SUBJECT_PROGRESS ||
		a.GetSubject() == pbftv1.Subject_SUBJECT_GROUP
	if entries || lost || numbers || IsReceipt(a.GetSubject()) {
		// These statements stay true, so the signers may lag. As for a receipt, newcomers count towards f, so that forgers
		// cannot lower it by ending the chain early.
		return max(voters.WeakQuorum(), request.KeyHolders(trusted.Keys).WeakQuorum())
	}
	return voters.Quorum()
}

// Matches reports whether x responds to the question q of the given caller, and holds nothing else.
func Matches(x *pbftv1.ProveResponse, q *pbftv1.ProveRequest, caller string) bool {
	a := x.GetAnswer()
	r := x.GetReceipt()
	if q.GetSubject() == pbftv1.Subject_SUBJECT_RECEIPT {
		return a == nil && r.GetClient() == string(q.GetOp()) && r.GetNumber() == q.GetNumber()
	}
	if q.GetSubject() == pbftv1.Subject_SUBJECT_DATED_RECEIPT && numberIn(a) != q.GetNumber() {
		return false
	}
	return r == nil && a.GetSubject() == q.GetSubject() && bytes.Equal(a.GetNonce(), q.GetNonce()) &&
		bytes.Equal(a.GetOp(), q.GetOp()) && (a.GetCaller() == "" || a.GetCaller() == caller)
}

// Verify returns the valid signatures of an anchor's voters, one for each, or an error if there are too few. A
// caller that may have missed a change of voters must use [VerifySaved].
func Verify(trusted epochproof.Anchor, a *pbftv1.Answer) ([]*pbftv1.AnswerSignature, error) {
	valid, err := ValidSignatures(trusted, a)
	if err != nil {
		return nil, err
	}
	if needed := Needed(trusted, a); len(valid) < needed {
		return nil, fmt.Errorf("there are valid signatures from %d different voters, but %d are needed", len(valid), needed)
	}
	return valid, nil
}

// VerifySaved is like [Verify], but also requires the anchor to have exactly the voters of the answer's epoch. It sorts
// the signatures by replica.
//
// A dated receipt is exempt, as an ordinary one is. It stays true whoever votes, and its holder cannot replace it after
// a change of members, because a new one would prove only a later time.
func VerifySaved(trusted epochproof.Anchor, a *pbftv1.Answer) ([]*pbftv1.AnswerSignature, error) {
	valid, err := Verify(trusted, a)
	if err == nil && !IsReceipt(a.GetSubject()) && !bytes.Equal(a.GetVotersDigest(), VotersDigest(trusted)) {
		return nil, fmt.Errorf("its chain of proofs does not lead from this file to the voters of epoch %d", a.GetEpoch())
	}

	slices.SortFunc(valid, func(a, b *pbftv1.AnswerSignature) int { return int(a.GetReplica()) - int(b.GetReplica()) })
	return valid, err
}

// ValidSignatures is like [Verify], but accepts any number of signatures.
func ValidSignatures(trusted epochproof.Anchor, a *pbftv1.Answer) (valid []*pbftv1.AnswerSignature, err error) {
	c := trusted.Cluster
	switch {
	case !bytes.Equal(a.GetClusterId(), c[:]):
		return nil, fmt.Errorf("it belongs to cluster %.64x, not to cluster %x", a.GetClusterId(), c[:])
	case a.GetSubject() < pbftv1.Subject_SUBJECT_READ, a.GetSubject() > pbftv1.Subject_SUBJECT_WRITES,
		a.GetSubject() == pbftv1.Subject_SUBJECT_RECEIPT,
		len(a.GetNonce()) != NonceSize, len(a.GetVotersDigest()) != len(crypto.Digest{}),
		len(a.GetSignatures()) > protocol.MaxReplicas:
		return nil, errors.New("it has an unknown subject, a nonce or digest of the wrong size, or too many signatures")
	case a.GetSubject() == pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		if _, err := ParseDatedReceipt(c, a); err != nil {
			return nil, err
		}
	}

	statement := Statement(c, a)
	voters := quorum.SetOf(trusted.Voters...)
	for _, s := range a.GetSignatures() {
		i := int(s.GetReplica())
		signed := Dated(statement, s.GetN(), s.GetTimeUs())
		if voters.Has(i) && FitsJSON(s.GetN(), s.GetTimeUs()) &&
			crypto.Verify(trusted.Keys[i], c, Tag, signed, s.GetSignature()) == nil {
			valid = append(valid, s)
			voters = voters.Without(i)
		}
	}
	return valid, nil
}

// SetChain replaces the chain of the receipt in a response, or else that of its answer.
func SetChain(x *pbftv1.ProveResponse, chain epochproof.Chain) {
	var encoded []byte
	if len(chain) > 0 {
		encoded = chain.Append(nil)
	}
	if x.GetReceipt() == nil {
		x.Answer.Chain = encoded
	} else {
		x.Receipt.Chain = encoded
	}
}
