//go:build !quick

package command

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/internal/bench"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestWrongSeriesAreRefused(t *testing.T) {
	same := filepath.Join(t.TempDir(), "same")
	for _, tt := range []struct{ args, want string }{
		{"--outstanding 1,x", `"x" is not a whole number`},
		{"--outstanding 1,,2", `"" is not a whole number`},
		{"--outstanding 1.5", `"1.5" is not a whole number`},
		{"--rate 1,fast", `"fast" is not a number`},
		{"--rate 1,1e999", `"1e999" is not a number`},
		{"--outstanding 1,2 --rate 3,4", "only one of --outstanding and --rate can be a list"},
		{"--outstanding 0,1", "each value in --outstanding must be between 1 and 1000000, got 0"},
		{"--rate 100,0", "each value in --rate must be positive"},
		{"--outstanding 5,-1", "--outstanding must be between 1 and 1000000, got -1, with --outstanding -1"},
		{"--outstanding 5,1000001", "must be between 1 and 1000000, got 1000001, with --outstanding 1000001"},
		{"--rate 5,NaN", "--rate must be between 0 and 10000000, got NaN"},
		{"--rate 5,-2", "--rate must be between 0 and 10000000, got -2, with --rate -2"},
		{"--outstanding 1,10 --clients 4",
			"--clients must be between 1 and 1 (each needs at least one request in flight), got 4, with --outstanding 1"},
		{"--plot " + same, "--plot needs at least two points, got one"},
		{"--outstanding 5 --plot " + same, "--plot needs at least two points, got one"},
		{"--outstanding 5,6 --plot -", "--plot cannot write to standard output"},
		{"--outstanding 5,6 --plot " + same + " --json " + same, "--plot and --json name the same file"},
		{"--outstanding 5,6 --plot " + filepath.Join(same, "x") + " -c " + sample, "--plot: open"},
		{"--workload 4/0 --size 64", "--size does not apply to --workload 4/0, whose operations have 4096 bytes"},
		{"--workload 0/4 --keys 100000", "--keys does not apply to --workload 0/4"},
		{"--workload 0/0 --size 9 --outstanding 1,2", "--size does not apply to --workload 0/0"},
	} {
		t.Run(tt.args, func(t *testing.T) {
			b := newTestbed("")
			b.want(t, exitUsage, append([]string{"bench"}, strings.Fields(tt.args)...)...)
			if !strings.Contains(b.stderr.String(), tt.want) || b.stdout.Len() > 0 {
				t.Errorf("stdout %q, stderr %q, want %q", &b.stdout, &b.stderr, tt.want)
			}
		})
	}
	if _, err := os.Stat(same); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a refused command line created a file: %v", err)
	}
}

func TestBenchMeasuresASeries(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\n")
		for _, tt := range []struct {
			args, first string
			labels      []string
			rates       []float64
		}{
			{"--workload 0/4 --outstanding 1,8,16 --clients 1", "IN FLIGHT", []string{"1", "8", "16"}, []float64{0, 0, 0}},
			{"--workload kv-put --rate 200,400 --keys 50", "ASKED/S", []string{"200", "400"}, []float64{200, 400}},
		} {
			dir := t.TempDir()
			figures, drawing := filepath.Join(dir, "figures.json"), filepath.Join(dir, "plot.svg")
			out := r.bench(t, append(strings.Fields(tt.args), "--json", figures, "--plot", drawing)...)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			if len(lines) != 2+len(tt.labels) || !strings.HasPrefix(strings.TrimSpace(lines[1]), tt.first) {
				t.Fatalf("%s: want a title, a header and one line per point, got:\n%s", tt.args, out)
			}
			var reports []bench.Report
			if err := json.Unmarshal(read(t, figures), &reports); err != nil || len(reports) != len(tt.labels) {
				t.Fatalf("got %d reports and error %v, want one report per point", len(reports), err)
			}
			svg := read(t, drawing)
			checkXML(t, svg)
			for i, f := range reports {
				if f.Requests == 0 || f.Errors != 0 || f.Throughput <= 0 || f.Latency.P50 <= 0 || f.CPU.Total <= 0 ||
					f.TargetRate != tt.rates[i] {
					t.Errorf("point %d of %s has errors, missing figures or the wrong rate: %+v", i, tt.args, f)
				}
				line := strings.Fields(lines[2+i])
				if len(line) != 9 || line[0] != tt.labels[i] || line[1] != fmt.Sprintf("%.0f", f.Throughput) ||
					line[3] != fmt.Sprintf("%.2f", float64(f.Latency.P99)/1000) || line[8] != "0" {
					t.Errorf("the line %q does not match the report %+v", line, f)
				}
				if label := ">" + tt.labels[i] + "</text>"; !strings.Contains(string(svg), label) {
					t.Errorf("the drawing lacks %s", label)
				}
			}
		}
	})
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// checkXML fails the test unless text is a well-formed XML document.
func checkXML(t *testing.T, text []byte) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(string(text)))
	for elements := 0; ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && elements > 0 {
			return
		}
		if err != nil {
			t.Fatalf("the XML is malformed after %d elements: %v\n%s", elements, err, text)
		}
		if _, ok := token.(xml.StartElement); ok {
			elements++
		}
	}
}
