//go:build !quick

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// The README beside this archive describes its clusters.
const releasedRecoveries = "../../server/replica/testdata/released/0.6-recovery.tgz"

func TestTheRecoveriesOfAReleaseGoOn(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)

	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", releasedRecoveries, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}

	t.Run("votes with tails", func(t *testing.T) {
		l := &lab{T: t, programs: programs, dir: filepath.Join(dir, "tails")}
		l.finishSeal()
		l.expectGreen()
	})

	t.Run("a halted survivor", func(t *testing.T) {
		l := &lab{T: t, programs: programs, dir: filepath.Join(dir, "halted")}
		flags := "--accept-loss --rollback " + time.Now().UTC().Format(time.RFC3339)
		l.output("pbftd recover seal --index 3 " + flags + " >3.vote")
		for i := range 3 {
			l.output(fmt.Sprintf("pbftd recover seal data/3 --borrowed --index %d %s >%[1]d.vote", i, flags))
		}
		l.finishSeal("--accept-loss")
		l.expectGreen()
	})
}

func TestTheRecordsOfAReleasesVotesAreHonoured(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)
	open := func(t *testing.T, name string) *lab {
		return &lab{T: t, programs: programs, dir: filepath.Join(unpackSample(t, "0.8-recovery.tgz"), name)}
	}

	t.Run("the second votes finish", func(t *testing.T) {
		l := open(t, "voted")
		l.finishSeal()
		l.expectGreen()
	})

	t.Run("a third vote takes a higher epoch", func(t *testing.T) {
		l := open(t, "voted")
		must(0, os.RemoveAll(filepath.Join(l.dir, "data", "recovering"))) // Only the record remembers the votes.
		if out := l.output("pbftd recover seal --index 0 >third"); !strings.Contains(out, "votes to begin epoch 3 ") {
			t.Errorf("the key has signed other states for epochs 1 and 2, but the command says:\n%s", out)
		}
	})

	t.Run("a seal that the release has finished", func(t *testing.T) {
		l := open(t, "finished")
		l.expectGreen()

		mark := l.lastLine("mirror.json").Mark
		if out := l.output("pbft mirror --from " + mark); !strings.Contains(out, `"value":"green"`) {
			t.Errorf("a mirror from before the seal does not learn of the last write:\n%s", out)
		}
	})
}

func TestTheSealsOfVersion8OfTheRulesGoOn(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)
	open := func(t *testing.T, name string) *lab {
		return &lab{T: t, programs: programs, dir: filepath.Join(unpackSample(t, "0.9-recovery.tgz"), name)}
	}

	t.Run("the second votes finish", func(t *testing.T) {
		l := open(t, "voted")
		l.finishSeal()
		l.expectGreen()
	})

	t.Run("the record with the data remembers the votes", func(t *testing.T) {
		l := open(t, "voted")
		l.remove("voted-*", "data/voted-*", "data/recovering")
		out := l.output("pbftd recover seal --index 0 --set max_clients=30000 >third")
		if !strings.Contains(out, "votes to begin epoch 3 ") {
			t.Errorf("the key has signed other states for epochs 1 and 2, but the command says:\n%s", out)
		}
	})

	t.Run("the state lists the seal", func(t *testing.T) {
		l := open(t, "sealed")
		l.remove("data/*/seals")
		l.expectGreen()

		// The batches before the seal have its era in their cursors.
		log := regexp.MustCompile(`("next":"[0-9.]+)@\w+`).ReplaceAllString(l.output("pbft dump --json"), "$1")
		if want := string(l.read("after.json")); !strings.HasPrefix(log, want) {
			t.Errorf("the log is\n%s\nbut the release began it with\n%s", log, want)
		}
		if out := l.output("pbft dump --from " + l.lastLine("before.json").Resume); !strings.Contains(out, "green") {
			t.Errorf("a feed from before the seal does not continue with the next write:\n%s", out)
		}

		for file, afresh := range map[string]bool{"mirror.json": true, "mirror-after.json": false} {
			out := l.output("pbft mirror --from " + l.lastLine(file).Mark)
			if strings.Contains(out, `"type":"reset"`) != afresh || !strings.Contains(out, `"value":"Basel"`) {
				t.Errorf("want the last write, and a fresh copy to be %t, but %s continues with:\n%s", afresh, file, out)
			}
		}
	})
}

// remove deletes everything that matches the patterns, each of which must match something.
func (l *lab) remove(patterns ...string) {
	for _, pattern := range patterns {
		paths := must(filepath.Glob(filepath.Join(l.dir, pattern)))
		if len(paths) == 0 {
			l.Fatalf("the sample has no %s", pattern)
		}

		for _, path := range paths {
			must(0, os.RemoveAll(path))
		}
	}
}

// lastLine returns the place at which the output of "pbft dump" or "pbft mirror" ends.
func (l *lab) lastLine(file string) (line struct{ Resume, Mark string }) {
	lines := strings.Split(strings.TrimSpace(string(l.read(file))), "\n")
	must(0, json.Unmarshal([]byte(lines[len(lines)-1]), &line))
	return line
}

// output runs a command that must succeed, and returns what it printed.
func (l *lab) output(line string) string {
	l.Helper()
	out, err := l.command(line).CombinedOutput()
	if err != nil {
		l.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

// expectGreen starts a recovered sample, and checks that it has kept its last write.
func (l *lab) expectGreen() {
	l.start("pbftd --all", "")
	l.output("pbft status --wait --timeout 2m")

	if got := l.output("pbft get colour --timeout 1m"); got != "green" {
		l.Errorf("the colour is %q, want green", got)
	}
}
