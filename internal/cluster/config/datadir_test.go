package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADataDirectoryIsAFullPath(t *testing.T) {
	home, here := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(here)
	for dir, want := range map[string]string{
		"data":       here + "/data/2",
		"../x":       filepath.Dir(here) + "/x/2",
		"/srv/pbft":  "/srv/pbft/2",
		"~/pbft":     home + "/pbft/2",
		"./~/pbft":   here + "/~/pbft/2",
		"Bob’s data": here + "/Bob’s data/2",
		"100%":       here + "/100%/2",
	} {
		c := Config{DataDir: dir}
		if got, err := c.LocateData(2); err != nil || got != want {
			t.Errorf("LocateData for %s = %s, %v; want %s", dir, got, err, want)
		}
	}
	for dir, want := range map[string]string{
		"~bob/pbft":     "other users' home directories are not expanded",
		"$HOME/pbft":    "variables are not expanded",
		"${DATA}":       "variables are not expanded",
		"%APPDATA%/x":   "variables are not expanded",
		"“data”":        "the typographic quote “ (U+201C)",
		"data\u00a0":    "a no-break space (U+00A0)",
		"\u200b/srv/db": "an invisible character (U+200B)",
	} {
		c := Config{DataDir: dir}
		if got, err := c.LocateData(2); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("LocateData for %s = %s, %v; want an error containing %q", dir, got, err, want)
		}
	}
}

// If a directory with the literal name exists, the name is not expanded or rejected.
func TestAnExistingDirectoryWithAnOddNameIsAccepted(t *testing.T) {
	here := t.TempDir()
	t.Setenv("HOME", t.TempDir())
	t.Chdir(here)
	for _, dir := range []string{"~/pbft", "$HOME", "“data”"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		c := Config{DataDir: dir}
		if got, err := c.LocateData(0); err != nil || got != filepath.Join(here, dir, "0") {
			t.Errorf("LocateData for %s = %s, %v; want the existing directory", dir, got, err)
		}
	}
}
