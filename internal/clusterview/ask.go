package clusterview

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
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

// A deniedError is a replica's refusal of this client's key, in the replica's own words.
type deniedError struct{ error }

func (deniedError) Is(target error) bool { return target == ErrDenied }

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

// AskOne queries replica i. It waits for AskTimeout, plus an allowance for network round trips.
func AskOne[T any](ctx context.Context, v *View, i int, ask Query[T]) (T, error) {
	if v.Conns[i] == nil {
		var none T
		return none, ErrRemoved
	}
	limited, cancel := WithTrips(ctx, AskTimeout, AskTrips, v.Conns[i].RoundTrip)
	defer cancel()
	value, err := ask(limited, v.Conns[i])
	switch code := status.Code(err); {
	case err == nil, errors.Is(limited.Err(), context.Canceled):
		return value, err
	case code == codes.Unauthenticated, code == codes.PermissionDenied:
		return value, deniedError{errors.New(Describe(err))}
	case ctx.Err() != nil, code == codes.DeadlineExceeded && limited.Err() == nil:
		return value, errors.New("no answer in time")
	case limited.Err() != nil:
		return value, fmt.Errorf("no answer within %v", AskTimeout)
	}
	return value, errors.New(Describe(err))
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
	one := func(ctx context.Context, i int) (T, error) { return AskOne(ctx, v, i, ask) }
	value, err := agree.Ask(ctx, v.Voters(), one, statement)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return value, context.Cause(ctx)
	}
	return value, err
}

// GetStatus is the query for a replica's status.
func GetStatus(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetStatusResponse, error) {
	return pbftv1.NewAdminServiceClient(g).GetStatus(ctx, &pbftv1.GetStatusRequest{})
}

// Describe returns the text of a gRPC error as one printable line, without gRPC's own prefixes.
func Describe(err error) string {
	text := membership.Describe(err)
	if strings.Contains(text, "this port speaks TLS") {
		return "it speaks TLS, and only the configuration file has its key (pass that file to pbft with -c)"
	}
	return text
}
