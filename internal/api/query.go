package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file holds what the queries of a replica and of a proxy have in common.

// These are the limits of lists. The proto files document them.
const (
	defaultLogLimit = 16
	maxLogLimit     = 256
	// maxLogBytes bounds a ListLog response, because gRPC clients accept only 4 MiB by default.
	maxLogBytes = 3 << 20

	// MaxGrants is the most grants on a page.
	MaxGrants = 1000
)

// MayList checks that the caller has the given right, and returns the limit to apply to a list. The requested limit
// must not exceed most. If it is 0, MayList returns usual.
func (s *Server) MayList(
	ctx context.Context, right request.Rights, field string, requested uint32, usual, most int,
) (int, error) {
	if err := s.gate.May(ctx, right); err != nil {
		return 0, err
	}

	if requested > uint32(most) {
		return 0, Invalid(field, "is %d, but must be between 1 and %d, or 0 for the default of %d", requested, most, usual)
	}
	return cmp.Or(int(requested), usual), nil
}

// AnswerLog answers ListLog with the batches that list returns.
func (s *Server) AnswerLog(
	ctx context.Context, in *pbftv1.ListLogRequest,
	list func(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error),
) (*pbftv1.ListLogResponse, error) {
	limit, err := s.MayList(ctx, request.RightHistory, "limit", in.GetLimit(), defaultLogLimit, maxLogLimit)
	if err != nil {
		return nil, err
	}

	out, err := Ask(ctx, func(ctx context.Context) (*pbftv1.ListLogResponse, error) {
		return list(ctx, in.GetFrom(), limit)
	})
	if err != nil {
		return nil, err
	}

	// Truncate the response at maxLogBytes, but keep at least one entry. The caller continues after the last entry that
	// it gets.
	size := 0
	for i, entry := range out.GetEntries() {
		size += proto.Size(entry)
		if size > maxLogBytes && i > 0 {
			out.Entries = out.Entries[:i]
			break
		}
	}

	// gRPC callers get all of a session, because they compare the entries of several replicas, which may run different
	// releases.
	if isJSONCall(ctx) {
		for _, entry := range out.GetEntries() {
			for _, r := range entry.GetRequests() {
				r.Session = request.ShortSession(r.GetSession())
			}
		}
	}
	return out, nil
}

// A Verdict answers a look-up. The status of its result is OK if the very request was executed, REJECTED if another has
// used the number, NOT_EXECUTED if none has, and EXPIRED if the replicas no longer have what it would take to tell.
type Verdict struct {
	Session  uint64
	Result   request.Result
	Replicas []uint32
	Closed   bool // Closed is set if the number is below the client's window.
}

// AnswerOutcome returns the response of GetOutcome.
func (s *Server) AnswerOutcome(in *pbftv1.GetOutcomeRequest, v Verdict) *pbftv1.GetOutcomeResponse {
	// NOT_EXECUTED leaves a request's fate open, so one that has missed its number is reported as rejected.
	r := &v.Result
	numberOnly := in.GetSession() == 0 && in.Op == nil
	final := r.Status != request.StatusExpired && (r.Status != request.StatusNotExecuted || v.Closed)
	if r.Status == request.StatusNotExecuted && v.Closed && !numberOnly {
		r.Status = request.StatusRejected
	}

	out := &pbftv1.GetOutcomeResponse{
		Client: in.GetClient(), Session: cmp.Or(in.GetSession(), request.ShortSession(v.Session)), Number: in.GetNumber(),
		Status: pbftv1.ReplyStatus(r.Status), N: r.N, Replicas: v.Replicas,
		Final: &final, NumberOnly: &numberOnly, Result: r.Value, Tombstone: tombstoneOf(r),
	}
	if r.Status == request.StatusOK && r.Tombstone {
		out.Warning = new(idempotency.ExplainGone)
	}

	// The look-up itself has succeeded. Only the operation tells a refusal from a stored value.
	if r.Status == request.StatusOK && !r.Tombstone && in.Op != nil {
		out.Refused = new(s.refuses(in.GetOp(), r.Value))
	}
	return out
}

// AnswerComplaint answers RequestViewChange, after it has called complain.
func (s *Server) AnswerComplaint(
	ctx context.Context, in *pbftv1.RequestViewChangeRequest, complain func(),
) (*pbftv1.RequestViewChangeResponse, error) {
	const action = "view change"
	if in.GetAction() != action {
		return nil, Invalid("action", "is %q, but must be %q", in.GetAction(), action)
	}
	if err := s.gate.May(ctx, request.RightSubmit); err != nil {
		return nil, err
	}

	complain()
	return &pbftv1.RequestViewChangeResponse{Status: accepted, View: s.backend.View()}, nil
}

// Prove returns an answer or a receipt that enough replicas have signed.
func (h Queries) Prove(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	ctx, cancel := WithWait(ctx)
	defer cancel()

	switch {
	case len(in.GetNonce()) != signedanswer.NonceSize:
		return nil, Invalid("nonce", "has %d bytes, but must have %d random ones", len(in.GetNonce()), signedanswer.NonceSize)
	case len(in.GetOp()) > message.MaxReadBytes:
		return nil, status.Errorf(codes.FailedPrecondition,
			"the operation has %d bytes, but the limit without ordering is %d: order it", len(in.GetOp()), message.MaxReadBytes)
	}
	return h.s.backend.Answer(ctx, in)
}

// FreshQuestion returns a question with a random nonce, for a server that needs no proofs of the epochs.
func FreshQuestion(subject pbftv1.Subject, op []byte) *pbftv1.ProveRequest {
	nonce := make([]byte, signedanswer.NonceSize)
	rand.Read(nonce)
	return &pbftv1.ProveRequest{Subject: subject, Op: op, Nonce: nonce, ProofsAfter: math.MaxUint64}
}

// ReceiptQuestion returns the question for the receipt of a request, on behalf of the caller that has sent in.
func ReceiptQuestion(in *pbftv1.SubmitRequest, client string, number uint64) *pbftv1.ProveRequest {
	return &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte(client), Number: number,
		Nonce: make([]byte, signedanswer.NonceSize), ProofsAfter: in.GetProofsAfter(),
	}
}
