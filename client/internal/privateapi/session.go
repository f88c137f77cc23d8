package privateapi

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A Session is the private part of a pbftclient.Session.
type Session interface {

	// Client returns the private part of the session's client.
	Client() Client

	// Locking returns what a lock needs from the session.
	Locking() Locking

	// PrepareToWrite begins to find the session's first number, and returns at once.
	PrepareToWrite()

	// SubmitShared is like Submit, but asks the replicas for a free number before each operation. It suits the commands,
	// which share a client id, because it rarely closes the numbers that the others have in flight.
	SubmitShared(ctx context.Context, op []byte) (Result, error)

	// CheckSame returns nil if the number of an id, which has been used, has executed this very request. It otherwise has
	// the errors of Send.
	CheckSame(ctx context.Context, id RequestID, op []byte) error

	// DatedReceipt returns a verified answer of SUBJECT_DATED_RECEIPT. If the request has not been executed, it keeps
	// trying until the context ends.
	DatedReceipt(ctx context.Context, number uint64) (*pbftv1.Answer, error)
}

// A Result has the fields of a pbftclient.Result, so that each converts to the other.
type Result struct {
	Client                   string
	Number, Session, N, View uint64
	Value                    []byte
	Gone                     bool
	Beginning                []byte
	Digest                   crypto.Digest
	Size                     uint64
	Repeated                 bool
}

// A RequestID has the fields of a pbftclient.RequestID, so that each converts to the other.
type RequestID struct {
	Client                 string
	Number, Session, Since uint64
}
