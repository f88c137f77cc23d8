//go:build !quick

// Package api_test compares the module's exported names with the lists in this directory. README.md describes them.
package api_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite next.txt")

// lists holds the lines of the files in this directory.
type lists struct {
	released []string // released holds the lines of all releases.
	next     []string
	except   []string

	reasons map[string]string // reasons says why some of the lines in next have to be exported.
}

// readLines returns the lines of a file, except for blank ones and comments.
func readLines(t *testing.T, name string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

func TestEveryExportedNameIsListed(t *testing.T) {
	l := lists{except: readLines(t, "except.txt")}
	l.next, l.reasons = splitReasons(readLines(t, "next.txt"))
	files, _ := filepath.Glob("*.txt") // The pattern is valid.
	for _, name := range without(files, []string{"next.txt", "except.txt"}) {
		released, _ := splitReasons(readLines(t, name))
		l.released = append(l.released, released...)
	}

	exported := load(t, os.DirFS("..")).list(l.released)
	if *update {
		l.next = without(exported, l.released)
		if err := os.WriteFile("next.txt", []byte(joinReasons(l.next, l.reasons)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, problem := range l.compare(exported) {
		t.Error(problem)
	}
}

// compare describes how the lines for the current code differ from the lists.
func (l lists) compare(exported []string) (problems []string) {
	report := func(lines []string, advice string) {
		if len(lines) > 0 {
			problems = append(problems, fmt.Sprintf("%s:\n%s", advice, strings.Join(lines, "\n")))
		}
	}
	added := without(exported, l.released)
	report(without(added, l.next), "these names are exported but not listed; "+
		"unexport them, or run make api to add these lines to api/next.txt")
	report(l.unjustified(added), "these names are new in packages that are only implementation; unexport them, using "+
		"internal/base/private if need be, or end their lines in api/next.txt with \""+reasonPrefix+"the reason\"")
	report(without(l.next, added), "these lines of api/next.txt describe no addition; run make api to remove them")
	report(without(without(l.released, l.except), exported), "these released names are gone or have changed; "+
		"restore them, or see api/README.md if programs that use them still compile")
	report(without(l.except, without(l.released, exported)),
		"these lines of api/except.txt are not needed; remove them")
	report(slices.DeleteFunc(added, func(line string) bool {
		match := rpc.FindStringSubmatch(line)
		return match == nil || match[1] == openService
	}), "new RPCs belong in the service "+openService+", but these add a service or extend another one")
	return problems
}

// openService is the only gRPC service that may gain methods.
const openService = "ClusterService"

// rpc matches the names that are generated for each gRPC service and for each of its methods, and captures the service.
var rpc = regexp.MustCompile(`^pkg gen/\S+, (?:var|const) ([^_ ]+)_(?:ServiceDesc|\w+_FullMethodName) `)

// without returns the lines that are not in others.
func without(lines, others []string) []string {
	drop := map[string]bool{}
	for _, line := range others {
		drop[line] = true
	}
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return drop[line] })
}
