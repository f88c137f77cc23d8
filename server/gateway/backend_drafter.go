package gateway

import (
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Drafter is a backend that works out answers for the gateway to sign.
type Drafter interface {
	// Draft calls done once with this replica's answer, and charges the work to the replica asker. Neither may block.
	Draft(asker int, q *message.FetchSignature, done func(*Draft))
}

// A Draft is an answer or a receipt that has no signatures yet.
type Draft struct {
	Answer    *pbftv1.Answer
	Receipt   *pbftv1.Receipt
	Statement []byte // Statement holds the bytes on which the signers must agree.
	N         uint64 // N is the last executed batch, and TimeUS is its agreed time.
	TimeUS    int64
	Next      uint64            // Next is the next number of the client id, for SUBJECT_OUTCOME and SUBJECT_GROUP.
	Results   [][]byte          // Results holds the results that the answer for a group lists.
	Anchor    epochproof.Anchor // Anchor has the voters of the statement's epoch, and Chain leads to them.
	Chain     epochproof.Chain
	Err       error // Err says why there is no answer. It is a gRPC status if asking again will not help.
}
