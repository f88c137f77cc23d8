//go:build linux

package main

import (
	"math"
	"strings"
	"testing"
)

func TestAFigureBeyondItsLimitFailsTheScenario(t *testing.T) {
	var out strings.Builder
	r := report{out: &out}
	r.atMost("a", 2, 2)
	r.atLeast("b", 0.7, 0.7)
	r.atMost("c", 2.1, 2)
	r.atLeast("d", 0.6, 0.7)
	r.atLeast("e", math.NaN(), 0.7)
	if len(r.missed) != 3 || strings.Count(out.String(), "MISSED") != 3 {
		t.Errorf("missed %v, want c, d and e:\n%s", r.missed, &out)
	}
}
