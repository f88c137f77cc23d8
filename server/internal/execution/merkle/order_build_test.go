package merkle

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

func TestTheIndexDoesNotDependOnTheNumberOfWorkers(t *testing.T) {
	s := New(testCluster)
	want := [][]byte{{}}
	for i := range 5 * minRangeKeys {
		want = append(want, fmt.Appendf(nil, "%s%d", text(i%40), i))
	}
	want = append(want, sameBucket...)
	for _, key := range want {
		s.Put(key, nil)
	}
	slices.SortFunc(want, bytes.Compare)
	want = slices.CompactFunc(want, bytes.Equal)

	SetOrdered(s, []string{""})
	runs := s.order.runs.Len()
	for _, workers := range []int{1, 7} {
		s.order.build(s, workers)
		got := slices.Collect(s.KeysIn(nil, nil))
		if !slices.EqualFunc(got, want, bytes.Equal) || s.order.runs.Len() != runs {
			t.Fatalf("%d workers: %d keys in %d runs, want %d in %d", workers, len(got), s.order.runs.Len(), len(want), runs)
		}
	}

	for _, key := range want {
		s.Delete(key)
	}
	if left := slices.Collect(s.KeysIn(nil, nil)); len(left) > 0 || s.order.runs.Len() != 1 {
		t.Fatalf("deleting all keys left %d in %d runs", len(left), s.order.runs.Len())
	}
}

// A client chooses the buckets of its keys, and thus the order in which the index finds them.
func TestNoOrderOfTheKeysUnbalancesTheRanges(t *testing.T) {
	const count = 16 * minRangeKeys
	const gap = minRangeKeys / samplesPerRange
	for name, rank := range map[string]func(i int) int{
		"ascending":                func(i int) int { return i },
		"descending":               func(i int) int { return count - i },
		"against a regular sample": func(i int) int { return i%gap*count + i },
	} {
		var all run
		for i := range count {
			all.add(fmt.Appendf(nil, "%09d", rank(i)), +1)
		}

		for _, r := range all.divide(chooseBounds([]run{all}, [32]byte{1})) {
			if r.live > 3*minRangeKeys {
				t.Errorf("%s: a range has %d keys, want about %d", name, r.live, minRangeKeys)
			}
		}
	}
}
