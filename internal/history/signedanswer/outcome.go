package signedanswer

import (
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// OutcomesSince is the rules version from which replicas sign SUBJECT_OUTCOME and SUBJECT_PROGRESS. Neither affects the
// state, but the libraries go by this version.
const OutcomesSince = 4

// An OutcomeQuery asks what has become of a request number. Programs that share a client id need to know that, because
// a receipt does not say which of two identical requests was executed.
type OutcomeQuery struct {
	Client string
	Number uint64
	Since  uint64 // Since is a batch that was executed before the request was signed, or 0.
}

// Op returns the query as the op of a question.
func (q OutcomeQuery) Op() []byte {
	return append(crypto.AppendU64(crypto.AppendU64(nil, q.Number), q.Since), q.Client...)
}

// ParseOutcomeQuery decodes the op of a question. If op is too short, the client id is empty, which is not valid.
func ParseOutcomeQuery(op []byte) OutcomeQuery {
	r := crypto.NewReader(op)
	return OutcomeQuery{Number: r.U64(), Since: r.U64(), Client: string(op[min(len(op), 16):])}
}

// ExecutedUnder returns the result for a number that was executed under a session.
func ExecutedUnder(session uint64) []byte { return crypto.AppendU64([]byte{1}, session) }

// ClosedUnused returns the result for a number that is closed, and that no batch after Since has executed.
func ClosedUnused() []byte { return []byte{0} }

// ParseOutcome decodes a verified result of ExecutedUnder or ClosedUnused.
func ParseOutcome(result []byte) (session uint64, executed bool) {
	r := crypto.NewReader(result)
	if r.U8() == 0 {
		return 0, false
	}
	return r.U64(), true
}

// ResultIn returns the result that a verified receipt proves.
func ResultIn(x *pbftv1.Receipt) request.Result {
	r := request.Result{Number: x.GetNumber(), N: x.GetN(), Status: request.StatusOK, Value: x.GetResult()}
	if gone := x.GetTombstone(); gone != nil {
		r.Tombstone = true
		r.Size = gone.GetSize()
		copy(r.Digest[:], gone.GetDigest())
	}
	return r
}
