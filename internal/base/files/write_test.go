package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

var writers = map[string]func(name string, fill Filler) error{
	"Create":     func(name string, fill Filler) error { return Create(name, 0o600, fill) },
	"Replace":    Replace,
	"ReplaceOwn": ReplaceOwn,
}

func replaceSync(t *testing.T, with func(dir string) error) {
	original := syncDir
	t.Cleanup(func() { syncDir = original })
	syncDir = with
}

func TestTheNameOfAWrittenFileSurvivesAPowerFailure(t *testing.T) {
	for way, write := range writers {
		var durable []byte
		replaceSync(t, func(dir string) (err error) {
			durable, err = os.ReadFile(filepath.Join(dir, "key"))
			return err
		})

		if err := write(filepath.Join(t.TempDir(), "key"), Bytes([]byte("new"))); err != nil || string(durable) != "new" {
			t.Errorf("%s returned %v, and a power failure would keep %q", way, err, durable)
		}
	}
}

func TestOnlyAUsersDirectoryMayBeImpossibleToSync(t *testing.T) {
	for way, write := range writers {
		for _, fault := range []error{fs.ErrPermission, errors.ErrUnsupported, syscall.EINVAL, syscall.EIO} {
			replaceSync(t, func(string) error { return fault })
			err := write(filepath.Join(t.TempDir(), "key"), Bytes(nil))

			if mustFail := way == "ReplaceOwn" || errors.Is(fault, syscall.EIO); (err != nil) != mustFail {
				t.Errorf("the sync failed with %q, and %s returned %v", fault, way, err)
			}
		}
	}
}

func TestAFailedWriteChangesNothing(t *testing.T) {
	fail := func(f *os.File) error { return errors.Join(Bytes([]byte("half"))(f), syscall.ENOSPC) }
	for way, write := range writers {
		dir := t.TempDir()
		old := filepath.Join(dir, "old")
		if err := write(old, Bytes([]byte("whole"))); err != nil {
			t.Fatal(err)
		}

		if write(old, fail) == nil || !errors.Is(write(filepath.Join(dir, "new"), fail), syscall.ENOSPC) {
			t.Errorf("%s hides a failure", way)
		}
		text, _ := os.ReadFile(old)
		if entries, _ := os.ReadDir(dir); len(entries) != 1 || string(text) != "whole" {
			t.Errorf("%s has left the files %v, and the old one holds %q", way, entries, text)
		}
	}
}
