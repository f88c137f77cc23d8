//go:build !unix

package api

import "math"

// openFiles returns the process's limit for open file descriptors. This system has none.
func openFiles() uint64 { return math.MaxUint64 }
