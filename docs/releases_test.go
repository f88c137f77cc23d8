//go:build !quick

package docs_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// releaseRow matches a row of the table of releases, and captures the number and the commit. The checks and the tools
// that build releases read the same rows.
var releaseRow = regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `([0-9a-f]{7,})` ")

func releaseRows(t *testing.T) [][]string {
	t.Helper()
	rows := releaseRow.FindAllStringSubmatch(read(t, "upgrade.md"), -1)
	if len(rows) == 0 {
		t.Fatal("docs/upgrade.md has no table of releases")
	}
	return rows
}

func TestOnlyTheTableOfReleasesNamesTheirCommits(t *testing.T) {
	if _, err := os.Stat("../.git"); errors.Is(err, os.ErrNotExist) {
		t.Skip("only a git clone can tell which files are part of the project")
	}
	args := []string{"-C", "..", "grep", "-I", "--no-color", "--line-number", "--no-column"}
	for _, row := range releaseRows(t) {
		args = append(args, "-e", row[2][:7])
	}
	// The vectors of results are frozen, including their comments.
	args = append(args, "--", ":!server/replica/testdata/results/*.txt")
	found, err := exec.CommandContext(t.Context(), "git", args...).Output()
	check(t, err) // At least the table matches.
	for line := range strings.Lines(string(found)) {
		parts := strings.SplitN(line, ":", 3)
		if file, number, text := parts[0], parts[1], parts[2]; file != "docs/upgrade.md" || !releaseRow.MatchString(text) {
			t.Errorf("%s:%s names a release by its commit; use its number from docs/upgrade.md", file, number)
		}
	}
}

func TestTheChangelogDescribesTheLatestRelease(t *testing.T) {
	rows := releaseRows(t)
	if latest := rows[len(rows)-1][1]; !strings.Contains(read(t, "../CHANGELOG.md"), "\n## "+latest+"\n") {
		t.Errorf("CHANGELOG.md has no section on release %s", latest)
	}
}

// The version comes from the changelog, because a release's own commit cannot be in its table of releases.
func TestTheCommandsAndLibrariesHaveTheVersionOfTheLatestRelease(t *testing.T) {
	version := regexp.MustCompile(`(?m)^## ([0-9.]+)$`).FindStringSubmatch(read(t, "../CHANGELOG.md"))[1]
	if strings.Count(version, ".") == 1 {
		version += ".0"
	}
	for file, format := range map[string]string{
		"internal/cli/release.go":        "latestRelease = %q",
		"client/python/pyproject.toml":   "version = %q",
		"client/typescript/package.json": `"version": %q`,
	} {
		if want := fmt.Sprintf(format, version); !strings.Contains(read(t, "../"+file), want) {
			t.Errorf("%s lacks %s", file, want)
		}
	}
}

func TestAnOlderClusterIsToldToGoThroughTheLatestRelease(t *testing.T) {
	rows := releaseRows(t)
	for file, format := range map[string]string{
		"internal/protocol/protocol.go":             "PreviousRelease = %q",
		"client/python/src/pbft_client/_too_old.py": "PREVIOUS_RELEASE = %q",
		"client/typescript/src/too_old.ts":          "PREVIOUS_RELEASE = %q",
	} {
		if want := fmt.Sprintf(format, rows[len(rows)-1][1]); !strings.Contains(read(t, "../"+file), want) {
			t.Errorf("%s lacks %s", file, want)
		}
	}
}
