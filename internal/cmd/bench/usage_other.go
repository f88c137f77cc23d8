//go:build !unix

package bench

// ownUsage returns zeros, because this system has no getrusage call.
func ownUsage() (cpuUS, peakB uint64) { return 0, 0 }
