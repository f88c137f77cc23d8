package api

import (
	"math"
	"testing"
)

func TestClientsGetHalfOfTheFilesAtMost(t *testing.T) {
	for _, files := range []uint64{256, 1024, 4096, 1 << 20, math.MaxUint64} {
		for _, replicas := range []int{1, 4, 10} {
			open, silent := maxConns(files, replicas)
			if open < 1 || silent < 1 || uint64(replicas*(open+silent)) > files/2 {
				t.Errorf("%d files, %d replicas: the limits are %d open and %d silent connections each; "+
					"want positive limits that use at most half of the files", files, replicas, open, silent)
			}
		}
	}
}

func TestTheLimitsOnConnectionsAreThoseOfTheManual(t *testing.T) {
	for files, want := range map[uint64][2]int{1 << 20: {8192, 1024}, 20_480: {8192, 1024}, 1024: {410, 102}} {
		if open, silent := maxConns(files, 1); open != want[0] || silent != want[1] {
			t.Errorf("with %d files, the limits are %d open and %d silent connections, want %v", files, open, silent, want)
		}
	}
}
