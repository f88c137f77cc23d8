// Package clitest checks that a command line keeps its promises to scripts. The tests of pbft and pbftd use it.
package clitest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// RequireFlag fails the test for each command below root that lacks the flag and is not among the exceptions. An
// exception is a command's path without the program's name. The test also fails for a command that
// docs/reference/scripting.md omits.
func RequireFlag(t *testing.T, root *cobra.Command, flag string, exceptions ...string) {
	t.Helper()
	page := readPage(t)

	var walk func(parent *cobra.Command, prefix string)
	walk = func(parent *cobra.Command, prefix string) {
		for _, cmd := range parent.Commands() {
			path := prefix + cmd.Name()
			has := cmd.Flags().Lookup(flag) != nil
			excepted := slices.Contains(exceptions, path)
			switch {
			case !has && !excepted:
				t.Errorf("the command %q has no --%s", path, flag)
			case has && excepted:
				t.Errorf("the command %q has --%s, so it should not be listed as an exception", path, flag)
			case has && !strings.Contains(page, " "+path+"`"):
				t.Errorf("docs/reference/scripting.md does not mention the command %q", path)
			}

			walk(cmd, path+" ")
		}
	}
	walk(root, "")
}

// Decode returns the JSON values in a command's standard output. It fails the test unless there is at least one value,
// each value is on a line of its own, and docs/reference/scripting.md names every key.
func Decode(t *testing.T, stdout string) (values []any) {
	t.Helper()
	page := readPage(t)
	for line := range strings.Lines(stdout) {
		var v any
		if err := json.Unmarshal([]byte(line), &v); err != nil || !strings.HasSuffix(line, "\n") {
			t.Fatalf("standard output has the line %q, which is not a complete line of JSON: %v", line, err)
		}
		requireDocumented(t, page, v)
		values = append(values, v)
	}
	if len(values) == 0 {
		t.Fatal("standard output is empty")
	}
	return values
}

// Want fails the test unless the JSON object v has the given fields. pairs alternates between keys and the expected
// values, formatted as by fmt.Sprint.
func Want(t *testing.T, v any, pairs ...string) {
	t.Helper()
	object, _ := v.(map[string]any)
	for pair := range slices.Chunk(pairs, 2) {
		if got := fmt.Sprint(object[pair[0]]); got != pair[1] {
			t.Errorf("%s is %s, want %s, in %v", pair[0], got, pair[1], v)
		}
	}
}

func requireDocumented(t *testing.T, page string, v any) {
	t.Helper()
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			requireDocumented(t, page, element)
		}
	case map[string]any:
		for key, value := range v { //maporder: each by itself
			if !strings.Contains(page, "`"+key+"`") {
				t.Errorf("docs/reference/scripting.md does not document the key %q", key)
			}
			if !slices.Contains([]string{"status", "settings", "config"}, key) { // Other pages document their contents.
				requireDocumented(t, page, value)
			}
		}
	}
}

// pagePath is the absolute path of docs/reference/scripting.md, as seen from client/command and server/command. It is
// determined before any test changes the directory.
var pagePath, _ = filepath.Abs("../../docs/reference/scripting.md")

func readPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(pagePath)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}
