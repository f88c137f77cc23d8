package etcdproxy

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// etcdErrors maps the application's errors to etcd's. Clients compare the error messages, so these must be etcd's own
// error values. Errors that etcd does not have begin with "pbft:".
var etcdErrors = map[op.Error]error{
	op.ErrEmptyKey:         rpctypes.ErrGRPCEmptyKey,
	op.ErrKeyNotFound:      rpctypes.ErrGRPCKeyNotFound,
	op.ErrValueProvided:    rpctypes.ErrGRPCValueProvided,
	op.ErrLeaseProvided:    rpctypes.ErrGRPCLeaseProvided,
	op.ErrTooManyOps:       rpctypes.ErrGRPCTooManyOps,
	op.ErrDuplicateKey:     rpctypes.ErrGRPCDuplicateKey,
	op.ErrCompacted:        rpctypes.ErrGRPCCompacted,
	op.ErrFutureRevision:   rpctypes.ErrGRPCFutureRev,
	op.ErrNoSpace:          rpctypes.ErrGRPCNoSpace,
	op.ErrLeaseNotFound:    rpctypes.ErrGRPCLeaseNotFound,
	op.ErrLeaseExists:      rpctypes.ErrGRPCLeaseExist,
	op.ErrPermissionDenied: rpctypes.ErrGRPCPermissionDenied,
	op.ErrLeaseTTLTooLarge: rpctypes.ErrGRPCLeaseTTLTooLarge,
}

var (
	errReadOnly = status.Error(codes.PermissionDenied,
		"pbft: this proxy was started with --read-only; send changes to another proxy")
	errResponseTooLarge = status.Error(codes.ResourceExhausted,
		"pbft: the responses in progress would exceed 2 GiB; read the range in parts, with a limit or with RangeStream")
	errExecutedTooLarge = status.Error(codes.Unknown,
		"pbft: the request was executed, but the responses in progress would exceed 2 GiB; ask for fewer pairs")
)

// statusOf converts the application's error to a gRPC status. It returns nil for op.OK.
func statusOf(e op.Error) error {
	if e == op.OK {
		return nil
	}
	if err, ok := etcdErrors[e]; ok {
		return err
	}
	if e == op.ErrNoRoomToDelete {
		return status.Errorf(codes.ResourceExhausted, "pbft: %v", e)
	}
	return status.Errorf(codes.InvalidArgument, "pbft: %v", e)
}

// explain converts an error from pbftclient to a gRPC status. ctx is the context of the call that failed.
func explain(ctx context.Context, err error) error {
	refused, isRefusal := errors.AsType[*pbftclient.RefusedError](err)
	switch {
	case ctx.Err() != nil:
		return endedBy(ctx)
	case isRefusal && refused.Reason == "UNAUTHENTICATED":
		return status.Errorf(codes.PermissionDenied, "pbft: the cluster refuses this proxy's key: %s", refused.Message)
	case isRefusal:
		return status.Errorf(codes.InvalidArgument, "pbft: the cluster refuses the request: %s", refused.Message)
	case errors.Is(err, pbftclient.ErrOutdatedConfig), errors.Is(err, door.ErrChangingKey), api.IsLowDisk(err):
		return status.Errorf(codes.Unavailable, "pbft: %v", err)
	case errors.Is(err, pbftclient.ErrClosed):
		return rpctypes.ErrGRPCStopped
	case errors.Is(err, errOtherApplication):
		return status.Errorf(codes.FailedPrecondition, "pbft: %v", err)
	}
	return rpctypes.ErrGRPCTimeout // To etcd's clients, this means that the outcome is unknown.
}

// endedBy returns the gRPC status for a call whose context has ended.
func endedBy(ctx context.Context) error {
	cause := context.Cause(ctx)
	if _, ok := status.FromError(cause); ok {
		return cause
	}
	return status.FromContextError(ctx.Err()).Err()
}

func unsupported(what, advice string) error {
	return status.Errorf(codes.Unimplemented, "pbft: %.200s is not supported: %s", what, advice)
}
