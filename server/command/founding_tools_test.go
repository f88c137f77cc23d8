//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/storage"
)

func TestOnlyALocalInitLeavesFoundingMarks(t *testing.T) {
	t.Chdir(t.TempDir())
	for dir, flags := range map[string]string{
		"local": "", "loopback": "--hosts 127.0.0.1,127.0.0.2,127.0.0.3,localhost:30010", "single": "--hosts localhost",
		"remote": "--hosts localhost,localhost,localhost,d.example",
	} {
		out := runs(t, exitOK, "", append([]string{"init", dir}, strings.Fields(flags)...)...)
		cfg, err := config.Load(filepath.Join(dir, defaultConfig))
		if err != nil {
			t.Fatal(err)
		}

		want := dir != "remote"
		for i, node := range cfg.Nodes {
			if marked := storage.IsFounder(filepath.Join(dir, dataName, strconv.Itoa(i)), node.Key); marked != want {
				t.Errorf("%s: whether replica %d has the mark is %t, want %t", dir, i, marked, want)
			}
		}
		if advised := strings.Contains(out, " found\n"); advised == want {
			t.Errorf("%s: whether init advises to found the cluster is %t:\n%s", dir, advised, out)
		}
	}
}

func TestAFoundingDateIsAcceptedAndIgnored(t *testing.T) {
	t.Chdir(t.TempDir())
	runs(t, exitOK, "", "init", ".", "--app", "kv")
	text, err := os.ReadFile(defaultConfig)
	if err != nil {
		t.Fatal(err)
	}
	printed := runs(t, exitOK, "", "config")

	writeText(t, defaultConfig, "# may be founded until: 2020-01-08\ncluster_state: new\n"+string(text))
	runs(t, exitOK, printed, "config")
	t.Setenv("PBFT_FOUND_UNTIL", "2020-01-08")
	b := newTestbed(1, untilEnd, syscall.SIGTERM)
	if code := b.main([]string{"-i", "0", "--found-until", "2020-01-08"}); code != exitOK {
		t.Errorf("exit code %d: %s", code, b.stderr.String())
	}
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
