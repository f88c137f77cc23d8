package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/pbft-go/pbft/internal/plot"
)

// results writes a benchmark's reports to standard output and files.
type results struct {
	stdout     io.Writer
	points     []*Options
	reports    []*Report
	json, plot io.Writer
	files      []*os.File
}

// openResults creates the output files.
func openResults(points []*Options, stdout io.Writer) (*results, error) {
	o := points[0] // The file names are the same for all points.
	s := &results{stdout: stdout, points: points, json: stdout}
	var err error
	if o.json != "-" {
		s.json, err = s.create("--json", o.json)
	}
	if err == nil {
		s.plot, err = s.create("--plot", o.plot)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// create creates the file that a flag names. If name is empty, it returns a writer that discards everything.
func (s *results) create(flag, name string) (io.Writer, error) {
	if name == "" {
		return io.Discard, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	s.files = append(s.files, f)
	return f, nil
}

func (s *results) close() {
	for _, f := range s.files {
		_ = f.Close()
	}
}

// series reports whether there are several points.
func (s *results) series() bool { return len(s.points) > 1 }

// toStdout reports whether JSON replaces the table.
func (s *results) toStdout() bool { return s.points[0].json == "-" }

// next returns the title of the point that is about to be measured.
func (s *results) next() string {
	if !s.series() {
		return "bench"
	}
	return fmt.Sprintf("bench %d/%d", len(s.reports)+1, len(s.points))
}

// add prints the report of the next point. For a series, files are written at the end.
func (s *results) add(r *Report) error {
	s.reports = append(s.reports, r)
	table := r.table()
	if s.series() {
		table = s.lastLine()
	} else if err := s.writeJSON(r); err != nil {
		return err
	}
	if s.toStdout() {
		return nil
	}
	return s.print(table)
}

// end writes the output that covers a whole series: the JSON, the remarks and the plot.
func (s *results) end() error {
	if !s.series() || len(s.reports) == 0 {
		return nil
	}
	if err := s.writeJSON(s.reports); err != nil {
		return err
	}
	if !s.toStdout() {
		if err := s.print(s.remarks()); err != nil {
			return err
		}
	}
	var drawn []plot.Point
	for i, r := range s.reports {
		if r.Requests > 0 {
			drawn = append(drawn, plot.Point{
				Label: s.points[i].label(), Throughput: r.Throughput, P50: r.Latency.P50, P99: r.Latency.P99,
			})
		}
	}
	if len(drawn) < 2 {
		return nil // A curve needs two points. The reasons why the others are missing are reported elsewhere.
	}
	r, labels := s.reports[0], "requests in flight"
	if s.points[0].rates.series() {
		labels = "requests/s requested"
	}
	title := fmt.Sprintf("%s, operations of %d bytes, %s, %d replicas", r.Workload, r.OperationBytes, r.loop(), r.Replicas)
	_, err := s.plot.Write(plot.Curve(title, "at each point: "+labels, drawn))
	return err
}

func (s *results) print(text []byte) error {
	if _, err := s.stdout.Write(text); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return nil
}

func (s *results) writeJSON(v any) error {
	j := json.NewEncoder(s.json)
	j.SetIndent("", "  ")
	return j.Encode(v)
}

// lastLine returns the latest point's row in the table of a series, preceded by the header if it is the first row. The
// columns have fixed widths, so that a row can be printed before the next point is measured.
func (s *results) lastLine() []byte {
	var b bytes.Buffer
	last := len(s.reports) - 1
	o, r := s.points[last], s.reports[last]
	if last == 0 {
		fmt.Fprintf(&b, "%s, %d bytes, %s, %v per line; latency in ms, CPU in us per request\n",
			r.Workload, r.OperationBytes, r.loop(), o.duration)
		first := "IN FLIGHT"
		if o.rates.series() {
			first = "ASKED/S"
		}
		fmt.Fprintf(&b, "%11s %11s %9s %9s %9s %9s %9s %9s %7s\n",
			first, "REQUESTS/S", "P50", "P99", "P99.9", "CLIENT", "REPLICAS", "TOTAL", "ERRORS")
	}
	fmt.Fprintf(&b, "%11s %11.0f %9s %9s %9s %9.2f %9.2f %9.2f %7d\n", o.label(), r.Throughput,
		ms(r.Latency.P50), ms(r.Latency.P99), ms(r.Latency.P999), r.CPU.Client, r.CPU.Replicas, r.CPU.Total, r.Errors)
	return b.Bytes()
}

// remarks returns the problems of all points, each labelled with its point.
func (s *results) remarks() []byte {
	var b bytes.Buffer
	for i, r := range s.reports {
		for _, remark := range r.remarks() {
			fmt.Fprintf(&b, "%s%s: %s\n", remark[0], s.points[i].inSeries(), remark[1])
		}
	}
	return b.Bytes()
}
