package etcd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func TestTheIndexAgreesWithAMapWhileItGrowsAndShrinks(t *testing.T) {
	override(t, &fanout, 32) // The tree must gain and lose a level.
	r := rand.New(rand.NewPCG(1, 2))
	draw := func() []byte { // Some leaves have only short keys, and others have keys on both sides of maxPackedKey.
		i := r.IntN(8000)
		if i < 3000 {
			return fmt.Appendf(nil, "%04d%*s", i, maxPackedKey-5+i%(1+i/1000), "")
		}
		return fmt.Appendf(nil, "%04d", i)
	}
	var x index
	last := map[string]ordinal{}
	check := func(now int64) {
		span, since := op.Span{Key: draw(), End: draw()}, ordinalAt(op.Position{Revision: 1 + r.Int64N(now)})
		if r.IntN(3) == 0 {
			span.End = []byte{0}
		}
		var got, want []string
		x.walk(span, since, func(it item) bool {
			got = append(got, it.key())
			return true
		})
		for name, s := range last {
			if span.Contains([]byte(name)) && (s.exists() || s >= since) {
				want = append(want, name)
			}
		}
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("the walk of %q found %d keys, want %d", span, len(got), len(want))
		}
		got = nil
		w := walker{since: since, known: since, backward: true, visit: func(it item) bool {
			got = append(got, it.key())
			return true
		}}
		w.walk(&x, span)
		all := len(want)
		want = slices.DeleteFunc(want, func(name string) bool { return last[name] < since })
		if slices.Reverse(got); !slices.Equal(got, want) || w.skipped != all-len(want) {
			t.Fatalf("%q has %d changed keys and %d others, want %d of %d", span, len(got), w.skipped, len(want), all)
		}
	}
	const steps = 30_000
	for now := int64(1); now <= steps; now++ {
		// Towards the end, nearly all changes are deletions, so that whole subtrees can be skipped.
		name, s := draw(), newOrdinal(op.Position{Revision: now}, r.Int64N(steps/2) < now)
		x.add(name, s, func(item) {})
		if previous, _ := x.find(name).around(s); previous != last[string(name)] {
			t.Fatalf("the previous version of %s is %d, want %d", name, previous, last[string(name)])
		}
		last[string(name)] = s
		if now%500 == 0 {
			check(now)
		}
	}
	names := slices.Sorted(maps.Keys(last))
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	for i, name := range names {
		x.add([]byte(name), newOrdinal(op.After(steps), true), func(item) {})
		x.remove([]byte(name))
		delete(last, name)
		if i%200 == 0 {
			check(steps)
		}
	}
	if x.root.size() != 0 {
		t.Errorf("the root of an empty index has %d entries", x.root.size())
	}
}
