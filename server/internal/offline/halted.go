package offline

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// The core halts when the cluster contradicts its log, as happens to a survivor whose peers have begun again from
// nothing. It may have accepted their proposals by then, and a seal must not execute those on top of its own history.

const haltFile = "halted"

// NoteHalt records in a data directory that the core has halted with the given batch as its last committed one.
func NoteHalt(dir string, committed uint64) error {
	return file.WriteFileAtomic(filepath.Join(dir, haltFile), fmt.Appendf(nil, phrase.HaltNote, committed))
}

// endsInHalt reports whether the replica in dir has committed nothing since its core halted.
func endsInHalt(dir string, committed uint64) bool {
	text, err := os.ReadFile(filepath.Join(dir, haltFile))
	if os.IsNotExist(err) {
		return false
	}

	var haltedAfter uint64
	_, unreadable := fmt.Sscanf(string(text), phrase.HaltNote, &haltedAfter)
	return unreadable != nil || committed <= haltedAfter
}
