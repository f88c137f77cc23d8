package api

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// HostsKV reports whether the application is the key-value store.
func (s *Server) HostsKV() bool { return s.backend.Application() == "kv" }

// ErrSubmitted is the error of an unnamed write whose outcome is unknown, on which callers do not repeat a call.
var ErrSubmitted error = retryError{
	error: status.Error(codes.DeadlineExceeded, "the read had to be submitted as an ordinary operation, and "+
		"has no result; if the operation can write, it may have done so: see docs/api.md#reads"),
	unnamed: true,
}

// ErrNotARead is the error of an operation that was sent as a read, but would write.
var ErrNotARead = status.Error(codes.FailedPrecondition,
	"the operation is not a read, so it was not executed: send it to POST /request, or to Submit (POST /v1/submit)")

// Read answers a read-only operation.
func (h Queries) Read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	out, err := h.s.checkAndRead(ctx, "op", in)
	if err == nil && h.s.refuses(in.GetOp(), out.GetResult()) {
		return nil, h.s.errRefusedRead(ctx, in.GetOp(), out.GetResult(), out)
	}
	return out, err
}

// ReadText is like Read, for an operation and a result in text.
func (h Queries) ReadText(ctx context.Context, in *pbftv1.ReadTextRequest) (*pbftv1.ReadTextResponse, error) {
	if in.Data == nil {
		return nil, errNoData
	}

	op := []byte(in.GetData())
	answer, err := h.s.checkAndRead(ctx, "data", &pbftv1.ReadRequest{Op: op})
	if err != nil {
		return nil, err
	}

	out := &pbftv1.ReadTextResponse{Status: request.StatusOK.String(), Warning: answer.Warning}
	out.Result, out.ResultBase64 = textOrBase64(answer.GetResult())
	if h.s.refuses(op, answer.GetResult()) {
		return nil, h.s.errRefusedRead(ctx, op, answer.GetResult(), out)
	}
	return out, nil
}

// checkAndRead answers a read whose caller has put the operation into the given field.
func (s *Server) checkAndRead(ctx context.Context, field string, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if err := s.gate.May(ctx, request.RightQuery); err != nil {
		return nil, err
	}
	if err := s.CheckOp(field, len(in.GetOp())); err != nil {
		return nil, err
	}

	waiting, cancel := WithWait(ctx)
	defer cancel()
	out, err := s.read(waiting, in)

	// These codes say only that the read needs ordering, or that the right for that is missing. Neither is the reason to
	// give for a write.
	code := status.Code(err)
	unexplained := !errors.Is(err, ErrNotARead) && (code == codes.FailedPrecondition || code == codes.Unauthenticated)
	if unexplained && s.backend.KnownToWrite(waiting, in.GetOp()) {
		return nil, s.notARead()
	}
	if err != nil {
		return nil, s.explainRead(ctx, in.GetOp(), err)
	}

	out.Warning = s.WithRemedy(nil, in.GetOp(), out.GetResult())
	return out, nil
}

// read answers a valid read.
func (s *Server) read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if s.HostsKV() && kvop.IsWrite(in.GetOp()) { // This needs no quorum, nor replicas of any particular release.
		return nil, ErrNotARead
	}

	if in.GetProve() {
		proof, err := s.Queries().Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: in.GetOp(), Nonce: in.GetNonce(), ProofsAfter: in.GetProofsAfter(),
		})
		return &pbftv1.ReadResponse{Result: proof.GetAnswer().GetResult(), Answer: proof.GetAnswer()}, err
	}

	result, err := s.backend.Query(ctx, in.GetOp())
	return &pbftv1.ReadResponse{Result: result}, err
}

// explainRead words a failure for the caller of a read. That caller has chosen no request number and has no outcome to
// worry about, so the remedy for every passing failure is to read again, unless the operation has been submitted.
func (s *Server) explainRead(ctx context.Context, op []byte, err error) error {
	repeat := func(why string) error { return Later(codes.Unavailable, time.Second, "%s: repeat the read", why) }

	version := s.backend.RulesVersion()
	lacksJSON := (version > 0 || s.isReplica()) && s.HostsKV() && version < rules.KVJSONSince

	switch code := status.Code(err); {
	case errors.Is(err, ErrNotARead):
		return s.notARead()
	case errors.Is(err, ErrSubmitted):
		return err
	case ctx.Err() != nil:
		return Unavailable(ctx, err)
	case signedanswer.IsRace(err):
		return repeat("no quorum gave the same answer, because the value keeps changing, or replicas are down or faulty")
	case code == codes.DeadlineExceeded:
		return repeat("too few replicas have answered in time")
	case code == codes.AlreadyExists, code == codes.Aborted, code == codes.OutOfRange:
		return repeat("the read had to be ordered, and has lost its turn to another one")
	case code == codes.FailedPrecondition && lacksJSON && kvop.IsJSON(op):
		return status.Errorf(code, "the JSON form of kv needs rules_version %d, but the cluster has %d: "+
			"use the text form, or see docs/upgrade.md", rules.KVJSONSince, version)
	}
	return err
}

// ReadError returns the error for a verdict other than request.Answered.
func ReadError(v request.Verdict) error {
	switch v {
	case request.Answered:
		return nil
	case request.Again:
		return Later(codes.Unavailable, ABatch,
			"the batch had no room for the result: repeat the read with a new number")
	case request.Unsupported:
		return status.Error(codes.Unimplemented, "the application does not tell reads from writes, so nothing was "+
			"executed: use REQUEST_KIND_OPERATION with a new number, or see docs/application.md#reads")
	default:
		return ErrNotARead
	}
}

// OpenRead replaces the result of a request that was ordered as a read with the answer, or says why there is none.
func OpenRead(r *request.Result) error {
	if r.Tombstone {
		return ReadError(request.Again)
	}

	answer, verdict := request.ParseReadResult(r.Value)
	r.Value = answer
	return ReadError(verdict)
}
