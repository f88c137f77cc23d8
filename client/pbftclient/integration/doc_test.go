//go:build !quick

// These tests run the Go client against real and fake replicas. They have a directory of their own because "go mod
// tidy" also downloads whatever the tests of an imported package need, which would include the server's database.
package integration_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func TestImportingAClientDoesNotDownloadTheDatabase(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-test",
		"./client/pbftclient", "./config", "./gen/...")
	list.Dir = "../../.."
	packages, err := list.CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, packages)
	}

	if strings.Contains(string(packages), "cockroachdb/pebble") {
		t.Error("a package for clients, or one of its tests, depends on Pebble; move tests that start replicas here")
	}
}

// The examples in the client's documentation cannot start a cluster, so a copy of them runs here.
func TestTheDocumentedExamplesAreThoseThatRunHere(t *testing.T) {
	differences := regexp.MustCompile(
		`(?m)^(//go:build .*\n|package |func Example|\tdefer runExampleCluster|\t// (Output|This prints):).*\n`)
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return differences.ReplaceAllString(string(text), "")
	}

	if read("example_test.go") != read("../example_admin_test.go") {
		t.Error("example_test.go and ../example_admin_test.go differ; make the same change in both")
	}
}
