//go:build !(linux && (amd64 || arm64))

package file

import "testing"

func TestAFullFileSystemLeavesNoFileBehind(t *testing.T) {
	t.Skip("this test needs Linux on amd64 or arm64, to mount a small file system")
}
