//go:build !unix

package keys

import "io/fs"

// exposure never reports a problem, because file modes do not restrict readers on this system.
func exposure(fs.FileInfo) (problem string, safe fs.FileMode) { return "", 0 }
