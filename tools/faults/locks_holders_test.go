//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestTenuresMustFollowEachOtherInTheOrderOfTheirNumbers(t *testing.T) {
	first := parseTenures("ann", "held 1 10 11\nreleased\nheld 1 20 90\nheld 1 9")
	for log, want := range map[string]string{
		"held 2 30 31\n": "",
		"held 2 5 21\n":  "", // The first check may have been late.
		"held 2 15 16\n": "ann still held the number 1",
		"held 2 1 2\n":   "ann still held the number 1",
		"held 1 30 31\n": "both got the fencing number 1",
	} {
		got := strings.Join(checkTenures(slices.Concat(first, parseTenures("bob", log))), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", log, got, want)
		}
	}
}
