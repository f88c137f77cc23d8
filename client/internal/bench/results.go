package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/pbft-go/pbft/internal/cli/plot"
)

// A Benchmark measures one load, or a series of them, and writes the reports to standard output and files.
type Benchmark struct {
	stdout, stderr io.Writer
	points         []*Options
	reports        []*Report
	json, plot     io.Writer
	files          []*os.File
}

// New prepares a benchmark of the given points, which come from [Options.Points]. It creates the output files at once,
// so that an invalid name does not waste a measurement. The caller must call Close.
func New(points []*Options, stdout, stderr io.Writer) (*Benchmark, error) {
	o := points[0] // The file names are the same for all points.
	b := &Benchmark{stdout: stdout, stderr: stderr, points: points, json: stdout}
	var err error
	if o.json != "-" {
		b.json, err = b.create("--json", o.json)
	}
	if err == nil {
		b.plot, err = b.create("--plot", o.plot)
	}
	if err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// create creates the file that a flag names. If name is empty, it returns a writer that discards everything.
func (b *Benchmark) create(flag, name string) (io.Writer, error) {
	if name == "" {
		return io.Discard, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	b.files = append(b.files, f)
	return f, nil
}

// Close closes the output files.
func (b *Benchmark) Close() {
	for _, f := range b.files {
		_ = f.Close()
	}
}

// series reports whether there are several points.
func (b *Benchmark) series() bool { return len(b.points) > 1 }

// toStdout reports whether JSON replaces the table.
func (b *Benchmark) toStdout() bool { return b.points[0].json == "-" }

// next returns the title of the point that is about to be measured.
func (b *Benchmark) next() string {
	if !b.series() {
		return "bench"
	}
	return fmt.Sprintf("bench %d/%d", len(b.reports)+1, len(b.points))
}

// add prints the report of the next point. For a series, files are written at the end.
func (b *Benchmark) add(r *Report) error {
	b.reports = append(b.reports, r)
	table := r.table()
	if b.series() {
		table = b.lastLine()
	} else if err := b.writeJSON(r); err != nil {
		return err
	}
	if b.toStdout() {
		return nil
	}
	return b.print(table)
}

// end writes the output that covers a whole series: the JSON, the remarks and the plot.
func (b *Benchmark) end() error {
	if !b.series() || len(b.reports) == 0 {
		return nil
	}
	if err := b.writeJSON(b.reports); err != nil {
		return err
	}
	if !b.toStdout() {
		if err := b.print(b.remarks()); err != nil {
			return err
		}
	}
	var drawn []plot.Point
	for i, r := range b.reports {
		if r.Requests > 0 {
			drawn = append(drawn, plot.Point{
				Label: b.points[i].label(), Throughput: r.Throughput, P50: r.Latency.P50, P99: r.Latency.P99,
			})
		}
	}
	if len(drawn) < 2 {
		return nil // A curve needs two points. The reasons why the others are missing are reported elsewhere.
	}
	r := b.reports[0]
	labels := "requests in flight"
	if b.points[0].rates.series() {
		labels = "requests/s requested"
	}
	title := fmt.Sprintf("%s, operations of %d bytes, %s, %d replicas", r.Workload, r.OperationBytes, r.loop(), r.Replicas)
	_, err := b.plot.Write(plot.Curve(title, "at each point: "+labels, drawn))
	return err
}

func (b *Benchmark) print(text []byte) error {
	if _, err := b.stdout.Write(text); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return nil
}

func (b *Benchmark) writeJSON(v any) error {
	j := json.NewEncoder(b.json)
	j.SetIndent("", "  ")
	return j.Encode(v)
}

// lastLine returns the latest point's row in the table of a series, preceded by the header if it is the first row. The
// columns have fixed widths, so that a row can be printed before the next point is measured.
func (b *Benchmark) lastLine() []byte {
	var text bytes.Buffer
	last := len(b.reports) - 1
	o := b.points[last]
	r := b.reports[last]
	if last == 0 {
		fmt.Fprintf(&text, "%s, %d bytes, %s, %v per line; latency in ms, CPU in us per request\n",
			r.Workload, r.OperationBytes, r.loop(), o.duration)
		first := "IN FLIGHT"
		if o.rates.series() {
			first = "ASKED/S"
		}
		fmt.Fprintf(&text, "%11s %11s %9s %9s %9s %9s %9s %9s %7s\n",
			first, "REQUESTS/S", "P50", "P99", "P99.9", "CLIENT", "REPLICAS", "TOTAL", "ERRORS")
	}
	fmt.Fprintf(&text, "%11s %11.0f %9s %9s %9s %9.2f %9.2f %9.2f %7d\n", o.label(), r.Throughput,
		ms(r.Latency.P50), ms(r.Latency.P99), ms(r.Latency.P999), r.CPU.Client, r.CPU.Replicas, r.CPU.Total, r.Errors)
	return text.Bytes()
}

// remarks returns the problems of all points, each labelled with its point.
func (b *Benchmark) remarks() []byte {
	var text bytes.Buffer
	for i, r := range b.reports {
		for _, remark := range r.remarks() {
			fmt.Fprintf(&text, "%s%s: %s\n", remark[0], b.points[i].inSeries(), remark[1])
		}
	}
	return text.Bytes()
}
