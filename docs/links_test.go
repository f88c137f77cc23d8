//go:build !quick

package docs_test

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	codeSpan = regexp.MustCompile("`[^`]+`")
	// link captures the target of an inline link, an image or a link definition.
	link        = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]\n]+\]: +)([^)\s]+)`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestEveryLinkResolves(t *testing.T) {
	for _, file := range markdownFiles(t, "..") {
		for _, target := range brokenLinks(os.DirFS(".."), file, read(t, "../"+file)) {
			t.Errorf("%s links to %s, which does not exist", file, target)
		}
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	const text = "# Top\n[a](#top) [`b`](../b.md#12-a-replicas-max_drift) [c](../b.md#twice-1)\n" +
		"[d](https://x.example/y) `f[T](x)`\n````\n```\ng[T](x)\n````\n" +
		"[two\nlines](b.md) ![e](gone.png) [f](#twice) [g](../b.md#comment) [h](../b.md#twice-2)\n[i]: gone.md\n"
	root := fstest.MapFS{
		"docs/a.md": {Data: []byte(text)},
		"b.md":      {Data: []byte("## 1.2 A replica's `max_drift`\n## Twice\n## Twice\n```sh\n# comment\n```\n")},
	}
	want := []string{"b.md", "gone.png", "#twice", "../b.md#comment", "../b.md#twice-2", "gone.md"}
	if got := brokenLinks(root, "docs/a.md", text); !slices.Equal(got, want) {
		t.Errorf("the broken links are %q, want %q", got, want)
	}
}

// linksOf returns the targets of the links in a Markdown text.
func linksOf(text string) (targets []string) {
	prose := codeSpan.ReplaceAllString(withoutCodeBlocks(text), "code")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		targets = append(targets, m[1])
	}
	return targets
}

// brokenLinks returns the relative links in the text of file that lead to no file or heading in root.
func brokenLinks(root fs.FS, file, text string) []string {
	return slices.DeleteFunc(linksOf(text), func(target string) bool {
		u, err := url.Parse(target)
		if err != nil || u.IsAbs() {
			return err == nil
		}
		name := file
		if u.Path != "" {
			name = path.Join(path.Dir(file), u.Path)
		}
		if u.Fragment == "" {
			_, err := fs.Stat(root, name)
			return err == nil
		}
		page, err := fs.ReadFile(root, name)
		return err == nil && anchorsOf(string(page))[u.Fragment]
	})
}

// anchorsOf returns the anchors that GitHub gives to the headings of a Markdown text.
func anchorsOf(text string) map[string]bool {
	anchors := map[string]bool{}
	for line := range strings.Lines(withoutCodeBlocks(text)) {
		if line[0] != '#' {
			continue
		}
		base := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(strings.Trim(line, "# \n")), ""), " ", "-")
		anchor := base
		for n := 1; anchors[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		anchors[anchor] = true
	}
	return anchors
}

func withoutCodeBlocks(text string) string {
	var b strings.Builder
	fence := "" // fence holds the backticks that opened the current block.
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		switch {
		case fence == "" && strings.HasPrefix(trimmed, "```"):
			fence = trimmed[:strings.LastIndex(trimmed, "`")+1]
		case fence == "":
			b.WriteString(line)
		case trimmed == fence:
			fence = ""
		}
	}
	return b.String()
}
