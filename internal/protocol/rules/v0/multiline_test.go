package v0

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestTheYAMLLibraryIsTheReleasedOne pins the version of the library, on which the refusals in multiline.go depend.
func TestTheYAMLLibraryIsTheReleasedOne(t *testing.T) {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(strings.TrimSpace(string(mod)))
	if err != nil {
		t.Fatal(err)
	}
	mentions := regexp.MustCompile(`gopkg\.in/yaml\.v3.*`).FindAllString(string(text), -1)
	if len(mentions) != 1 || mentions[0] != "gopkg.in/yaml.v3 v3.0.1" {
		t.Errorf("go.mod has %q, but the results of old logs depend on gopkg.in/yaml.v3 v3.0.1", mentions)
	}
}
