//go:build unix

package file

import (
	"path/filepath"
	"syscall"
	"testing"
)

// A child process has a copy of every descriptor until it executes its program. The duplicate stands for that copy.
func TestCloseReleasesALockThatAChildHasInherited(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	lock, err := Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(lock.(heldLock).f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(inherited) }()
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := LockReadOnly(name)
	if err != nil {
		t.Fatalf("the file is still locked after Close: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}
