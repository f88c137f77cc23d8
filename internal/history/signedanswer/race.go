package signedanswer

import (
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// reasonRacing is the reason in the ErrorInfo of a RaceError.
const reasonRacing = "READ_KEEPS_RACING"

// RaceError returns the refusal to prove a read whose value keeps changing. It has the code on which the client
// libraries order a read.
func RaceError(text string) error {
	// WithDetails fails only for the code OK, or for details that cannot be encoded.
	s, _ := status.New(codes.FailedPrecondition, text).
		WithDetails(&errdetails.ErrorInfo{Reason: reasonRacing, Domain: "pbft"})
	return s.Err()
}

// IsRace reports whether err is a RaceError, from this process or another.
func IsRace(err error) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(detail any) bool {
		info, _ := detail.(*errdetails.ErrorInfo)
		return info.GetReason() == reasonRacing
	})
}
