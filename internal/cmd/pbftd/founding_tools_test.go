//go:build !quick

package pbftd

import (
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
)

// rewrite parses a file and writes it again, as Helm, Ansible and yq do. It returns the configuration before and after.
func rewrite(t *testing.T, file string) (before, after *config.Config) {
	t.Helper()
	load := func() *config.Config {
		c, err := config.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	before = load()

	var values map[string]any
	text, err := os.ReadFile(file)
	if err == nil {
		err = yaml.Unmarshal(text, &values)
	}
	if err == nil {
		text, err = yaml.Marshal(values)
	}
	if err != nil {
		t.Fatal(err)
	}
	writeText(t, file, string(text))
	return before, load()
}

// wantNoGuardLost rewrites a generated file. It must mean the same afterwards, except that it may found nothing.
func wantNoGuardLost(t *testing.T, file string) {
	t.Helper()
	before, after := rewrite(t, file)
	if founding.IsUnlimited(before) || founding.IsUnlimited(after) {
		t.Errorf("%s can found its cluster at any date", file)
	}
	if !before.FoundUntil.IsZero() {
		runs(t, exitOK, "has lost the comment", "config", file)
	}

	before.FoundUntil = time.Time{}
	if !reflect.DeepEqual(before, after) {
		t.Errorf("%s has changed from\n%+v to\n%+v", file, before, after)
	}
}

func TestAToolThatDropsCommentsRemovesNoGuardSilently(t *testing.T) {
	files := describeAll(t)
	runs(t, exitOK, "", assembleIn("a", files...)...)
	runs(t, exitOK, "", "init", "hosts", "--app", "program", "--hosts", "a.example,b.example,c.example,d.example")
	runs(t, exitOK, "", "init", "trial", "--app", "etcd")
	writeText(t, "printed.yaml", runs(t, exitOK, "", "config", "a/pbft.yaml"))

	// This is what "pbft member list" makes of a file.
	running, err := config.Load("a/pbft.yaml")
	if err != nil {
		t.Fatal(err)
	}
	running.ClusterState = config.Existing
	text, err := running.YAML()
	if err != nil {
		t.Fatal(err)
	}
	writeText(t, "listed.yaml", string(text))

	for _, file := range []string{"a/pbft.yaml", "hosts/pbft.yaml", "trial/pbft.yaml", "printed.yaml", "listed.yaml"} {
		wantNoGuardLost(t, file)
	}
	removeAll(t, "a/"+latestDescription)
	runs(t, exitOK, "has lost the comment", "fingerprint", "a/pbft.yaml")
}

func TestFoundersWhoseIDCannotBeGuardedAreToldSo(t *testing.T) {
	assemble := append(assembleIn("a", describeAll(t)...), "--set", "rules_version=7")
	runs(t, exitOK, "at any date if it loses its comments", assemble...)
	rewrite(t, "a/pbft.yaml")
	removeAll(t, "a/"+latestDescription)
	runs(t, exitOK, "permits founding the cluster at any date", "fingerprint", "a/pbft.yaml")
}

func TestTheLastDayForFoundingCanBeGivenOutsideTheFile(t *testing.T) {
	t.Chdir(t.TempDir())
	runs(t, exitOK, "", "init", ".", "--app", "kv")
	rewrite(t, defaultConfig)
	want := func(day string, flags ...string) {
		t.Helper()
		b := newTestbed(1, untilEnd, syscall.SIGTERM)
		if code := b.main(append(flags, "-i", "0")); code != exitOK {
			t.Fatalf("%q: exit code %d: %s", flags, code, b.stderr.String())
		}
		if got := b.options[0].Config.FoundUntil.Format(time.DateOnly); got != day {
			t.Errorf("%q permits the founding until %s, want %s", flags, got, day)
		}
	}

	t.Setenv("PBFT_FOUND_UNTIL", "2030-01-08T00:00:00Z")
	want("2030-01-08")
	want("1970-01-01", "--found-until", "0001-01-01")
	runs(t, exitUsage, "a date such as", "-i", "0", "--found-until", "tomorrow")

	text, err := os.ReadFile(defaultConfig)
	if err != nil {
		t.Fatal(err)
	}
	writeText(t, defaultConfig, string(text)+"cluster_state: existing\n")
	want("0001-01-01")
}

func TestFoundersAreToldTheApplicationAndWhetherAnybodyChoseIt(t *testing.T) {
	assemble := strings.Join(append([]string{"assemble"}, describeAll(t)...), " ")
	for _, tt := range []struct {
		line, app string
		unchosen  bool
	}{
		{"init one", "log", true},
		{"init two --app log", "log", false},
		{"init three --state-machine kv", "kv", false},
		{assemble + " --dir b --set state_machine=log", "log", false},
		{"fingerprint b/pbft.yaml --dir d", "log", false},
		{assemble + " --dir c --set state_machine=kv", "kv", false},
	} {
		b := newTestbed(0, untilEnd)
		code := b.main(strings.Fields(tt.line))
		named := strings.Contains(b.stdout.String(), "Application: "+tt.app+",")
		if warned := strings.Contains(b.stderr.String(), "nobody has chosen"); code != exitOK || !named ||
			warned != tt.unchosen {
			t.Errorf("%s: exit code %d, want %s and a warning %v:\n%s%s", tt.line, code, tt.app, tt.unchosen,
				b.stdout.String(), b.stderr.String())
		}
	}
}
