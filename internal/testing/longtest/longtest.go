// Package longtest keeps go test quick. It tells tests whether to run their exhaustive sweeps in full, and leaves the
// slowest tests to CI's full tier. CONTRIBUTING.md describes the tiers. The package also makes data directories cheap.
//
// By default a sweep runs a fixed sample of its cases. The command make long sets the environment variable PBFT_LONG,
// and every case runs. The switch is a variable rather than a flag because go test ./... fails in every package that
// does not define a flag that it was given.
package longtest

import (
	"flag"
	"os"
	"testing"
)

// Slow skips a test that needs more than about a second of CPU time, unless tests were selected with -run or sweeps run
// in full. It must be the first line of the test, because that is how .ci/run finds it.
func Slow(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" && !Enabled() {
		t.Skip("this test is slow; select it with -run, or run: bash .ci/run slow")
	}
}

// Enabled reports whether sweeps run in full. Call it from a test rather than during package initialisation, or
// the go command's test cache will not notice that the variable has changed.
func Enabled() bool {
	v := os.Getenv("PBFT_LONG")
	return v != "" && v != "0"
}

// Pick returns full if sweeps run in full, and sample otherwise.
func Pick[T any](sample, full T) T {
	if Enabled() {
		return full
	}
	return sample
}

// Unable skips a test that cannot run on this machine. In CI it fails the test, since nobody would read the reason.
func Unable(t *testing.T, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf("in CI, a check that cannot run fails: "+format, args...)
	}
	t.Skipf(format, args...)
}
