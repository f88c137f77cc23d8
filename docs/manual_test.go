//go:build !quick

package docs_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	generatedPages = []string{"reference/commands.md", "reference/metrics.md"}

	// pastVersion matches the ways in which prose refers to an earlier release or to a particular version of the rules.
	pastVersion = regexp.MustCompile(`(?i)` + strings.ReplaceAll(strings.Join([]string{
		`releases? 0\.\d+`,
		`(clients|commands|libraries|proxies|replicas|those) of 0\.\d+`,
		`(earlier|older) (releases?|rules|versions? of the \[?rules)`,
		`rules[_\s]versions?\W{0,2} (of |to )?\d+`,
		`versions? \d+ (or later )?of the \[?rules`,
	}, "|"), " ", `\s+`))
)

func TestEveryPageIsInTheIndex(t *testing.T) {
	listed := linksOf(read(t, "README.md"))
	for _, page := range markdownFiles(t, ".") {
		if page != "README.md" && !slices.Contains(listed, page) {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
}

func TestOnlyTheTableOfReleasesMentionsPastVersions(t *testing.T) {
	for _, page := range append(usersPages(t), "../README.md") {
		// Examples show what the commands take and print, and the list of settings is generated from the code.
		prose, _, _ := strings.Cut(withoutCodeBlocks(read(t, page)), "<!-- keys:")
		for _, found := range pastVersion.FindAllString(prose, -1) {
			t.Errorf("%s mentions %q: move the remark to CHANGELOG.md, or to the table in docs/upgrade.md",
				path.Join("docs", page), found)
		}
	}
}

func TestMentionsOfPastVersionsAreFound(t *testing.T) {
	for text, want := range map[string]bool{
		"Release 0.4 lacks it.":                       true,
		"Replicas of 0.5 refuse it.":                  true,
		"Under earlier\nrules, it is refused.":        true,
		"It needs rules version 3.":                   true,
		"It needs `rules_version` 5 or later.":        true,
		"It needs [version 7 of the\nrules](a.md).":   true,
		"It needs version 4 of the [rules](a.md).":    true,
		"The administrators raise `rules_version`.":   false,
		"Version 2 of the language lists timers.":     false,
		"Older versions of Patroni pause for 0.5 s.":  false,
		"See the [versions of the rules](a.md) in 3.": false,
	} {
		if got := pastVersion.MatchString(text); got != want {
			t.Errorf("%q: found is %v, want %v", text, got, want)
		}
	}
}

// Whoever writes a client from scratch needs the formats, so signing.md may link to them.
func TestNoPageForUsersLinksIntoTheInternals(t *testing.T) {
	for _, page := range append(usersPages(t), generatedPages...) {
		if page == "README.md" || page == "reference/signing.md" {
			continue
		}
		for _, target := range linksOf(read(t, page)) {
			if strings.Contains(target, "internals/") {
				t.Errorf("docs/%s links to %s: state what the user needs on the page itself", page, target)
			}
		}
	}
}

// usersPages returns the pages that are neither internals nor generated references.
func usersPages(t *testing.T) []string {
	return slices.DeleteFunc(markdownFiles(t, "."), func(page string) bool {
		return path.Dir(page) == "internals" || slices.Contains(generatedPages, page)
	})
}

// markdownFiles returns the Markdown files below dir, relative to it. It skips hidden directories, and those that
// builds and package managers fill.
func markdownFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && (d.Name()[0] == '.' || slices.Contains([]string{"bin", "dist", "node_modules"}, d.Name())):
			return fs.SkipDir
		case path.Ext(name) == ".md":
			files = append(files, name)
		}
		return nil
	}))
	if len(files) == 0 {
		t.Fatalf("found no Markdown files in %s", dir)
	}
	return files
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	check(t, err)
	return string(text)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
