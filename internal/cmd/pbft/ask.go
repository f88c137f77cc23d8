package pbft

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/membership"
)

// query is a call to one replica.
type query[T any] func(context.Context, grpc.ClientConnInterface) (T, error)

// answer is one replica's response.
type answer[T any] struct {
	value T
	err   error
}

// askAll queries all replicas concurrently, each as askOne does, and returns their answers by index.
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

// askOne queries replica i. It waits for askTimeout, plus an allowance for network round trips.
func askOne[T any](ctx context.Context, c *cluster, i int, ask query[T]) (T, error) {
	if c.conns[i] == nil {
		var none T
		return none, errRemoved
	}
	ctx, cancel := clusterview.WithTrips(ctx, askTimeout, askTrips, c.conns[i].RoundTrip)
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

// voters returns the replicas whose answers count towards agreement.
func (c *cluster) voters() agree.Voters {
	if c.known == nil {
		return agree.Everybody(c.n())
	}
	return c.known.Voters()
}

// askAgreed queries the voters, and returns an answer as soon as f+1 of them have given it.
func askAgreed[T proto.Message](ctx context.Context, c *cluster, ask query[T]) (T, error) {
	return askAgreedOn(ctx, c, ask, func(m T) string {
		b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // m was just unmarshalled, so this cannot fail.
		return string(b)
	})
}

// askAgreedOn is like askAgreed, but compares only the part of each answer that statement extracts. The rest of the
// returned answer comes from a single replica, and is not confirmed.
func askAgreedOn[T any, S comparable](ctx context.Context, c *cluster, ask query[T], statement func(T) S) (T, error) {
	one := func(ctx context.Context, i int) (T, error) { return askOne(ctx, c, i, ask) }
	value, err := agree.Ask(ctx, c.voters(), one, statement)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return value, context.Cause(ctx)
	}
	return value, err
}

// tallyOf tallies the statements in the answers, skipping errors.
func tallyOf[T any, S comparable](answers []answer[T], statement func(T) S) *agree.Tally[S] {
	var t agree.Tally[S]
	for i, a := range answers {
		if a.err == nil {
			t.Add(i, statement(a.value))
		}
	}
	return &t
}

// short returns the text of a gRPC error without gRPC's own prefixes.
func short(err error) string {
	text := membership.Describe(err)
	if strings.Contains(text, "this port speaks TLS") {
		return "it speaks TLS, and only the configuration has its key: name that file by -c"
	}
	return text
}
