package setup

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/server/internal/execution"
)

// StateError adds the data directory to an error about the state in it. If the state differs from what was saved
// although all checksums on disk are valid, either this program or the memory is at fault. A faulty release would
// affect every replica at once, so such data is not set aside.
func StateError(dir string, err error) error {
	if !errors.Is(err, execution.ErrDamaged) {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	return fmt.Errorf("data directory %s: %w, although the disk's checksums are valid. Nothing was changed. "+
		"If other replicas report the same, go back to the previous release and report a bug. "+
		"Otherwise test this machine's memory, move the directory away, and start the replica, which will rejoin",
		dir, err)
}

// LostSave returns the warning that the disk has lost a saved state, although the log still holds all the batches.
func LostSave(saved, now uint64) string {
	return fmt.Sprintf("the disk has lost the state that was saved after batch %d, and has only the one after batch %d; "+
		"the log still has the batches in between, but the disk should be checked", saved, now)
}
