package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// The tests release a small repository that has this repository's packaging files, because compiling the real programs
// twice would take minutes.
const (
	smallMain = `package main

import "github.com/pbft-go/pbft/internal/cli"

func main() { println(cli.Version()) }
`
	smallCLI = `package cli

var releaseVersion, releaseRevision string

func Version() string { return releaseVersion + " " + releaseRevision }
`
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustGit(t *testing.T, args ...string) string {
	t.Helper()
	out, err := git(args...)
	check(t, err)
	return out
}

func commit(t *testing.T) {
	t.Helper()
	mustGit(t, "add", ".")
	mustGit(t, "-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "-m", "Test")
}

// enterRepository changes to a new repository with one commit.
func enterRepository(t *testing.T) (dir string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_COMMITTER_DATE", "2026-01-02T03:04:05Z")
	t.Setenv("SOURCE_DATE_EPOCH", "")
	dir = t.TempDir()
	check(t, os.CopyFS(filepath.Join(dir, "deploy"), os.DirFS("../../deploy")))
	check(t, os.CopyFS(filepath.Join(dir, "docs"), os.DirFS("../../docs")))
	t.Chdir(dir)
	for name, text := range map[string]string{
		"go.mod": "module github.com/pbft-go/pbft\n", "LICENSE": "terms\n",
		"cmd/pbft/main.go": smallMain, "cmd/pbftd/main.go": smallMain, "internal/cli/cli.go": smallCLI,
	} {
		check(t, os.MkdirAll(filepath.Dir(name), 0o755))
		check(t, os.WriteFile(name, []byte(text), 0o644))
	}
	mustGit(t, "init")
	commit(t)
	return dir
}

func TestTwoClonesOfACommitGiveTheSameFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test runs a program from a release for Linux")
	}
	origin, host := enterRepository(t), target{"linux", runtime.GOARCH}
	var sums [2][]byte
	for i, umask := range []int{0o022, 0o077} {
		defer syscall.Umask(syscall.Umask(umask))
		clone := t.TempDir()
		mustGit(t, "clone", origin, clone)
		t.Chdir(clone)
		check(t, run("dist", "linux/"+host.arch, "1.2"))
		var err error
		sums[i], err = os.ReadFile("dist/" + checksumFile)
		check(t, err)
		t.Setenv("GOFLAGS", "-gcflags=-N") // The second user has other settings.
	}
	if !bytes.Equal(sums[0], sums[1]) {
		t.Errorf("the first release has the checksums\n%s\nand the second one\n%s", sums[0], sums[1])
	}
	for _, name := range []string{"pbft_1.2.0_" + host.arch + ".deb", "pbft_1.2.0_" + host.String() + ".tar.gz"} {
		if !bytes.Contains(sums[0], []byte("  "+name+"\n")) {
			t.Errorf("the release lacks %s:\n%s", name, sums[0])
		}
	}
	got, err := exec.Command("dist/" + host.String() + "/pbftd").CombinedOutput()
	if want := "v1.2.0 " + mustGit(t, "rev-parse", "HEAD") + "\n"; err != nil || string(got) != want {
		t.Errorf("the program reports the version %q (%v), want %q", got, err, want)
	}
}

func TestTheVersionFollowsTheLatestReleaseAndLocalChanges(t *testing.T) {
	enterRepository(t)
	expect := func(given, want string) {
		t.Helper()
		want = strings.Replace(want, "COMMIT", "20260102030405.g"+mustGit(t, "rev-parse", "HEAD")[:12], 1)
		s, err := describeSource(given)
		if err != nil || s.version != want {
			t.Errorf("given %q, got the version %q (%v), want %q", given, s.version, err, want)
		}
	}
	check(t, os.WriteFile(releasesPage, []byte("| 1.9 | `0123abc` | old |\n| 1.10 | `4567def` | new |\n"), 0o644))
	commit(t)
	expect("", "1.10.0+COMMIT")
	expect("1.11", "1.11.0")
	expect("v1.11-rc.1", "1.11.0-rc.1")
	expect("1.10.1", "1.10.1")
	check(t, os.WriteFile("build.log", nil, 0o644))
	expect("", "1.10.0+COMMIT")
	check(t, os.WriteFile("cmd/pbft/new.go", nil, 0o644))
	expect("", "1.10.0+COMMIT.dirty")
	expect("1.11", "1.11.0+dirty")
}

func TestDebianSortsACommitBetweenTheReleases(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("the test needs dpkg")
	}
	versions := []string{"0.4", "0.4+20260102030405.gffff", "0.4+20260102030406.g0000", "0.4.1", "0.5-rc.1", "0.5"}
	for i := range versions[1:] {
		older, newer := debianVersion(completeVersion(versions[i])), debianVersion(completeVersion(versions[i+1]))
		if err := exec.Command("dpkg", "--compare-versions", older, "lt", newer).Run(); err != nil {
			t.Errorf("dpkg does not sort %s before %s: %v", older, newer, err)
		}
	}
}

func TestMistakesAreRefusedBeforeAnythingIsDeleted(t *testing.T) {
	enterRepository(t)
	for _, tt := range []struct{ out, targets, version, want string }{
		{"dist", "linux/mips", "", `got "linux/mips"`},
		{"dist", "", "latest", `the version must have the form 0.5`},
		{"cmd", "", "", "cmd is not empty and does not contain an earlier release"},
	} {
		err := run(tt.out, tt.targets, tt.version)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want an error with %q", err, tt.want)
		}
	}
	if changes := mustGit(t, "status", "--porcelain"); changes != "" {
		t.Errorf("the repository was changed:\n%s", changes)
	}
}

func TestTheManualComesWithWhatItLinksTo(t *testing.T) {
	t.Chdir("../..")
	list := manual()
	for _, file := range []string{
		"docs/ui.png", "docs/internals/protocol.md", "deploy/systemd/pbftd.service", "deploy/kubernetes/service.yaml",
	} {
		if !slices.Contains(list, file) {
			t.Errorf("%s is missing from %q", file, list)
		}
	}
}
