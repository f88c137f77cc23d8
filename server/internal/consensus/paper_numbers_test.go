package consensus

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestNumbersAreAMap(t *testing.T) {
	for seed := range longtest.Pick[uint64](2, 20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var table numberTable
		var spare spareTables
		model, base := map[uint64]*group{}, rnd.Uint64N(1<<40)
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
				model[x] = new(group)
				table.put(x, model[x], &spare)
			case table.count > 0 && rnd.IntN(2) == 0:
				table.remove(x, &spare)
				delete(model, x)
			}
			if rnd.IntN(300) == 0 { // Remove everything.
				table.each(func(x uint64) { table.remove(x, &spare) })
				clear(model)
			}
			var all []uint64
			table.each(func(x uint64) { all = append(all, x) })
			slices.Sort(all)
			if want := slices.Sorted(maps.Keys(model)); !slices.Equal(all, want) || table.count != len(want) {
				t.Fatalf("seed %d, step %d: the table has the %d numbers %v, want %v", seed, step, table.count, all, want)
			}
			if got := table.get(x); got != model[x] {
				t.Fatalf("seed %d, step %d: get(%d) = %p, want %p", seed, step, x, got, model[x])
			}
		}
		if len(spare) > 1 {
			t.Fatalf("one client left %d spare tables, want at most 1", len(spare))
		}
	}
}

func TestTablesOfIdleClientsAreBounded(t *testing.T) {
	var spare spareTables
	for range 2 * maxSpareTables {
		var table numberTable
		table.put(1, new(group), &spare)
		table.put(1+minSlots, new(group), &spare)
		table.remove(1, &spare)
		table.remove(1+minSlots, &spare)
		if table.slots != nil || len(spare) != 1 {
			t.Fatalf("the client has the table %v and there are %d spare tables, want none and 1", table.slots, len(spare))
		}
	}
	many := make([]numberTable, 2*maxSpareTables)
	for i := range many {
		many[i].put(1, new(group), &spare)
	}
	for i := range many {
		many[i].remove(1, &spare)
	}
	if len(spare) != maxSpareTables {
		t.Fatalf("there are %d spare tables, want %d", len(spare), maxSpareTables)
	}
}
