//go:build linux

package main

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestCasesHaveOneNameAndOneBody(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range faults {
		if seen[f.name] {
			t.Errorf("%s is listed twice", f.name)
		}
		seen[f.name] = true
		if f.steps != nil && f.ownLoad != nil {
			t.Errorf("%s has steps and ownLoad", f.name)
		}
		if f.steps == nil && f.ownLoad == nil && f.loss == 0 && f.lie == "" {
			t.Errorf("%s has no fault", f.name)
		}
	}
}

func TestFlagsMayFollowCases(t *testing.T) {
	var o options
	fs := flag.NewFlagSet("faults", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	o.define(fs)
	chosen, err := cluster.Parse(fs, strings.Fields("--seed 7 crash --rounds 5 kill --keep"), faults, describe)
	var names []string
	for _, f := range chosen {
		names = append(names, f.name)
	}
	if err != nil || !slices.Equal(names, []string{"crash", "kill"}) || o.seed != 7 || o.rounds != 5 || !o.keep {
		t.Errorf("got cases %q, flags %+v and error %v; want crash, kill and three flags set", names, o, err)
	}
}

func TestTheLongestSinceABaselineIsBounded(t *testing.T) {
	before := &histogram{Counts: []uint64{5, 3, 0, 1}, LongestUS: 100}
	for _, tt := range []struct {
		name       string
		after      histogram
		over, most time.Duration
	}{
		{"nothing new", *before, 0, 0},
		{
			"a new longest one", histogram{Counts: []uint64{5, 3, 0, 2}, LongestUS: 120}, 120 * time.Microsecond,
			120 * time.Microsecond,
		},
		{"a class", histogram{Counts: []uint64{5, 4, 0, 1}, LongestUS: 100}, 16 * time.Microsecond, 32 * time.Microsecond},
		{
			"the longest one's class", histogram{Counts: []uint64{5, 3, 0, 2}, LongestUS: 100}, 64 * time.Microsecond,
			100 * time.Microsecond,
		},
		{"the first class", histogram{Counts: []uint64{6, 3, 0, 1}, LongestUS: 100}, 0, 16 * time.Microsecond},
	} {
		if over, most := tt.after.since(before); over != tt.over || most != tt.most {
			t.Errorf("%s: got the bounds %v and %v, want %v and %v", tt.name, over, most, tt.over, tt.most)
		}
	}
}

func TestDamageIsReportedByFileAndOffset(t *testing.T) {
	const name, at = "/data/2/log/0000000001.log", 50_000
	for _, good := range []string{
		"/data/2/log/0000000001.log is damaged: at byte 49152: bad checksum",
		"0000000001.log: offset 50000 of 67108864",
	} {
		if err := checkDamageReport(good, name, at); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	for _, bad := range []string{
		"the log is damaged: at byte 49152",
		"0000000001.log is damaged",
		"0000000001.log is damaged: at byte 60000",
	} {
		if checkDamageReport(bad, name, at) == nil {
			t.Errorf("%q was accepted as a report of the damage", bad)
		}
	}
}

func TestTheMiddleOfALogIsWhereSomethingWasWritten(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	text := make([]byte, 1_000_000)
	text[199_999] = 1
	for _, name := range []string{"0000000001.log", "0000000002.log", "0000000001.spare"} {
		if err := os.WriteFile(filepath.Join(dir, "log", name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	name, at, err := middleOfLog(dir)
	if err != nil || filepath.Base(name) != "0000000002.log" || at != 100_000 {
		t.Errorf("got %s at offset %d (error %v), want 0000000002.log at offset 100000", name, at, err)
	}
	for _, want := range []byte{0xff, 0} {
		if err := invert(name, at); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(name); err != nil || b[at] != want {
			t.Errorf("the byte is %x, want %x (error %v)", b[at], want, err)
		}
	}
}

func TestALearnersDumpMayBeginLate(t *testing.T) {
	d := []entry{{"a, 1", "x"}, {"a, 2", "y"}, {"a, 3", "z"}}
	for _, tt := range []struct {
		name  string
		other []entry
		good  bool
	}{
		{"all", d, true},
		{"the end", d[1:], true},
		{"nothing", nil, true},
		{"not the end", d[:2], false},
		{"with a hole", []entry{d[0], d[2]}, false},
	} {
		if p := endDifference(tt.other, d); (p == "") != tt.good {
			t.Errorf("%s: got the difference %q, want one only if the dump is not a suffix of the full dump", tt.name, p)
		}
	}
}
