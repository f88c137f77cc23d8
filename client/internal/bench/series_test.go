package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// parse returns the points that the flags describe.
func parse(t *testing.T, args string) []*Options {
	t.Helper()
	var o Options
	fs := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	o.Define(fs)
	if err := fs.Parse(strings.Fields(args)); err != nil {
		t.Fatalf("%s: %v", args, err)
	}
	points, err := o.Points(fs)
	if err != nil {
		t.Fatalf("%s: %v", args, err)
	}
	return points
}

// open opens the results of a benchmark.
func open(t *testing.T, stdout io.Writer, args string) *Benchmark {
	t.Helper()
	out, err := New(parse(t, args), stdout, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(out.Close)
	return out
}

func TestAListOfLoadsIsASeriesOfPoints(t *testing.T) {
	for _, tt := range []struct {
		args        string
		outstanding []int
		rates       []float64
		clients     []int
		labels      string
	}{
		{"", []int{100}, []float64{0}, []int{1}, "100"},
		{"--outstanding 0", []int{100}, []float64{0}, []int{1}, "100"},
		{"--outstanding 1_000", []int{1000}, []float64{0}, []int{2}, "1000"},
		{"--outstanding 1,10,1000", []int{1, 10, 1000}, []float64{0, 0, 0}, []int{1, 1, 2}, "1 10 1000"},
		{"--outstanding 8,0x10 --clients 4", []int{8, 16}, []float64{0, 0}, []int{4, 4}, "8 16"},
		{"--outstanding 7,8 --outstanding 9", []int{9}, []float64{0}, []int{1}, "9"},
		{"--rate 500", []int{2000}, []float64{500}, []int{4}, "2000"},
		{"--rate 0", []int{100}, []float64{0}, []int{1}, "100"},
		{"--rate 0.5,1e6", []int{512, 10_000}, []float64{0.5, 1e6}, []int{1, 10}, "0.5 1000000"},
		{"--rate 100,200 --outstanding 50", []int{50, 50}, []float64{100, 200}, []int{1, 1}, "100 200"},
		{"--rate 100 --outstanding 5,6", []int{5, 6}, []float64{100, 100}, []int{1, 1}, "5 6"},
	} {
		var outstanding, clients []int
		var rates []float64
		var labels []string
		for _, p := range parse(t, tt.args) {
			outstanding, clients = append(outstanding, p.outstanding), append(clients, p.clients)
			rates, labels = append(rates, p.rate), append(labels, p.label())
		}
		if !slices.Equal(outstanding, tt.outstanding) || !slices.Equal(rates, tt.rates) ||
			!slices.Equal(clients, tt.clients) || strings.Join(labels, " ") != tt.labels {
			t.Errorf("%s: unexpected points: %v in flight, rates %v, clients %v, labels %v",
				tt.args, outstanding, rates, clients, labels)
		}
	}
}

func TestASeriesOnStandardOutputIsOneArray(t *testing.T) {
	var stdout bytes.Buffer
	out := open(t, &stdout, "--outstanding 1,2 --json -")
	if err := errors.Join(out.add(&Report{Outstanding: 1}), out.add(&Report{Outstanding: 2}), out.end()); err != nil {
		t.Fatal(err)
	}
	var reports []Report
	if err := json.Unmarshal(stdout.Bytes(), &reports); err != nil || len(reports) != 2 || reports[1].Outstanding != 2 {
		t.Errorf("want an array of two reports, got error %v and output\n%s", err, &stdout)
	}
}

// A series that ends early reports the points that it has measured.
func TestAnUnfinishedSeriesReportsItsPoints(t *testing.T) {
	file := filepath.Join(t.TempDir(), "figures.json")
	var stdout bytes.Buffer
	out := open(t, &stdout, "--outstanding 1,2,3 --json "+file)
	bad := &Report{Workload: "log", Replicas: 4, Answered: 3, Errors: 2, ErrorTexts: map[string]uint64{"a\nb": 2}}
	if out.next() != "bench 1/3" {
		t.Errorf("the title is %q, want bench 1/3", out.next())
	}
	if err := errors.Join(out.add(bad), out.end()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"not counted, with --outstanding 1: 1 of 4 replicas",
		"error, with --outstanding 1: 2 times a\\nb\n"} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("the output %q lacks %q", &stdout, want)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var reports []Report
	if err := json.Unmarshal(text, &reports); err != nil || len(reports) != 1 || reports[0].Errors != 2 {
		t.Errorf("got %d reports and error %v, want one report with 2 errors", len(reports), err)
	}
}
