//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/internal/cli"
)

// runs runs a command line that must end with the given code and print the given text.
func runs(t *testing.T, code int, text string, args ...string) (stdout string) {
	t.Helper()
	b := newTestbed(0, untilEnd)
	if got := b.main(args); got != code || !strings.Contains(b.stdout.String()+b.stderr.String(), text) {
		t.Fatalf("%q: exit code %d, want %d and %q:\n%s%s", args, got, code, text, b.stdout.String(), b.stderr.String())
	}
	return b.stdout.String()
}

func writeText(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// describeAll creates a directory with keys for each of the organisations a to d, and returns the file names of their
// descriptions.
func describeAll(t *testing.T) (files []string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, org := range []string{"a", "b", "c", "d"} {
		writeText(t, org+".txt", runs(t, exitOK, "created "+filepath.Join(org, adminKey), "describe", "--dir", org,
			org+".example", "--name", org))
		files = append(files, org+".txt")
	}
	return files
}

// beforeNonce returns the lines of a description that hold its address and its keys.
func beforeNonce(description string) string {
	lines, _, _ := strings.Cut(description, "nonce:")
	return lines
}

func TestFourOrganisationsFoundACluster(t *testing.T) {
	files := describeAll(t)
	fingerprint := ""
	for i, org := range []string{"a", "b", "c"} {
		files = append(files[1:], files[0])
		out := runs(t, exitOK, fmt.Sprintf("-i %d -c %s/pbft.yaml\n", i, org),
			assembleIn(org, files...)...)
		if i == 0 {
			fingerprint = regexp.MustCompile(`Fingerprint: .{71}\n`).FindString(out)
		}
		if fingerprint == "" || !strings.Contains(out, fingerprint) || strings.Count(out, "(yours)") != 2 ||
			!strings.Contains(out, "3 must approve") {
			t.Errorf("%s: want %s, two own keys and an admin quorum of 3, got:\n%s", org, fingerprint, out)
		}
	}
	runs(t, exitOK, fingerprint, "fingerprint", "--dir", "d", "a/pbft.yaml")

	b := newTestbed(1, untilEnd, syscall.SIGTERM)
	code := b.main([]string{"-i", "1", "-c", "b/pbft.yaml"})
	if code != exitOK || b.options[0].KeyFile != filepath.Join("b", founderKey) {
		t.Errorf("got exit code %d, want 0 and a start with the founder's key: %s", code, b.stderr.String())
	}
}

func TestFoundersWhoChooseEarlierRulesGetTheLanguageOfThatRelease(t *testing.T) {
	assemble := append([]string{"assemble", "--set", "state_machine=program"}, describeAll(t)...)
	runs(t, exitOK, "app_version: 1\n", append(assemble, "--dir", "a", "--set", "rules_version=6")...)
	runs(t, exitOK, "app_version: 2\n", append(assemble, "--dir", "b")...)
}

func TestFoundingOverwritesNothing(t *testing.T) {
	files := describeAll(t)
	first, err := os.ReadFile("a.txt")
	if err != nil {
		t.Fatal(err)
	}
	writeText(t, "a.txt", runs(t, exitOK, beforeNonce(string(first)), "describe", "--dir", "a", "a.example:30000",
		"--name", "a"))
	runs(t, exitUsage, "port", "describe", "--dir", "e", "e.example:0")
	if exists("e") {
		t.Error("an invalid address has left files behind")
	}
	assemble := assembleIn("a", files...)
	runs(t, exitOK, "Fingerprint", assemble...)
	runs(t, exitOK, "Fingerprint", assemble...)
	runs(t, exitFailed, "already exists with different contents", append(assemble, "--set", "max_clients=2000")...)
}

func TestAnOrganisationNoticesThatItWasCheated(t *testing.T) {
	files := describeAll(t)
	writeText(t, "fake.txt", runs(t, exitOK, "", "describe", "--dir", "fake", "d.example", "--name=d"))
	withoutD := append(files[:3:3], "fake.txt")
	runs(t, exitFailed, "does not belong to any replica", assembleIn("d", withoutD...)...)
	if exists("d/pbft.yaml") {
		t.Error("a configuration without the organisation's keys was written")
	}
	runs(t, exitOK, "Fingerprint", assembleIn("a", withoutD...)...)
	runs(t, exitFailed, "does not belong to any replica", "fingerprint", "--dir", "d", "a/pbft.yaml")
	runs(t, exitFailed, "none of your keys was found", "fingerprint", "--dir", "nowhere", "a/pbft.yaml")
	runs(t, exitOK, "Fingerprint: ", "fingerprint", "--no-keys", "--dir", "nowhere", "a/pbft.yaml")

	runs(t, exitOK, "warning: admin_quorum is 1",
		append(assembleIn("b", files...), "--set", "admin_quorum=1")...)
	if err := os.Rename("a/cluster.crt", "b/cluster.crt"); err != nil {
		t.Fatal(err)
	}
	stale := runs(t, exitFailed, "does not belong to this configuration: replica 3", "fingerprint", "b/pbft.yaml")
	if !strings.Contains(stale, "Fingerprint: ") {
		t.Errorf("stale certificates have suppressed the fingerprint:\n%s", stale)
	}

	// The certificates move on with the file that is in use, and leave its earlier versions behind.
	for _, kept := range []string{"b/pbft.yaml.original", "b/pbft.yaml.old-12"} {
		if err := cli.CopyFile("b/pbft.yaml", kept); err != nil {
			t.Fatal(err)
		}
		runs(t, exitOK, "Fingerprint: ", "fingerprint", "--no-keys", kept)
		runs(t, exitFailed, "does not belong to this configuration", "fingerprint", kept)
	}
	runs(t, exitFailed, "does not belong to this configuration", "fingerprint", "--no-keys", "b/pbft.yaml")
}
