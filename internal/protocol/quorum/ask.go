package quorum

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// An Answer is one replica's response to a question.
type Answer[T any] struct {
	Replica int
	Value   T
	Err     error
}

// Poll asks all voters concurrently, and yields their answers as they arrive. When the loop ends, Poll cancels
// the questions that are still open and waits for them, so ask must honour its context.
func Poll[T any](ctx context.Context, v Voters, ask func(context.Context, int) (T, error)) iter.Seq[Answer[T]] {
	return func(yield func(Answer[T]) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := make(chan Answer[T], v.Len())
		for i := range v.All() {
			wg.Go(func() {
				value, err := ask(ctx, i)
				answers <- Answer[T]{Replica: i, Value: value, Err: err}
			})
		}
		for range v.Len() {
			if !yield(<-answers) {
				return
			}
		}
	}
}

// Ask asks all voters once, and returns an answer as soon as f+1 of them agree, so a slow replica does not
// delay it. statement extracts the part of an answer on which they must agree. If too few agree, the error is a
// *Disagreement.
func Ask[T any, S comparable](
	ctx context.Context, v Voters, ask func(context.Context, int) (T, error), statement func(T) S,
) (T, error) {
	var t Tally[S]
	d := &Disagreement{Needed: v.WeakQuorum()}
	for a := range Poll(ctx, v, ask) {
		if a.Err != nil {
			d.Failures = append(d.Failures, Failure{Replica: a.Replica, Err: a.Err})
		} else if v.Vouch(t.Add(a.Replica, statement(a.Value))) {
			return a.Value, nil
		}
	}
	slices.SortFunc(d.Failures, byReplica)
	var none T
	return none, d
}

// A Failure is the error from asking one replica. Its text may come from the replica, and is therefore untrusted.
type Failure struct {
	Replica int
	Err     error
}

func byReplica(a, b Failure) int { return a.Replica - b.Replica }

// A Disagreement is the error for a question to which too few voters have given the same answer. It does not
// wrap the failures, because none of them can be believed on its own.
type Disagreement struct {
	Needed   int // Needed is the number of matching answers that was required.
	Failures []Failure
}

// Error implements error. If enough replicas have failed for the same reason, such as a missing right, it begins with
// that reason, since trying again is unlikely to help.
func (d *Disagreement) Error() string {
	headline := fmt.Sprintf("fewer than %d replicas gave the same answer: try again", d.Needed)
	var reasons Tally[string]
	var named Set
	for _, f := range d.Failures {
		if alike := reasons.Add(f.Replica, f.Err.Error()); alike.Len() >= d.Needed {
			headline = fmt.Sprintf("%v (replicas %v)", f.Err, slices.Collect(alike.All()))
			if strings.Contains(f.Err.Error(), phrase.AddRight) { // Nothing may follow a command that is to be pasted.
				headline = f.Err.Error()
			}
			named = alike
		}
	}

	var others Reasons
	for _, f := range slices.SortedFunc(slices.Values(d.Failures), byReplica) {
		if !named.Has(f.Replica) {
			others.Add(f.Replica, "", f.Err.Error())
		}
	}
	return strings.Join(append([]string{headline}, others.Lines()...), "\n")
}

// Failed returns the replicas whose errors satisfy a condition.
func (d *Disagreement) Failed(holds func(error) bool) (s Set) {
	for _, f := range d.Failures {
		if holds(f.Err) {
			s = s.With(f.Replica)
		}
	}
	return s
}
