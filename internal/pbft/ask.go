package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/membership"
)

// query is a call to one replica.
type query[T any] func(context.Context, grpc.ClientConnInterface) (T, error)

// answer is one replica's response.
type answer[T any] struct {
	value T
	err   error
}

// askAll queries all replicas concurrently, each for at most askTimeout.
func askAll[T any](ctx context.Context, c *cluster, ask query[T]) []answer[T] {
	answers := make([]answer[T], c.n())
	var wg sync.WaitGroup
	for i := range answers {
		wg.Go(func() { answers[i].value, answers[i].err = askOne(ctx, c, i, ask) })
	}
	wg.Wait()
	return answers
}

var errRemoved = errors.New("it was removed from the cluster")

// A deniedError is a replica's refusal of this client's key.
type deniedError struct{ error }

// askOne queries replica i.
func askOne[T any](ctx context.Context, c *cluster, i int, ask query[T]) (T, error) {
	if c.conns[i] == nil {
		var none T
		return none, errRemoved
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	v, err := ask(ctx, c.conns[i])
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied {
		return v, deniedError{errors.New(short(err))}
	}
	if err != nil && ctx.Err() == nil {
		return v, errors.New(short(err))
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return v, fmt.Errorf("no answer within %v", askTimeout)
	}
	return v, err
}

// askAgreed queries all replicas and returns the answer that f+1 of them have in common.
func askAgreed[T proto.Message](ctx context.Context, c *cluster, ask query[T]) (value T, err error) {
	answers := askAll(ctx, c, ask)
	if errors.Is(ctx.Err(), context.Canceled) {
		return value, context.Cause(ctx)
	}
	errs := []error{fmt.Errorf("no %d replicas answer alike: try again", c.f()+1)}
	for i := range answers {
		if !c.votes(i) && c.conns[i] != nil {
			answers[i].err = errors.New("it has no vote")
		}
	}
	for i, a := range answers {
		if a.err != nil {
			errs = append(errs, fmt.Errorf("replica %d: %w", i, a.err))
			continue
		}
		others := func(b answer[T]) bool { return b.err != nil || !proto.Equal(a.value, b.value) }
		if same := slices.DeleteFunc(slices.Clone(answers), others); len(same) > c.f() {
			return a.value, nil
		}
	}
	return value, errors.Join(errs...)
}

// short returns a gRPC error without its wrapping.
func short(err error) string {
	text := membership.Describe(err)
	if strings.Contains(text, "this port speaks TLS") {
		return "it speaks TLS, and only the configuration has its key: name that file by -c"
	}
	return text
}
