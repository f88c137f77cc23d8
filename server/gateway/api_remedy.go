package gateway

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// This file adds the advice that a built-in application cannot give itself, because its results are frozen.

// errLogHasNoReads takes the place of errNotARead, whose advice would append the read to the log.
var errLogHasNoReads = status.Error(codes.FailedPrecondition, "the operation is not a read, because the application "+
	`"log" has none, so it was not executed; for a key-value store, create a cluster with "pbftd init DIR --app kv"`)

// notARead returns the error for an operation that was sent as a read, but would write.
func (s *Server) notARead() error {
	if s.config().StateMachine == "log" {
		return errLogHasNoReads
	}
	return errNotARead
}

// withRemedy returns a response's warning, which may be nil, extended by any remedy for a result of kv.
func (s *Server) withRemedy(warning *string, op, result []byte) *string {
	remedy := kvop.Remedy(op, result)
	switch {
	case remedy == "" || !s.hostsKV():
		return warning
	case warning != nil:
		return new(remedy + "; " + *warning)
	}
	return &remedy
}
