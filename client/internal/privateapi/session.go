package privateapi

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Session is the private part of a pbftclient.Session.
type Session interface {
	// Number returns the number that tells this session from the others of its client id.
	Number() uint64

	// Client returns the private part of the session's client.
	Client() Client

	// Locking returns what a lock needs from the session.
	Locking() Locking

	// OrderRead is like SubmitUnder, but sends a request of request.KindRead. It leaves the result for
	// request.ParseReadResult, and does not find out what has become of a number that is used or closed.
	OrderRead(ctx context.Context, number, session uint64, op []byte) (Result, error)

	// Attempt is like OrderRead, for a request with an idempotency key. A number that is used or closed is reported in
	// the result's status. The verdict on a repeat holds the first result in full, if the replicas still have that.
	Attempt(ctx context.Context, session uint64, r *request.Request) (_ request.Result, view uint64, err error)

	// DatedReceipt returns a verified answer of SUBJECT_DATED_RECEIPT. If the request has not been executed, it keeps
	// trying until the context ends.
	DatedReceipt(ctx context.Context, number uint64) (*pbftv1.Answer, error)
}

// A Result holds the fields of a pbftclient.Result that matter for a read.
type Result struct {
	N, View uint64
	Value   []byte
	Gone    bool
	Digest  crypto.Digest
	Size    uint64
}
