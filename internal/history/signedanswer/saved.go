package signedanswer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// Unwrap returns the JSON in a saved file as UTF-8. If the file holds the whole response to a call, Unwrap returns only
// the answer or the receipt in it.
func Unwrap(file []byte) []byte {
	text := keys.DecodeText(file)
	var has struct{ Answer, Receipt *json.RawMessage }
	_ = json.Unmarshal(text, &has) // Parsing the proof reports any error.
	switch {
	case has.Answer != nil:
		return *has.Answer
	case has.Receipt != nil:
		return *has.Receipt
	}
	return text
}

// HoldsSeveral reports whether a saved file has more than one object that a reader could take for its answer or its
// receipt. No response has, and [Unwrap] would return only one of them.
func HoldsSeveral(file []byte) bool {
	var has struct{ Answer, Receipt objectCount }
	_ = json.Unmarshal(keys.DecodeText(file), &has) // Parsing the proof reports any error.
	return has.Answer+has.Receipt > 1
}

// An objectCount counts the objects under a name, which may be repeated or differ in case.
type objectCount int

func (n *objectCount) UnmarshalJSON(value []byte) error {
	if bytes.HasPrefix(value, []byte("{")) {
		*n++
	}
	return nil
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
