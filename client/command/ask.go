package command

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// askAll queries all replicas concurrently, and returns their answers by index.
func askAll[T any](ctx context.Context, c *cluster, ask clusterview.Query[T]) []clusterview.Answer[T] {
	return clusterview.AskAll(ctx, &c.View, ask)
}

// askSome is like askAll for the chosen members, and yields their answers in the order of their indexes.
func askSome[T any](
	ctx context.Context, c *cluster, chosen func(i int) bool, ask clusterview.Query[T],
) iter.Seq2[int, clusterview.Answer[T]] {
	var asked quorum.Set
	var wg sync.WaitGroup
	answers := make([]clusterview.Answer[T], len(c.Conns))
	for i := range answers {
		if c.Conns[i] != nil && chosen(i) {
			asked = asked.With(i)
			wg.Go(func() { answers[i].Value, answers[i].Err = clusterview.AskOne(ctx, &c.View, i, ask) })
		}
	}
	wg.Wait()

	return func(yield func(int, clusterview.Answer[T]) bool) {
		for i := range asked.All() {
			if !yield(i, answers[i]) {
				return
			}
		}
	}
}

// voters returns the replicas whose answers count towards agreement.
func (c *cluster) voters() quorum.Voters {
	if c.Known == nil {
		return quorum.Everybody(c.n())
	}
	return c.Voters()
}

// A statusAnswer is one replica's answer to a query for its status.
type statusAnswer = clusterview.Answer[*pbftv1.GetStatusResponse]

// withoutRemoved returns the answers of the replicas that are still members.
func withoutRemoved(answers []statusAnswer) []statusAnswer {
	return slices.DeleteFunc(slices.Clone(answers),
		func(a statusAnswer) bool { return errors.Is(a.Err, clusterview.ErrRemoved) })
}

// checkQuorum fails unless a quorum has answered. The size of a quorum normally follows from the number of replicas
// that were asked. If f+1 replicas report a larger quorum, the command does not know all the replicas, and their figure
// is used instead.
func checkQuorum(answers []statusAnswer) error {
	answers = withoutRemoved(answers)
	voters := quorum.Everybody(len(answers))
	got := voters.Where(func(i int) bool { return answers[i].Err == nil }).Len()
	denied := voters.Where(func(i int) bool { return errors.Is(answers[i].Err, clusterview.ErrDenied) }).Len()
	claimed, _ := voters.Reached(func(i int) (uint64, bool) {
		return uint64(answers[i].Value.GetQuorum()), answers[i].Err == nil
	})
	quorum := max(uint64(voters.Quorum()), claimed)
	switch {
	case got == 0 && denied > 0:
		errs := map[int]error{}
		for i, a := range answers {
			errs[i] = a.Err
		}
		return fmt.Errorf("%d of %d replicas refuse this client's key, and none reported its status: "+
			"use a key with the metrics or the read right%s", denied, len(answers), clusterview.Remedy(voters, errs))
	case got == 0:
		return fmt.Errorf("none of the %d replicas answered", len(answers))
	case got < int(quorum):
		return fmt.Errorf("only %d of %d replicas answered, and a quorum is %d", got, len(answers), quorum)
	}
	return nil
}
