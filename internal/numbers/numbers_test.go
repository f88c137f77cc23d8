package numbers

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
)

func TestNumbersAreAMap(t *testing.T) {
	for seed := range longtest.Pick[uint64](2, 20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var table Table[int]
		var spare Spares[int]
		model, base := map[uint64]*int{}, rnd.Uint64N(1<<40)
		for step := range 5000 {
			x := base + rnd.Uint64N(40)
			switch rnd.IntN(20) {
			case 0:
				base += rnd.Uint64N(100)
			case 1:
				x = base + maxSlots*rnd.Uint64N(4) // This number collides with base.
			}
			switch old := model[x]; {
			case old == nil && rnd.IntN(3) > 0:
				model[x] = new(int)
				table.Put(x, model[x], &spare)
			case table.count > 0 && rnd.IntN(2) == 0:
				table.Remove(x, &spare)
				delete(model, x)
			}
			if rnd.IntN(300) == 0 { // Remove everything.
				table.Each(func(x uint64) { table.Remove(x, &spare) })
				clear(model)
			}
			var all []uint64
			table.Each(func(x uint64) { all = append(all, x) })
			slices.Sort(all)
			if want := slices.Sorted(maps.Keys(model)); !slices.Equal(all, want) || table.count != len(want) {
				t.Fatalf("seed %d, step %d: the table has the %d numbers %v, want %v", seed, step, table.count, all, want)
			}
			if got := table.Get(x); got != model[x] {
				t.Fatalf("seed %d, step %d: get(%d) = %p, want %p", seed, step, x, got, model[x])
			}
		}
		if len(spare) > 1 {
			t.Fatalf("one client left %d spare tables, want at most 1", len(spare))
		}
	}
}

func TestTablesOfIdleClientsAreBounded(t *testing.T) {
	var spare Spares[int]
	for range 2 * maxSpareSlots {
		var table Table[int]
		table.Put(1, new(int), &spare)
		table.Put(1+minSlots, new(int), &spare)
		table.Remove(1, &spare)
		table.Remove(1+minSlots, &spare)
		if table.slots != nil || len(spare) != 1 {
			t.Fatalf("the client has the table %v and there are %d spare tables, want none and 1", table.slots, len(spare))
		}
	}
	many := make([]Table[int], 2*maxSpareSlots)
	for i := range many {
		many[i].Put(1, new(int), &spare)
	}
	for i := range many {
		many[i].Remove(1, &spare)
	}
	if len(spare) != maxSpareSlots {
		t.Fatalf("there are %d spare tables, want %d", len(spare), maxSpareSlots)
	}
}
