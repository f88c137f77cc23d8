//go:build !quick

package command

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestTheQuickStartNamesTheNewestRules(t *testing.T) {
	bundled := string(must(os.ReadFile("../../pbft.yaml")))
	for name, file := range map[string]string{"an empty directory": "", "a new clone": bundled} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if file != "" {
				writeText(t, defaultConfig, file)
			}
			b := newTestbed(4, untilEnd, syscall.SIGTERM)
			expectRun(t, b, exitOK, []string{"--all"})
			if got := b.options[0].Config.RulesVersion; got != rules.Latest {
				t.Errorf("rules_version is %d, want %d", got, rules.Latest)
			}
		})
	}
}

func TestConfigRefusesANewClustersFileWithKeysButWithoutRules(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(want int, args ...string) string {
		t.Helper()
		b := newTestbed(4, untilEnd, syscall.SIGTERM)
		expectRun(t, b, want, args)
		return b.stdout.String() + b.stderr.String()
	}
	remove := func(line string) {
		text := must(os.ReadFile("c/pbft.yaml"))
		writeText(t, "c/pbft.yaml", regexp.MustCompile("(?m)^"+line+".*\n").ReplaceAllString(string(text), ""))
	}
	advice := fmt.Sprintf(`add the line "rules_version: %d"`, rules.Latest)

	run(exitOK, "init", "c", "--app", "kv")
	remove("rules_version")
	if out := run(exitUsage, "config", "c/pbft.yaml"); !strings.Contains(out, advice) {
		t.Errorf("the refusal lacks the line to add:\n%s", out)
	}

	// Without the marks, it may be the file of an existing cluster.
	if err := os.RemoveAll("c/data"); err != nil {
		t.Fatal(err)
	}
	if out := run(exitOK, "config", "c/pbft.yaml"); !strings.Contains(out, advice) {
		t.Errorf("the output lacks the line to add:\n%s", out)
	}
}

func TestASealWithoutKeysTakesTheRulesOfTheDataIfTheFileNamesNone(t *testing.T) {
	t.Chdir(t.TempDir())
	c := replicatest.Start(t, 1, fmt.Sprintf("durability: disk\nrules_version: %d\n", rules.Latest))
	c.Stop()
	named := string(must(c.Config.YAML()))
	writeText(t, defaultConfig, regexp.MustCompile("(?m)^rules_version.*\n").ReplaceAllString(named, ""))

	b := newTestbed(4, untilEnd, syscall.SIGTERM)
	expectRun(t, b, exitOK, []string{"recover", "seal", "-i", "0"})
	if report := b.stderr.String(); strings.Contains(report, rules.RulesVersionName) {
		t.Errorf("the seal reports a change of the rules:\n%s", report)
	}
}
