package pbftkv

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// A Condition must hold for the steps of [Store.Atomic] to run. [HasValue], [Exists] and [Absent] return one.
type Condition struct{ c kvop.Condition }

// HasValue returns the condition that a key exists, and has the given value.
func HasValue(key string, value []byte) Condition {
	return Condition{c: kvop.Condition{Key: []byte(key), Exists: true, HasValue: true, Value: value}}
}

// Exists returns the condition that a key exists.
func Exists(key string) Condition {
	return Condition{c: kvop.Condition{Key: []byte(key), Exists: true}}
}

// Absent returns the condition that a key does not exist.
func Absent(key string) Condition { return Condition{c: kvop.Condition{Key: []byte(key)}} }

// A Step is a [Put], a [Delete], a [Get] or an [Add].
type Step interface{ op() kvop.Op }

// Put is the step that stores a value.
type Put struct {
	Key   string
	Value []byte

	// TTL is the time after which the key expires. If it is 0, the key does not expire, even if it was going to. A key
	// that expires may have at most 256 bytes.
	TTL time.Duration
}

// Delete is the step that removes a key, if it exists.
type Delete struct{ Key string }

// Get is the step that returns the value of a key, as the earlier steps have left it.
type Get struct{ Key string }

// Add is the step that adds to a decimal integer, and returns the sum. It treats an absent key as 0, and leaves the
// expiry of an existing key as it is.
type Add struct {
	Key    string
	Amount int64

	// Min, if it is set, makes the whole operation fail with a [*BelowMinError] if the sum would be lower.
	Min *int64

	// TTL, unless it is 0, is the time after which the key expires if this step creates it. It needs version 9 of the
	// rules.
	TTL time.Duration

	// FromFloor first raises a lower value to the cluster's floor, which is 0 until a restore, or a seal that may lose
	// writes, lifts it above the sums that were lost. It needs version 10 of the rules.
	FromFloor bool
}

func (s Put) op() kvop.Op {
	return kvop.Op{Verb: kvop.Put, Key: []byte(s.Key), Value: s.Value, TTL: s.TTL}
}

func (s Delete) op() kvop.Op { return kvop.Op{Verb: kvop.Delete, Key: []byte(s.Key)} }

func (s Get) op() kvop.Op { return kvop.Op{Verb: kvop.Get, Key: []byte(s.Key)} }

func (s Add) op() kvop.Op {
	return kvop.Op{Verb: kvop.Add, Key: []byte(s.Key), Amount: s.Amount, Min: s.Min, TTL: s.TTL, FromFloor: s.FromFloor}
}

// A Result is the result of an atomic operation that has succeeded.
type Result struct {
	// Values has one element for each step: the value of a Get, or the sum of an Add. An element is nil for the other
	// steps, and for a key that is absent. Values itself is nil for a repeat whose values the cluster no longer has.
	Values [][]byte
	// Repeated is set if an earlier call with the same idempotency key has executed the operation.
	Repeated bool
}

// Int returns the value of a step as an integer, which is 0 for an absent key. It returns [pbftclient.ErrResultGone] if
// the values are gone.
func (r Result) Int(step int) (int64, error) {
	switch {
	case r.Values == nil:
		return 0, pbftclient.ErrResultGone
	case r.Values[step] == nil:
		return 0, nil
	}
	return strconv.ParseInt(string(r.Values[step]), 10, 64)
}

// A ConditionError means that a condition did not hold, so that nothing has changed.
type ConditionError struct {
	Index    int    // Index is the position of the first such condition, from 0.
	Key      string // Key is its key.
	Repeated bool   // Repeated is as in [ApplicationError].
}

func (e *ConditionError) Error() string {
	return explainRepeat(fmt.Sprintf("pbftkv: condition %d, on the key %q, does not hold", e.Index, e.Key), e.Repeated)
}

// A BelowMinError means that an [Add] would have gone below its Min, so that nothing has changed.
type BelowMinError struct {
	Index    int    // Index is the position of the step, from 0.
	Key      string // Key is its key.
	Repeated bool   // Repeated is as in [ApplicationError].
}

func (e *BelowMinError) Error() string {
	return explainRepeat(fmt.Sprintf("pbftkv: step %d would take the key %q below its Min", e.Index, e.Key), e.Repeated)
}

// Atomic runs the steps in order if all conditions hold, and otherwise returns a [*ConditionError]. Either all steps
// take effect or none does, and nobody sees the store in between. If no step changes anything, the operation is a read.
//
// An operation may have 100 conditions and 100 steps, and get 1 MiB of values. It needs version 8 of the rules.
func (s *Store) Atomic(ctx context.Context, conditions []Condition, steps ...Step) (Result, error) {
	op := kvop.Op{Verb: kvop.Atomic}
	for _, condition := range conditions {
		op.Conditions = append(op.Conditions, condition.c)
	}
	for _, step := range steps {
		op.Steps = append(op.Steps, step.op())
	}

	r, err := s.sendJSON(ctx, op)
	switch {
	case err != nil:
		return Result{}, err
	case r.Status == kvop.Mismatch && uint(r.Condition) < uint(len(op.Conditions)):
		key := string(op.Conditions[r.Condition].Key)
		return Result{}, &ConditionError{Index: r.Condition, Key: key, Repeated: r.sent.Repeated}
	case r.Status == kvop.BelowMin && uint(r.Step) < uint(len(op.Steps)):
		return Result{}, &BelowMinError{Index: r.Step, Key: string(op.Steps[r.Step].Key), Repeated: r.sent.Repeated}
	case r.Status == kvop.OK && r.sent.Gone:
		return Result{Repeated: r.sent.Repeated}, nil
	case r.Status != kvop.OK || len(r.Values) != len(steps):
		return Result{}, failure(r.sent)
	}

	out := Result{Values: make([][]byte, len(steps)), Repeated: r.sent.Repeated}
	for i, value := range r.Values {
		out.Values[i] = value
	}
	return out, nil
}

// Add adds an amount to the decimal integer under a key, and returns the sum. It treats an absent key as 0. If the
// call is a repeat, and the cluster no longer has the sum, the error is [pbftclient.ErrResultGone].
func (s *Store) Add(ctx context.Context, key string, amount int64) (int64, error) {
	return s.AddWith(ctx, Add{Key: key, Amount: amount})
}

// AddWith is like [Store.Add], for an addition with further options. This admits five calls in a minute, and
// returns a [*BelowMinError] for any more:
//
//	_, err := store.AddWith(ctx, pbftkv.Add{Key: "limit/ann", Amount: -1, Min: new(int64(-5)), TTL: time.Minute})
func (s *Store) AddWith(ctx context.Context, add Add) (int64, error) {
	r, err := s.sendJSON(ctx, add.op())
	switch {
	case err != nil:
		return 0, err
	case r.Status == kvop.BelowMin:
		return 0, &BelowMinError{Key: add.Key, Repeated: r.sent.Repeated}
	case r.sent.Gone:
		return 0, pbftclient.ErrResultGone
	}
	return strconv.ParseInt(string(r.Value), 10, 64)
}

// PutFor is like [Store.Put], but the key expires after ttl, which must be positive. It needs version 8 of the rules.
func (s *Store) PutFor(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	if ttl <= 0 {
		return fmt.Errorf("pbftkv: the time until a key expires must be positive, got %v", ttl)
	}

	_, err := s.sendJSON(ctx, Put{Key: key, Value: value, TTL: ttl}.op())
	return err
}
