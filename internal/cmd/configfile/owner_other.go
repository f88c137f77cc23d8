//go:build !unix

package configfile

import "os"

// copyOwner does nothing, because files have no numeric owners on this system.
func copyOwner(*os.File, os.FileInfo) {}
