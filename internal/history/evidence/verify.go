package evidence

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// These are the subjects of exhibits.
const (
	Checkpoint = "checkpoint"
	ViewChange = "view_change"
	NewView    = "new_view"
	Receipt    = "receipt"
	Read       = "read"
)

var subjects = map[string]struct {
	tag        crypto.Tag
	kind, noun string
	shared     bool // shared is set if all correct replicas give the same answer.
}{
	Checkpoint: {tag: crypto.TagCheckpoint, kind: Checkpoints, noun: "the state after batch", shared: true},
	ViewChange: {tag: crypto.TagViewChange, kind: Views, noun: "its change to view"},
	NewView:    {tag: crypto.TagNewView, kind: Views, noun: "the start of view"},
	Receipt:    {tag: crypto.TagReply, kind: Results, noun: "the outcome of request", shared: true},
	Read:       {tag: signedanswer.Tag, kind: Results, noun: "the result of a read", shared: true},
}

// Accused returns the member against whom an exhibit is directed.
func Accused(x *pbftv1.Exhibit) Member {
	return Member{
		Index: int(x.GetAccused().GetReplica()),
		Key:   x.GetKey(),
	}
}

// KindOf returns the kind of dissent that an exhibit shows.
func KindOf(x *pbftv1.Exhibit) string { return subjects[x.GetSubject()].kind }

// Conclusive reports whether a valid exhibit is enough on its own. One about a checkpoint is not, because an operator
// who abandons a seal or a restore has published a vote that looks the same as those of a running replica. Nor is any
// from a cluster without disks, which starts afresh with the same keys and numbers once all its replicas have stopped.
func Conclusive(x *pbftv1.Exhibit, disks bool) bool { return disks && x.GetSubject() != Checkpoint }

// Verify checks an exhibit against the keys and voters of c, and returns a sentence that says what it proves.
func Verify(c *membership.Cluster, x *pbftv1.Exhibit) (string, error) {
	// Without keys of their own, replicas sign with keys that anybody can derive.
	if m := Accused(x); m.Key == "" || !c.Voters().Has(m.Index) || c.Replicas()[m.Index].Key != m.Key {
		return "", fmt.Errorf("the configuration has no voter %d with the key %.80q", m.Index, m.Key)
	}
	return Prove(c.Anchor(), x)
}

// Prove is like Verify, but ignores the key that the exhibit names.
//
// It takes a quorum to refute a statement, although f+1 voters include a correct one. An application that is not
// deterministic could otherwise split the cluster, and yield evidence against both halves.
func Prove(a epochproof.Anchor, x *pbftv1.Exhibit) (string, error) {
	question, claim, err := open(a, x.GetSubject(), x.GetAccused())
	if err != nil {
		return "", err
	}

	var signers quorum.Set
	var other []byte
	for i, s := range x.GetAgainst() {
		q, says, err := open(a, x.GetSubject(), s)
		switch {
		case err != nil:
			return "", err
		case q != question || bytes.Equal(says, claim):
			return "", fmt.Errorf("the statement of replica %d does not contradict that of the accused", s.GetReplica())
		case (i > 0 && !bytes.Equal(says, other)) || signers.Has(int(s.GetReplica())):
			return "", errors.New("the statements against the accused must be equal, and come from different replicas")
		}
		signers = signers.With(int(s.GetReplica()))
		other = says
	}

	accused := Accused(x).Index
	voters := quorum.NewVoters(a.Voters...)
	switch {
	case signers.Has(accused):
		return fmt.Sprintf("replica %d signed two different statements about %s", accused, question), nil
	case !subjects[x.GetSubject()].shared:
		return "", errors.New("correct replicas may differ on this subject, so it takes two statements of the accused")
	case !voters.Decide(signers):
		return "", fmt.Errorf("%d voters contradict the accused, but it takes %d", signers.Len(), voters.Quorum())
	}
	return fmt.Sprintf("replica %d signed a statement about %s that the replicas %v, a quorum, contradict",
		accused, question, slices.Collect(signers.All())), nil
}

// Valid reports whether a statement is well formed and signed by a voter, so that it can be part of an exhibit.
func Valid(a epochproof.Anchor, subject string, s *pbftv1.SignedStatement) bool {
	_, _, err := open(a, subject, s)
	return err == nil
}

// open verifies a statement, and splits it into a question and the one answer that a correct replica gives to it. The
// question includes the epoch, because a seal may undo batches. That of a receipt also includes the batch, because a
// number can be used again once its client has been forgotten.
func open(a epochproof.Anchor, subject string, s *pbftv1.SignedStatement) (question string, says []byte, err error) {
	about, ok := subjects[subject]
	signer := int(s.GetReplica())
	if !ok || !slices.Contains(a.Voters, signer) {
		return "", nil, fmt.Errorf("the subject %.40q is unknown, or replica %d is not a voter", subject, signer)
	}

	signed := s.GetSigned()
	check := a.Check
	if check == nil {
		check = crypto.Verify
	}
	if err := check(a.Keys[signer], a.Cluster, about.tag, signed, s.GetSignature()); err != nil {
		return "", nil, fmt.Errorf("replica %d: %w", signer, err)
	}

	r := crypto.NewReader(signed)
	switch subject {
	case Read:
		epoch := r.U64()
		r.U32()    // the number of voters
		r.Digest() // the digest of the voters
		asked := r.U8()
		nonce := [2]uint64{r.U64(), r.U64()}
		caller := r.Bytes()
		op := r.Digest()
		result := r.Digest()
		n := r.U64()
		r.U64() // the agreed time

		// Pages are signed in the same form, but correct replicas may end them at different places, or have gaps.
		if r.Err() == nil && r.Len() == 0 && pbftv1.Subject(asked) == pbftv1.Subject_SUBJECT_READ {
			return fmt.Sprintf("%s after batch %d of epoch %d (caller %q, operation digest %x, nonce %016x%016x)",
				about.noun, n, epoch, caller, op[:], nonce[0], nonce[1]), result[:], nil
		}
		ok = false
	case Receipt:
		epoch := r.U64()
		client := r.Bytes()
		number := r.U64()
		n := r.U64()

		question = fmt.Sprintf("%s %d of client %q in batch %d of epoch %d", about.noun, number, client, n, epoch)
		ok = !request.LacksResult(signed[max(len(signed)-len(crypto.Digest{}), 0):])
	default:
		version := r.U16()
		epoch := r.U64()
		replica := r.U16()
		r.U32() // the incarnation
		n := r.U64()

		question = fmt.Sprintf("%s %d of epoch %d", about.noun, n, epoch)
		ok = version == message.Version && int(replica) == signer
	}

	if !ok || r.Err() != nil {
		return "", nil, fmt.Errorf("the statement of replica %d is malformed, or lacks a result", signer)
	}
	return question, signed[len(signed)-r.Len():], nil
}
