//go:build !linux && !quick

package main

import "testing"

func TestRealProcesses(t *testing.T) {
	t.Skip("these tests need Linux, for /proc and for loopback addresses other than 127.0.0.1")
}
