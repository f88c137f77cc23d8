package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

// Setting data aside must also work if a crash interrupts it. Only the most recently damaged data is kept.
func TestDamagedDataIsSetAsideAsAWhole(t *testing.T) {
	dir := t.TempDir()
	open := func() (isNew bool) {
		t.Helper()
		s, err := Open(Options{Dir: dir, Identity: testIdentity(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		return s.New
	}
	if !open() || open() {
		t.Fatal("only the first start should find an empty directory")
	}
	for _, crashed := range []bool{false, true} {
		if err := os.WriteFile(filepath.Join(dir, stateName, "marked"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		aside, err := SetAside(dir)
		if err != nil {
			t.Fatal(err)
		}
		// Simulate a crash just after the marker was moved.
		if crashed {
			if err := os.Rename(filepath.Join(dir, markerName), filepath.Join(dir, movingName, markerName)); err != nil {
				t.Fatal(err)
			}
		}
		if !open() {
			t.Errorf("crashed %t: the directory is not empty", crashed)
		}
		for _, name := range []string{markerName, filepath.Join(stateName, "marked")} {
			if _, err := os.Stat(filepath.Join(aside, name)); err != nil {
				t.Errorf("crashed %t: %v", crashed, err)
			}
		}
	}
	if open() {
		t.Error("the directory counts as new again, so its new data was lost")
	}
}
