//go:build !linux && !quick

package perfbudget

import "time"

var began = time.Now()

// threadTime returns the elapsed wall time, because CPU time is measured only on Linux.
func threadTime() time.Duration { return time.Since(began) }
