//go:build !linux && !darwin

package supervisor

import (
	"context"
	"errors"
)

// Supported says whether Run works on this system.
const Supported = false

// TakeOver does nothing on this system.
func TakeOver() {}

// Run fails on this system.
func Run(context.Context, Job) (code int, err error) { return 0, errors.ErrUnsupported }
