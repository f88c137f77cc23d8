//go:build linux

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// A Report is the part of the report of "pbft bench" that the tools use. Its times are in microseconds.
type Report struct {
	Requests   uint64         `json:"requests"`
	Errors     int            `json:"errors"`
	ErrorTexts map[string]int `json:"error_texts,omitempty"`
	Throughput float64        `json:"throughput_per_s"`
	Latency    struct {
		P50 float64 `json:"p50"`
		P99 float64 `json:"p99"`
		Max float64 `json:"max,omitempty"`
	} `json:"latency_us"`
	CPU struct {
		Total    float64 `json:"total"` // Total covers all processes, including the load generator.
		Replicas float64 `json:"replicas,omitempty"`
		Primary  float64 `json:"primary,omitempty"` // Primary is filled in by tools/compare.
	} `json:"cpu_us_per_request"`
}

// Failure returns an error if any request failed.
func (r *Report) Failure() error {
	if r.Errors > 0 || len(r.ErrorTexts) > 0 {
		return fmt.Errorf("%d requests failed: %v", r.Errors, r.ErrorTexts)
	}
	return nil
}

// StartBench starts "pbft bench" on the clients' host. Its flags are formatted as by fmt.Sprintf.
func (c *Cluster) StartBench(flags string, values ...any) (*Process, error) {
	return c.Spawn(Clients, "", c.AsClient(strings.Fields("bench --json - "+fmt.Sprintf(flags, values...))...))
}

// Report waits for a load generator to end, and returns its report. The report is empty if there is an error.
func (p *Process) Report(ctx context.Context, limit time.Duration) (*Report, error) {
	r := new(Report)
	if err := p.Wait(ctx, limit); err != nil {
		return r, err
	}
	if err := json.Unmarshal(p.Stdout.Bytes(), r); err != nil {
		return r, fmt.Errorf("cannot parse the load generator's output %.200q: %w", &p.Stdout, err)
	}
	if r.Requests == 0 {
		return r, fmt.Errorf("no request was answered, and %d failed: %v", r.Errors, r.ErrorTexts)
	}
	return r, nil
}

// An Operation is a request to the Go client, together with its outcome as that client saw it.
type Operation struct {
	Connection int    // Operations with the same Connection share one instance of the client library.
	Client     string // Client is the client id.
	Number     uint64 // Number is the request number. If it is 0, the library picks it, and the outcome has it.
	Op         string
	// Read asks for a read. With Try, an operation that cannot be read at once is submitted, and Read is cleared.
	Read, Try bool
	Timeout   time.Duration // Timeout is when the client gives up. Zero means never.

	Call, Return int64  // Call and Return are in nanoseconds since 1970, and come from a monotonic clock.
	Known        bool   // Known is set if the operation was executed. Otherwise it may or may not have been.
	Gone         bool   // Gone is set if it was executed but its result is no longer kept.
	Result       string // Result is valid only if Known is set.
	Error        string // Error says why the outcome is not known.
	Unsent       bool   // Unsent is set if it was never sent, and so will never be executed.
	Failed       bool   // Failed is set if it ended with an error that giving up does not explain.
}

// A Loader is a process that runs the Go client. Its source is in the loader directory. It is safe for concurrent use.
type Loader struct {
	*Process
	mu       sync.Mutex // mu guards requests and sent.
	requests *json.Encoder
	sent     int
	waiting  sync.Map // waiting holds a chan Operation for the ID of each request in flight.
}

type message struct {
	ID int
	Operation
}

// StartLoader starts the program at path as the Go client of a configuration file.
func (c *Cluster) StartLoader(path, file, keyFile string) (*Loader, error) {
	cmd := exec.Command(path, file, keyFile)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	l := &Loader{requests: json.NewEncoder(in)}
	if l.Process, err = c.Spawn(Clients, "loader", cmd); err != nil {
		return nil, err
	}
	go func() {
		replies := json.NewDecoder(out)
		for m := (message{}); replies.Decode(&m) == nil; m = (message{}) {
			if done, ok := l.waiting.LoadAndDelete(m.ID); ok {
				done.(chan Operation) <- m.Operation
			}
		}
	}()
	return l, nil
}

// Do carries out an operation, and returns it with its outcome. It returns an error only if the process ends first.
func (l *Loader) Do(op Operation) (Operation, error) {
	done := make(chan Operation, 1)
	l.mu.Lock()
	l.sent++
	l.waiting.Store(l.sent, done)
	_ = l.requests.Encode(message{ID: l.sent, Operation: op}) // This fails only if the process has ended.
	l.mu.Unlock()
	select {
	case op = <-done:
		return op, nil
	case <-l.Done:
		return op, l.Check()
	}
}
