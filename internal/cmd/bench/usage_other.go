//go:build !unix

package bench

// ownUsage returns zeros, because this system does not report the usage of a process in that form.
func ownUsage() (cpuUS, peakB uint64) { return 0, 0 }
