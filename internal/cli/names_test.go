//go:build !quick

package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNamesCanBeTypedAsTheyStand(t *testing.T) {
	for _, tt := range []struct {
		arg0, self, other string
		want              Names
	}{
		{"pbftd", "cmd/pbftd", "cmd/pbft", Names{"pbftd", "pbftd", "pbft"}},
		{"./pbftd", "cmd/pbftd", "cmd/pbft", Names{"pbftd", "./pbftd", "./pbft"}},
		{"/usr/local/bin/pbft", "cmd/pbft", "cmd/pbftd", Names{"pbft", "/usr/local/bin/pbft", "/usr/local/bin/pbftd"}},
		{"/tmp/go-build17/b001/exe/server", "server", "client", Names{"server", GoRun("./server"), GoRun("./client")}},
		{"/root/.cache/go-build/ab/abcd-d/pbft", "cmd/pbft", "cmd/pbftd",
			Names{"pbft", GoRun("./cmd/pbft"), GoRun("./cmd/pbftd")}},
	} {
		if got := As(tt.arg0, tt.self, tt.other); got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.arg0, got, tt.want)
		}
	}
}

func TestAFullPathIsShortenedToWhatFindsTheSameCommand(t *testing.T) {
	bin, here := t.TempDir(), t.TempDir()
	t.Setenv("PATH", bin)
	t.Chdir(here)

	installed := filepath.Join(bin, "pbft.exe")
	if err := os.WriteFile(installed, nil, 0o700); err != nil {
		t.Fatal(err)
	}

	elsewhere := filepath.Join(t.TempDir(), "pbft.exe")
	for path, want := range map[string]string{
		installed:                       "pbft.exe",
		filepath.Join(here, "pbft.exe"): filepath.FromSlash("./pbft.exe"),
		elsewhere:                       elsewhere,
		"pbft":                          "pbft",
	} {
		if got := shorten(path); got != want {
			t.Errorf("%s was shortened to %s, want %s", path, got, want)
		}
	}
}
