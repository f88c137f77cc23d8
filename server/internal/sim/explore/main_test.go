//go:build !quick

package main

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/sim"
)

func all(next func() (uint64, bool)) (seeds []uint64) {
	for seed, ok := next(); ok; seed, ok = next() {
		seeds = append(seeds, seed)
	}
	return seeds
}

func TestSeedsFollowEachOther(t *testing.T) {
	if got, want := all(chooseSeeds(17, 3, false)), []uint64{17, 18, 19}; !slices.Equal(got, want) {
		t.Errorf("seeds are %v, want %v", got, want)
	}
}

func TestOnlySeedsWithLiarsAndReadsCount(t *testing.T) {
	longtest.Slow(t)
	seeds := all(chooseSeeds(0, 4, true))
	if len(seeds) != 4 {
		t.Fatalf("seeds are %v, want 4 seeds", seeds)
	}
	for _, seed := range seeds {
		r := sim.Run(seed, sim.Options{})
		if liars, reads := len(r.Plan.Liars), r.Coverage["reads without ordering"]; liars == 0 || reads == 0 {
			t.Errorf("seed %d has %d liars and %d accepted reads, want some of both", seed, liars, reads)
		}
	}
}
