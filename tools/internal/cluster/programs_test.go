//go:build linux

package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheLatestReleaseIsTheLastInTheManualsTable(t *testing.T) {
	if _, err := latestRelease("../../.."); err != nil {
		t.Error(err)
	}

	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "docs"), 0o700); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(root, "docs/upgrade.md")

	write(t, page, "| 0.9 | `aaaaaaa` | 8 |\n| 0.10 | `bbbbbbb` | 9 |\n\n| `name` | `ccccccc` |\n")
	if commit, err := latestRelease(root); err != nil || commit != "bbbbbbb" {
		t.Errorf("got the commit %q (%v), want bbbbbbb", commit, err)
	}

	write(t, page, "There are no releases.\n")
	if commit, err := latestRelease(root); err == nil {
		t.Errorf("got the commit %q from a page without a table", commit)
	}
}
