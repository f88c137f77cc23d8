package clusterview

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// AskTimeout limits one query to one replica. Time for network round trips is added to it (see WithTrips).
const AskTimeout = 5 * time.Second

// A Query is a call to one replica.
type Query[T any] = func(context.Context, grpc.ClientConnInterface) (T, error)

// An Answer is one replica's response.
type Answer[T any] struct {
	Value T
	Err   error
}

// ErrRemoved is the error for a query to a replica that is no longer a member.
var ErrRemoved = errors.New("it was removed from the cluster")

// ErrDenied matches the error of a replica that refuses this client's key.
var ErrDenied = errors.New("the replica refuses this client's key")

// An askError describes a failed query in one printable line. It keeps the gRPC status code of its cause.
type askError struct {
	text  string
	cause error
}

func (e askError) Error() string        { return e.text }
func (e askError) Unwrap() error        { return e.cause }
func (e askError) Is(target error) bool { return target == ErrDenied && Denied(e.cause) }

// Denied reports whether a replica has refused a call for lack of rights.
func Denied(err error) bool {
	code := status.Code(err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

// AskAll queries all replicas concurrently, each as AskOne does, and returns their answers by index.
func AskAll[T any](ctx context.Context, v *View, ask Query[T]) []Answer[T] {
	answers := make([]Answer[T], len(v.Conns))
	var wg sync.WaitGroup
	for i := range answers {
		wg.Go(func() { answers[i].Value, answers[i].Err = AskOne(ctx, v, i, ask) })
	}
	wg.Wait()
	return answers
}

// AskOne queries replica i. It waits for v.Timeout, plus an allowance for network round trips.
func AskOne[T any](ctx context.Context, v *View, i int, ask Query[T]) (T, error) {
	var none T
	if v.Conns[i] == nil {
		return none, ErrRemoved
	}
	if why := v.Barred[i]; why != nil {
		return none, askError{text: why.Error(), cause: status.Error(codes.Unavailable, why.Error())}
	}
	limited, cancel := WithTrips(ctx, v.Timeout(), AskTrips, v.Conns[i].RoundTrip)
	defer cancel()
	value, err := ask(limited, v.Conns[i])
	switch {
	case err == nil, errors.Is(limited.Err(), context.Canceled):
		return value, err
	case Denied(err):
	case ctx.Err() != nil, status.Code(err) == codes.DeadlineExceeded && limited.Err() == nil:
		return value, askError{text: "no answer in time", cause: err}
	case limited.Err() != nil:
		return value, askError{text: fmt.Sprintf("no answer within %v", v.Timeout()), cause: err}
	}
	return value, askError{text: Describe(err), cause: err}
}

// Asking returns AskOne for one query, in the form that package quorum expects.
func Asking[T any](v *View, ask Query[T]) func(context.Context, int) (T, error) {
	return func(ctx context.Context, i int) (T, error) { return AskOne(ctx, v, i, ask) }
}

// Poll queries the voters, and yields their answers as they arrive.
func Poll[T any](ctx context.Context, v *View, ask Query[T]) iter.Seq[quorum.Answer[T]] {
	return quorum.Poll(ctx, v.Voters(), Asking(v, ask))
}

// AskAgreed queries the voters, and returns an answer as soon as f+1 of them have given it.
func AskAgreed[T proto.Message](ctx context.Context, v *View, ask Query[T]) (T, error) {
	return AskAgreedOn(ctx, v, ask, func(m T) string {
		b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // m was just unmarshalled, so this cannot fail.
		return string(b)
	})
}

// AskAgreedOn is like AskAgreed, but compares only the part of each answer that statement extracts. The rest of the
// returned answer comes from a single replica, and is not confirmed.
func AskAgreedOn[T any, S comparable](ctx context.Context, v *View, ask Query[T], statement func(T) S) (T, error) {
	value, err := quorum.Ask(ctx, v.Voters(), Asking(v, ask), statement)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return value, context.Cause(ctx)
	}
	return value, err
}

// GetStatus is the query for a replica's status.
func GetStatus(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetStatusResponse, error) {
	const limit = 1 << 20 // A correct replica's status is far smaller.
	return pbftv1.NewAdminServiceClient(g).GetStatus(ctx, &pbftv1.GetStatusRequest{}, grpc.MaxCallRecvMsgSize(limit))
}

// Describe returns the text of a gRPC error as one printable line, without gRPC's own prefixes.
func Describe(err error) string {
	text := membership.Describe(err)
	if strings.Contains(text, phrase.SpeaksTLS) {
		return "it speaks TLS, and only the configuration file has its key (pass that file to pbft with -c)"
	}
	return text
}
