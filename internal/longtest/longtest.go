// Package longtest tells tests whether to run their exhaustive sweeps in full.
//
// By default a sweep runs a fixed sample of its cases, which keeps go test quick. The
// command make long sets the environment variable PBFT_LONG, and every case runs. The switch
// is a variable rather than a flag because go test ./... fails in every package that does
// not define a flag that it was given.
package longtest

import "os"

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
