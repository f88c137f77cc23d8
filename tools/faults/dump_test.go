//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const dumpText = `[[["app/7", 0], "probe 0 of 7"], [["bench-a-0", 5], "x"], [["bench-a-0", 6], {"base64": "/w=="}]]`

func read(t *testing.T, text string) []entry {
	t.Helper()
	d, err := readDump(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestAPrintedDumpCanBeParsed(t *testing.T) {
	want := []entry{
		{`"app/7", 0`, `"probe 0 of 7"`}, {`"bench-a-0", 5`, `"x"`}, {`"bench-a-0", 6`, `{"base64": "/w=="}`},
	}
	if got := read(t, dumpText); !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	for _, broken := range []string{"", "[", "[[[1, 2], \"a\"]", "{}x"} {
		if _, err := readDump(strings.NewReader(broken)); err == nil {
			t.Errorf("%q was read as a dump", broken)
		}
	}
}

func TestFaultsInDumpsAreDetected(t *testing.T) {
	good := read(t, dumpText)
	acks := []operation{{Client: "app/7", Op: "probe 0 of 7", Known: true}}
	notOnce := "replica 0: 1 acknowledged writes were not executed exactly once; the first is: "
	other := slices.Clone(good)
	other[1].op = `"y"`
	for _, tt := range []struct {
		name  string
		dumps map[int][]entry
		acks  []operation
		bench uint64
		says  []string
	}{
		{"nothing", map[int][]entry{0: good, 1: good, 3: good}, acks, 2, nil},
		{"one is short", map[int][]entry{0: good[:2], 1: good}, acks, 2, []string{
			"replica 0 differs from replica 1: 2 operations here, 3 there",
			"replica 0: the dump has 1 operations from pbft bench, which received 2 replies",
		}},
		{"one has a different operation", map[int][]entry{1: good, 2: other}, acks, 2, []string{
			`replica 2 differs from replica 1: operation 1 is ["bench-a-0", 5] "y" here, ["bench-a-0", 5] "x" there`,
		}},
		{"executed twice", map[int][]entry{0: append(slices.Clone(good), good[0])}, acks, 2, []string{
			`replica 0: 1 operations were executed twice; the first is: ["app/7", 0] "probe 0 of 7"`,
			notOnce + `"probe 0 of 7" was executed 2 times`,
		}},
		{"under two numbers", map[int][]entry{0: append(slices.Clone(good), entry{`"app/7", 1`, good[0].op})}, acks, 2,
			[]string{notOnce + `"probe 0 of 7" was executed 2 times`}},
		{"lost", map[int][]entry{0: good, 1: good}, []operation{{Op: "z", Known: true}}, 3, []string{
			notOnce + `"z" was executed 0 times`,
			"replica 0: the dump has 2 operations from pbft bench, which received 3 replies",
		}},
		{"a read", map[int][]entry{0: good}, []operation{{Op: "get a", Read: true, Known: true}}, 2, nil},
		{"no dump", nil, acks, 2, nil}, // The failure to get a dump is reported elsewhere.
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := checkDumps(tt.dumps, tt.acks, tt.bench); !slices.Equal(got, tt.says) {
				t.Errorf("got  %q\nwant %q", got, tt.says)
			}
		})
	}
}

func TestThePauseIsTheLongestTimeWithoutAnAcknowledgement(t *testing.T) {
	begin := time.Unix(1000, 0)
	at := func(s ...int) (acks []operation) {
		for _, x := range s {
			acks = append(acks, operation{Known: true, Return: begin.Add(time.Duration(x) * time.Second).UnixNano()})
		}
		return acks
	}
	for _, tt := range []struct {
		acks []operation
		want time.Duration
	}{
		{nil, 10 * time.Second},
		{at(1, 2, 3, 5, 8, 9), 3 * time.Second},
		{at(9, 1, 5), 4 * time.Second}, // The acknowledgements may be in any order.
		{at(6, 8), 6 * time.Second},    // The longest pause is before the first one.
		{at(1, 2), 8 * time.Second},    // The longest pause is after the last one.
		{at(2, 4, 6, 8, 10, 30), 20 * time.Second},
	} {
		p := probe{begin: begin, ops: tt.acks}
		if got := p.pause(begin.Add(10 * time.Second)); got != tt.want {
			t.Errorf("the longest pause in %v is %v, want %v", tt.acks, got, tt.want)
		}
	}
}
