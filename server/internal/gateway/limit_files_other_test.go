//go:build !unix

package gateway

import "math"

// openFiles returns the process's limit for open file descriptors. This system has none.
func openFiles() uint64 { return math.MaxUint64 }
