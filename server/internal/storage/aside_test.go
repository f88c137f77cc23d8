package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestADirectoryOpensAfterItsDataIsSetAsideWhateverNotesItHad(t *testing.T) {
	dir := t.TempDir()
	id := testIdentity()
	if _, err := claim(dir, &id); err != nil {
		t.Fatal(err)
	}

	// The record of votes belongs to the key, and the other notes to the data.
	const record = "voted-0123456789abcdef-0"
	places := map[string]string{record: "", remembersName: asideName, "halted": asideName, "seals": asideName}
	for name := range places {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := SetAside(dir); err != nil {
		t.Fatal(err)
	}

	s, err := Open(Options{Dir: dir, Identity: id, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for name, place := range places {
		if _, err := os.Stat(filepath.Join(dir, place, name)); err != nil {
			t.Error(err)
		}
	}
}
