//go:build !linux

package testport

import "testing"

func TestTheKernelGivesAReservedPortToNobodyElse(t *testing.T) {
	t.Skip("only on Linux does the kernel enforce a reservation")
}
