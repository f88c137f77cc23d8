package script

import (
	"fmt"
	"math"
)

// An intRange is the result of range. It does not store its elements.
type intRange struct {
	start, stop, step int64
	count             int64
}

func builtinRange(_ *Thread, args Args) Value {
	r := &intRange{stop: args.Int(0), step: args.intOr(2, 1)}
	if args.present(1) {
		r.start = args.Int(0)
		r.stop = args.Int(1)
	}
	if r.step == 0 {
		panic(args.failf("the step cannot be 0"))
	}

	if distance, ahead := r.distanceTo(r.stop); ahead && distance > 0 {
		count := (distance-1)/magnitude(r.step) + 1
		if count > math.MaxInt64 {
			panic(overflow)
		}
		r.count = int64(count)
	}
	return r
}

// distanceTo returns how far n is from the start, provided that the range runs towards it.
func (r *intRange) distanceTo(n int64) (distance uint64, ahead bool) {
	if r.step > 0 {
		return uint64(n - r.start), n >= r.start
	}
	return uint64(r.start - n), n <= r.start
}

// at returns an element. The product may wrap around, but then the sum wraps back.
func (r *intRange) at(i int64) int64 {
	return r.start + i*r.step
}

func (r *intRange) contains(n int64) bool {
	distance, ahead := r.distanceTo(n)
	stride := magnitude(r.step)
	return ahead && distance%stride == 0 && distance/stride < uint64(r.count)
}

// equal reports whether two ranges have the same elements.
func (r *intRange) equal(other *intRange) bool {
	if r.count != other.count {
		return false
	}

	last := r.count - 1
	return r.count == 0 || (r.start == other.start && r.at(last) == other.at(last))
}

func (r *intRange) String() string {
	switch {
	case r.step != 1:
		return fmt.Sprintf("range(%d, %d, %d)", r.start, r.stop, r.step)
	case r.start != 0:
		return fmt.Sprintf("range(%d, %d)", r.start, r.stop)
	}
	return fmt.Sprintf("range(%d)", r.stop)
}
