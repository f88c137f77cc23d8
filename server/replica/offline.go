package replica

import (
	"io"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// The functions in this file work on the data of replicas that are not running.

type (
	// An Examination holds the main figures of a data directory.
	Examination = offline.Examination
	// CompareOptions are the arguments of [Compare].
	CompareOptions = offline.CompareOptions
	// A Comparison is the result of [Compare].
	Comparison = offline.Comparison
	// SealOptions are the arguments of [Seal].
	SealOptions = offline.SealOptions
	// Sealed describes a sealed state and a replica's vote for it.
	Sealed = offline.Sealed
	// RestoreOptions are the arguments of [Restore].
	RestoreOptions = offline.RestoreOptions
	// Restored describes the result of [Restore].
	Restored = offline.Restored
)

// Check verifies the data directory of a stopped replica and prints a summary of its contents. It does not modify the
// directory. If anything is damaged, the error says what.
func Check(dir string, out io.Writer) error {
	_, err := offline.Examine(dir, out)
	return err
}

// Examine is like [Check], but also returns the main figures. They may be incomplete if there is an error.
func Examine(dir string, out io.Writer) (Examination, error) { return offline.Examine(dir, out) }

// Dump prints the history in the data directory of a stopped replica as one line of JSON, and returns the ranges of
// batches that are missing from it. It does not modify the directory.
func Dump(dir string, out io.Writer) (missing []execution.Range, err error) {
	return offline.Dump(dir, out)
}

// Compare looks for the first batch at which the replicas of a cluster have diverged, or at which they might have. It
// executes the batches in their logs many times, and compares the outcomes with each other and with what each replica
// has recorded. It does not modify the directories.
func Compare(o CompareOptions) (*Comparison, error) { return offline.Compare(o) }

// Seal creates the data directory with which a replica begins the next epoch. It leaves the old directory unchanged, so
// the old epoch can continue until a quorum has sealed the same state.
//
// The state includes the batches that the replica has only accepted, because they may have been answered. Unless
// SealOptions.Rollback is set, Seal fails and creates nothing if batches are missing, if this program gives different
// answers from the previous one, or if it cannot verify borrowed data. All hosts must then seal with the same Rollback.
func Seal(o SealOptions) (*Sealed, error) { return offline.Seal(o) }

// RehearseSeal is like [Seal], but does its work in a temporary directory, which it deletes. The result names the
// directory that Seal would create. Its Vote is empty, because the replica has not committed itself to the state.
func RehearseSeal(o SealOptions) (*Sealed, error) { return offline.RehearseSeal(o) }

// CheckVote verifies a vote for the first state of c's epoch, and returns the replica that cast it and that state.
func CheckVote(c *config.Config, vote string) (replica int, state Sealed, err error) {
	return offline.CheckVote(c, vote)
}

// Restore creates, from a backup, the data directories with which replicas begin a new cluster. Each directory must be
// missing or empty, or contain only what an interrupted Restore left behind. If each host restores its own replica,
// all of them must give the same RestoreOptions.Rollback.
func Restore(o RestoreOptions) (*Restored, error) { return offline.Restore(o) }

// RehearseRestore is like [Restore], but does its work in a temporary directory, which it deletes. The result names the
// directories that Restore would create, but contains no votes.
func RehearseRestore(o RestoreOptions) (*Restored, error) { return offline.RehearseRestore(o) }
