package membership

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol"
)

// A client relies on all that the replicas of the previous release can do. It recognises an older replica by a missing
// feature, because a build between two releases has the version of the earlier one. A call that the previous release
// lacks must be exempted here.

// TooOld completes a sentence about a replica that lacks a feature of the previous release.
const TooOld = "is too old for this client, and must be upgraded to release " + protocol.PreviousRelease +
	" first (see docs/upgrade.md)"

// ErrTooOld is the error for a call to such a replica, and has the code UNIMPLEMENTED. Any replica can pose as too old,
// so the error must count for no more than a missing answer.
var ErrTooOld error = tooOldError{}

type tooOldError struct{}

func (tooOldError) Error() string                { return "the replica " + TooOld }
func (e tooOldError) GRPCStatus() *status.Status { return status.New(codes.Unimplemented, e.Error()) }

// noticeTooOld returns the options with which a connection's calls fail with ErrTooOld.
func noticeTooOld() []grpc.DialOption {
	unary := func(
		ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, in, out, conn, options...)
		if err != nil && (lacksMethod(method, err) || lacksSubject(in, err)) {
			return ErrTooOld
		}
		if err != nil && cannotSearch(in, err) {
			return errCannotSearch
		}
		return err
	}

	streaming := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil || everyReleaseHas(method) {
			return stream, err
		}
		return noticingStream{ClientStream: stream, method: method}, nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(streaming)}
}

// A noticingStream fails with ErrTooOld if the replica does not know its method.
type noticingStream struct {
	grpc.ClientStream
	method string
}

func (s noticingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err != nil && lacksMethod(s.method, err) {
		return ErrTooOld
	}
	return err
}

// everyReleaseHas reports whether a server that lacks a method is no replica at all.
func everyReleaseHas(method string) bool {
	return method == pbftv1.ClientService_Session_FullMethodName || method == pbftv1.AdminService_GetStatus_FullMethodName
}

// lacksMethod reports whether a replica does not know a method. The code alone does not show that, because a proxy also
// gives it for the methods that it leaves to the replicas, and a replica for those that its application cannot serve.
func lacksMethod(method string, err error) bool {
	s := status.Convert(err)
	unknown := strings.HasPrefix(s.Message(), phrase.GRPCNoService) || strings.HasPrefix(s.Message(), phrase.GRPCNoMethod)
	isNew := method == pbftv1.ClusterService_Found_FullMethodName ||
		method == pbftv1.ClusterService_ListEntries_FullMethodName
	return s.Code() == codes.Unimplemented && unknown && !everyReleaseHas(method) && !isNew
}

// lacksSubject reports whether a replica does not know the subject of a question. The subjects that are not listed here
// are as old as the call, or depend on the version of the rules.
func lacksSubject(in any, err error) bool {
	q, _ := in.(*pbftv1.ProveRequest)
	switch q.GetSubject() {
	case pbftv1.Subject_SUBJECT_CHANGES, pbftv1.Subject_SUBJECT_STATE, pbftv1.Subject_SUBJECT_POSITION,
		pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		return refusesSubject(err)
	default:
		return false
	}
}

// errCannotSearch has the code of ErrTooOld, for the same reason.
var errCannotSearch = status.Error(codes.Unimplemented,
	"the replica's release cannot list the changes of a key, so it must be upgraded first (see docs/upgrade.md)")

// cannotSearch reports whether a replica does not know SUBJECT_WRITES, which the previous release lacks.
func cannotSearch(in any, err error) bool {
	q, _ := in.(*pbftv1.ProveRequest)
	return q.GetSubject() == pbftv1.Subject_SUBJECT_WRITES && refusesSubject(err)
}

func refusesSubject(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.InvalidArgument && slices.ContainsFunc(s.Details(), blamesSubject)
}

// blamesSubject reports whether a detail of a status says that the question's subject is invalid.
func blamesSubject(detail any) bool {
	bad, _ := detail.(*errdetails.BadRequest)
	violations := bad.GetFieldViolations()
	return len(violations) > 0 && violations[0].GetField() == "subject"
}
