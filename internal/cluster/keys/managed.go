package keys

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// IsManaged reports whether a key file seems to come from a secret manager, in which case no command may create or
// rename its next key unasked. A key that existed only in memory would be lost, and the manager would put the old one
// back. If the configuration file is in memory too, this is a trial in a temporary directory.
func IsManaged(file, config string) bool {
	return isReadOnly(filepath.Dir(file)) || (platform.InMemory(file) && !platform.InMemory(config))
}

func isReadOnly(dir string) bool { return errors.Is(platform.CheckWritable(dir), syscall.EROFS) }

// checkPlace returns an error if a new plain key does not belong in a file. A key in memory may be linked or mounted
// into a directory on a disk, where its successor must not end up.
func checkPlace(file string) error {
	const remedy = "create the key in a private directory in memory, and have your secret manager provide it " +
		"(docs/keys.md)"

	dir := filepath.Dir(file)
	present, isNext := strings.CutSuffix(file, Next)
	switch {
	case isReadOnly(dir):
		return fmt.Errorf("cannot create %s, because its directory is read-only: %s", file, remedy)
	case isNext && platform.InMemory(present) && !platform.InMemory(dir):
		return fmt.Errorf("%s is kept in memory, but %s would be on a disk: %s", present, file, remedy)
	}
	return nil
}
