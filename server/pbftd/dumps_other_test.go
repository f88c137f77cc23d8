//go:build !quick && !linux

package pbftd_test

import "testing"

func TestNoProgramCanDumpItsKeys(t *testing.T) {
	t.Skip("only Linux has a flag that says whether a process can be dumped")
}
