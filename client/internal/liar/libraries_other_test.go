//go:build !linux && !quick

package liar_test

import "testing"

func TestALiarCanNeitherDeceiveStopNorExhaustALibrary(t *testing.T) {
	t.Skip("this test measures the libraries' processes through /proc, which needs Linux")
}
