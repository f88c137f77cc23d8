//go:build !quick

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	goBlock     = regexp.MustCompile("(?s)```go\n(.*?)```")
	indentation = regexp.MustCompile(`(?m)^\t+`)
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return indentation.ReplaceAllString(string(text), "")
}

func TestTheManualQuotesThisCode(t *testing.T) {
	files, _ := filepath.Glob("*.go") // The pattern is valid.

	var source strings.Builder
	for _, name := range files {
		source.WriteString(read(t, name))
	}
	blocks := goBlock.FindAllStringSubmatch(read(t, "../../docs/application.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("docs/application.md shows no Go code")
	}
	for _, block := range blocks {
		if !strings.Contains(source.String(), "\n"+block[1]) {
			t.Errorf("docs/application.md shows code that is not in this example:\n%s", block[1])
		}
	}
}
