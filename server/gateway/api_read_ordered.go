package gateway

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file orders the reads of callers that bring no identity, which is the last resort.

// ordersReads reports whether the rules in force let a request be ordered as a read.
func (s *Server) ordersReads() bool {
	version, _ := s.role.rulesInForce()
	return version >= rules.OrderedReadsSince
}

// orderRead orders an operation as a read, if the rules and the application allow that.
func (a api) orderRead(ctx context.Context, op []byte) ([]byte, error) {
	version, epoch := a.role.rulesInForce()
	if version < rules.OrderedReadsSince {
		if a.knownToWrite(ctx, op) {
			return nil, errNotARead
		}
		return a.submitRead(ctx, op)
	}

	// An application opts in with a version of its own, and thus only at the start of an epoch.
	for epoch >= a.strictFromEpoch.Load() {
		out, err := a.submitUnnumbered(ctx, pbftv1.RequestKind_REQUEST_KIND_READ, op)
		if err != nil {
			return nil, err
		}

		switch answer, verdict := request.ParseReadResult(out.GetResult()); {
		case out.GetTombstone() != nil, verdict == request.Again:
			// The next batch can answer it. The caller's deadline ends the attempts.
		case verdict == request.Unsupported:
			a.strictFromEpoch.Store(epoch + 1)
		default:
			return answer, errorOf(verdict)
		}
	}
	return a.submitRead(ctx, op)
}

// errorOf returns the error for a verdict other than request.Answered.
func errorOf(v request.Verdict) error {
	switch v {
	case request.Answered:
		return nil
	case request.Again:
		return later(codes.Unavailable, aBatch, "the batch had no room for the result: repeat the read with a new number")
	case request.Unsupported:
		return status.Error(codes.Unimplemented, "the application does not tell reads from writes, so nothing was "+
			"executed: use REQUEST_KIND_OPERATION with a new number, or see docs/application.md#reads")
	default:
		return errNotARead
	}
}

// openRead replaces the result of a request that was ordered as a read with the answer, or says why there is none.
func openRead(r *request.Result) error {
	if r.Tombstone {
		return errorOf(request.Again)
	}

	answer, verdict := request.ParseReadResult(r.Value)
	r.Value = answer
	return errorOf(verdict)
}

// errSubmitted is the error of an unnamed write whose outcome is unknown, on which callers do not repeat a call.
var errSubmitted error = retryError{
	error: status.Error(codes.DeadlineExceeded, "the read had to be submitted as an ordinary operation, and "+
		"has no result; if the operation can write, it may have done so: see docs/clients.md#reads"),
	unnamed: true,
}

// submitRead orders a read as an ordinary operation, which may write.
func (a api) submitRead(ctx context.Context, op []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, errUnavailable(ctx, err)
	}

	out, err := a.submitUnnumbered(ctx, pbftv1.RequestKind_REQUEST_KIND_OPERATION, op)
	code := status.Code(err)
	gone := out.GetTombstone() != nil
	mayHaveRun := gone || code == codes.DeadlineExceeded || code == codes.OutOfRange

	switch {
	case mayHaveRun && !a.hostsKV(): // The writes of kv never get this far.
		return nil, errSubmitted
	case gone, a.hostsKV() && kvop.IsBatchFull(out.GetResult()):
		return nil, later(codes.Unavailable, aBatch, "the replicas had no room for the result: repeat the read")
	}
	return out.GetResult(), err
}

// submitUnnumbered orders a request under an identity that this server chooses.
func (a api) submitUnnumbered(
	ctx context.Context, kind pbftv1.RequestKind, op []byte,
) (out *pbftv1.SubmitResponse, err error) {
	in := &pbftv1.SubmitRequest{Kind: kind, Op: op}
	send := func(ctx context.Context) (n uint64, await func() (uint64, error), err error) {
		out, _, err = a.submitPlain(ctx, in)
		return out.GetN(), nil, err
	}

	// A proxy learns only now that its key may not read. A replica would have said so at once, with this code.
	err = a.withIdentity(ctx, in, submitFields, send)
	if request.Lacks(err, request.RightQuery) {
		return nil, status.Error(codes.PermissionDenied, status.Convert(err).Message())
	}
	return out, err
}
