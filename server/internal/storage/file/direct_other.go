//go:build !(linux && (amd64 || arm64))

package file

import (
	"errors"
	"os"
)

func openDirect(string, bool) (*os.File, error) {
	return nil, errors.New("it is supported only on Linux, on amd64 and arm64")
}
