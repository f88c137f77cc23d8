//go:build !quick

package command

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/bench"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// benchDuring runs a benchmark while disturb runs, and returns its report.
func (r *running) benchDuring(t *testing.T, flags string, disturb func()) bench.Report {
	t.Helper()
	b := newTestbed("")
	args := append([]string{"bench", "-c", r.file, "--json", "-"}, strings.Fields(flags)...)
	code := make(chan int, 1)
	go func() { code <- b.main(args) }()

	disturb()
	if got := <-code; got != exitOK {
		t.Fatalf("got exit code %d, want 0; stderr: %s", got, &b.stderr)
	}

	var report bench.Report
	if err := json.Unmarshal(b.stdout.Bytes(), &report); err != nil {
		t.Fatal(err)
	}
	return report
}

// longestWait returns the largest latency in a report.
func longestWait(r *bench.Report) time.Duration {
	return time.Duration(r.Latency.Max) * time.Microsecond
}

// delayPeers delays what the replicas send to each other from now on. They still answer clients at once.
func (r *running) delayPeers(t *testing.T, delay time.Duration) {
	for _, n := range r.Config.Nodes {
		testport.Shape(t, n.PeerAddr(), testport.Link{Delay: delay})
	}
}

func TestBenchReportsASlowStartApartFromTheLatencies(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const stall = time.Second
		r := startCluster(t, "")
		r.delayPeers(t, stall)

		report := r.benchDuring(t, "--connections 3 --rate 20 --warmup 0s --duration 2s", func() {
			time.Sleep(stall / 10)
			r.delayPeers(t, 0)
		})
		if report.StartSeconds < stall.Seconds() || longestWait(&report) > stall/2 {
			t.Errorf("want a stall of %v in the start, and not in the latencies, got %+v", stall, report)
		}
	})
}

func TestBenchSaysThatItsClientsCannotStart(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.delayPeers(t, time.Minute)

		out := r.want(t, exitFailed, "bench", "--clients", "3", "--duration", "1h")
		if !strings.Contains(out, "0 of 3 client ids have started, and no request was answered within 30s") {
			t.Errorf("want an error that says how many clients have started, got:\n%s", out)
		}
	})
}

// awaitLoad waits until a benchmark has run for a while.
func (r *running) awaitLoad(t *testing.T) {
	t.Helper()
	testport.Until(t, "the benchmark is under way", func() bool { return r.Status(0).GetLastExecuted() >= 5 })
}

func TestBenchCountsAWaitThatOutlastsTheMeasurement(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const stall = 1500 * time.Millisecond
		r := startCluster(t, "")

		report := r.benchDuring(t, "--rate 20 --warmup 0s --duration 1s", func() {
			r.awaitLoad(t)
			r.delayPeers(t, stall)
			time.Sleep(stall / 10)
			r.delayPeers(t, 0)
		})
		if longestWait(&report) < stall*9/10 || report.Outlasting == 0 || report.Unanswered != 0 {
			t.Errorf("want answers that have waited for a stall of %v, got %+v", stall, report)
		}
		if report.Requests > 10 || report.Errors != 0 {
			t.Errorf("want no errors, and only the requests before the stall in the throughput, got %+v", report)
		}
	})
}

func TestBenchCountsRequestsThatAreNeverAnswered(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")

		report := r.benchDuring(t, "--outstanding 4 --warmup 0s --duration 10s", func() {
			r.awaitLoad(t)
			r.StopReplica(2)
			r.StopReplica(3)
		})
		if longestWait(&report) < 10*time.Second || report.Unanswered != 4 || report.Errors != 0 {
			t.Errorf("want 4 unanswered requests that have waited for longer than the measurement, got %+v", report)
		}
	})
}
