//go:build !quick

package command

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/client/internal/bench"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// running is a cluster of four real replicas, together with a configuration file for it.
type running struct {
	*replicatest.Cluster
	file    string
	replies net.Listener // the listener on which client 0 receives replies
}

func startCluster(t *testing.T, extra string) *running {
	t.Helper()
	ln := testport.Listen(t)
	t.Cleanup(func() { _ = ln.Close() })
	r := &running{Cluster: replicatest.Start(t, 4, extra), replies: ln, file: filepath.Join(t.TempDir(), "pbft.yaml")}
	cfg := *r.Config
	cfg.Clients = []config.Endpoint{{Host: "127.0.0.1", Port: ln.Addr().(*net.TCPAddr).Port}}
	text, err := cfg.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(r.file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return r
}

// want runs a command line, checks its exit code, and returns its standard output followed by its standard error.
func (r *running) want(t *testing.T, code int, args ...string) string {
	t.Helper()
	b := newTestbed("from stdin\n")
	b.listen = func(string, string) (net.Listener, error) { return r.replies, nil }
	b.want(t, code, append(args, "-c", r.file)...)
	return b.stdout.String() + b.stderr.String()
}

// bench runs a short benchmark and returns its standard output. On the fake clock, its
// duration is enough for many requests.
func (r *running) bench(t *testing.T, args ...string) string {
	t.Helper()
	b := newTestbed("")
	b.want(t, exitOK, append([]string{"bench", "-c", r.file, "--warmup", "50ms", "--duration", "100ms"}, args...)...)
	return b.stdout.String()
}

func TestMessagesOfTheOriginalClient(t *testing.T) {
	t.Parallel()
	r := startCluster(t, "misc: {network_timeout: 3600}\n")
	// Replies are posted over real sockets, so this test runs in real time. On a slow machine the
	// client may report that it is still waiting for its next number.
	send := func(count string) string {
		t.Helper()
		out := r.want(t, exitOK, "-id", "0", "-nm", count)
		return regexp.MustCompile(`(?m)^client 0: asking again: .*\n`).ReplaceAllString(out, "")
	}
	out := send("5")
	var want, dump []string
	for i := range 5 {
		want = append(want, fmt.Sprintf("client 0: message %d sent successfully", i))
		dump = append(dump, fmt.Sprintf(`[[0, %d], "%d"]`, i, i))
	}
	if out != strings.Join(want, "\n")+"\n" {
		t.Errorf("want one line of success for each message, got:\n%s", out)
	}
	// So far, only two replicas are known to have executed everything. Try the replicas in turn until one of them has the
	// whole history.
	next := 0
	testport.Until(t, "a replica dumps the whole history", func() bool {
		out = r.want(t, exitOK, "dump", "--replica", fmt.Sprint(next%4))
		next++
		return strings.HasPrefix(out, "["+strings.Join(dump, ", ")+"]\n")
	})
	if !strings.Contains(out, "this is the claim") {
		t.Errorf("want a warning that the dump is one replica's claim, got:\n%s", out)
	}
	// A second run continues the numbering.
	r.replies = reopen(t, r.replies)
	if out := send("1"); out != "client 0: message 5 sent successfully\n" {
		t.Errorf("want the second run to send message 5, got:\n%s", out)
	}
}

// reopen listens on the address of a closed listener.
func reopen(t *testing.T, old net.Listener) net.Listener {
	t.Helper()
	ln := testport.ListenOn(t, old.Addr().String())
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func TestSubmitOutcomeAndStatus(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		if out := r.want(t, exitOK, "submit", "hello"); out != "0" {
			t.Errorf("result %q, want the position in the log", out)
		}
		for range 2 { // The second attempt gets the stored result.
			if out := r.want(t, exitOK, "submit", "--client", "me", "--number", "7", "-"); out != "1" {
				t.Errorf("got the result %q, want 1", out)
			}
		}
		if out := r.want(t, exitReused, "submit", "--client", "me", "--number", "7", "other"); !strings.Contains(out,
			"used by another request, and this one was not executed\nclient: \"client -c "+r.file+" outcome me 7\" shows") {
			t.Errorf("reusing a number printed %q, want an error that suggests outcome", out)
		}
		if out := r.want(t, exitOK, "submit", "--client", "me", "--number", "9000", "x"); out != "2" {
			t.Errorf("got the result %q, want 2", out)
		}
		if out := r.want(t, exitExpired, "submit", "--client", "me", "--number", "6", "x"); !strings.Contains(out,
			"expired, so the operation may have been executed") ||
			!strings.Contains(out, "only if clients have keys") {
			t.Errorf("an expired number printed %q, want an error that says why", out)
		}
		if out := r.want(t, exitExpired, "outcome", "me", "7"); !strings.HasPrefix(out, "status: EXPIRED\n") ||
			!strings.Contains(out, "may have been executed") ||
			!strings.Contains(out, "only if clients have keys") {
			t.Errorf("the outcome of a forgotten request is %q, want EXPIRED and the reason", out)
		}
		if out := r.want(t, exitOK, "outcome", "me", "9000"); !strings.HasPrefix(out, "status: OK\nn: ") ||
			!strings.HasSuffix(out, "\nresult: 2\n") {
			t.Errorf("the outcome is %q, want OK with the result 2", out)
		}
		if out := r.want(t, exitNotExecuted, "outcome", "me", "8999"); !strings.HasPrefix(out, "status: NOT_EXECUTED\n") ||
			!strings.Contains(out, "it may still be") {
			t.Errorf("the outcome is %q, want NOT_EXECUTED", out)
		}
		if out := r.want(t, exitRefused, "submit", strings.Repeat("x", 2<<20)); !strings.Contains(out, "2097152 bytes") {
			t.Errorf("an oversized operation printed %.200q, want an error with its size", out)
		}
		table := r.want(t, exitOK, "status")
		if strings.Count(table, "normal") != 4 || strings.Count(table, "3/3") != 4 {
			t.Errorf("want 4 normal replicas with 3 peers each, got:\n%s", table)
		}
		lines := strings.Split(strings.TrimSpace(r.want(t, exitOK, "status", "--json")), "\n")
		for i, line := range lines {
			var said struct {
				Index  int
				Status struct{ Replicas, Quorum int }
			}
			if err := json.Unmarshal([]byte(line), &said); err != nil || said.Index != i || said.Status.Replicas != 4 ||
				said.Status.Quorum != 3 {
				t.Errorf("want the replicas in order, each with 4 replicas and a quorum of 3, got the line %s and error %v",
					line, err)
			}
		}
		if len(lines) != 4 {
			t.Errorf("got %d lines of JSON, want 4", len(lines))
		}
	})
}

func TestValuesAndErrorsAreToldApart(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\n")
		for _, x := range []struct {
			code int
			args string
			out  string
		}{
			{exitOK, "submit|put x NOT_FOUND", "OK"},
			{exitOK, "submit|put y ERROR is a fine value\n", "OK"},
			{exitOK, "submit|put z OK", "OK"},
			{exitOK, "get|x", "NOT_FOUND"},
			{exitOK, "get|y", "ERROR is a fine value\n"},
			{exitOK, "get|z", "OK"},
			{exitOK, "submit|get y", "ERROR is a fine value\n"},
			{exitAbsent, "get|nothing", "client: key \"nothing\" does not exist\n"},
			{exitApplication, "submit|put x", "ERROR put needs a value: put K V"},
			{exitApplication, "submit|get x y", "ERROR get takes a key and nothing else"},
			{exitApplication, "get|" + strings.Repeat("k", 1025), "ERROR the key has 1025 bytes"},
		} {
			if out := r.want(t, x.code, strings.Split(x.args, "|")...); x.code == exitOK && out != x.out ||
				!strings.Contains(out, x.out) {
				t.Errorf("%.40s: %q, want %q", x.args, out, x.out)
			}
		}
	})
}

func TestCommandsShareAClientID(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				b := newTestbed("")
				if code := b.main([]string{"submit", "--client", "cron", "x", "-c", r.file, "--timeout", "1m"}); code != exitOK {
					t.Errorf("got exit code %d, want 0; stderr: %s", code, &b.stderr)
				}
			})
		}
		wg.Wait()
	})
}

func TestDeadReplicasAreShown(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.StopReplica(0)
		if out := r.want(t, exitOK, "status"); strings.Count(out, "unreachable") != 1 {
			t.Errorf("want one unreachable replica, got:\n%s", out)
		}
		if out := r.want(t, exitOK, "dump"); out != "[]\n" {
			t.Errorf("the dump is %q, want an empty list", out)
		}
		if out := r.want(t, exitFailed, "dump", "--replica", "0"); !strings.Contains(out, "replica 0 at "+r.Addr(0)) {
			t.Errorf("the dump of a dead replica printed %q, want an error that names it", out)
		}
		r.StopReplica(1)
		if out := r.want(t, exitUnknown, "submit", "--client", "me", "--number", "3", "--timeout", "200ms",
			"x"); !strings.Contains(out, "--client me --number 3") {
			t.Errorf("a timeout printed %q, want an error that says how to retry", out)
		}
		if out := r.want(t, exitFailed, "status"); !strings.Contains(out, "2 of 4 replicas answered, and a quorum") {
			t.Errorf("want an error about the missing quorum, got:\n%s", out)
		}
	})
}

func TestBenchMeasures(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\n")
		for _, args := range []string{
			"--workload kv-put --outstanding 64",
			"--workload kv-mixed --outstanding 8 --clients 4 --connections 2",
			"--workload kv-put --rate 500",
		} {
			file := filepath.Join(t.TempDir(), "figures.json")
			all := append([]string{"bench", "--json", file, "--duration", "300ms", "--warmup", "100ms", "--keys", "50"},
				strings.Fields(args)...)
			if out := r.want(t, exitOK, all...); !strings.Contains(out, "throughput") {
				t.Errorf("%s: the output lacks the throughput:\n%s", args, out)
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var f bench.Report
			if err := json.Unmarshal(text, &f); err != nil {
				t.Fatal(err)
			}
			l := f.Latency
			if f.Requests == 0 || f.Errors != 0 || f.Throughput <= 0 || f.CPU.Total <= 0 || f.PeakMemory == 0 ||
				f.Answered != 4 ||
				l.P50 <= 0 || l.P50 > l.P90 || l.P90 > l.P99 || l.P99 > l.P999 || l.P999 > l.Max {
				t.Errorf("%s: the report has errors, or missing or inconsistent figures:\n%s", args, text)
			}
		}
	})
}

func TestAnInterruptedBenchmarkShowsItsFigures(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		for batches := uint64(100); ; batches *= 4 { // Run longer each time, until the measurement has begun.
			signals := make(chan os.Signal, 1)
			b := newTestbed("")
			b.signals = signals
			code := make(chan int, 1)
			from := r.Status(0).GetLastExecuted()
			go func() { code <- b.main([]string{"bench", "-c", r.file, "--warmup", "0s", "--duration", "1h"}) }()
			testport.Until(t, "the benchmark has run for a while, or has ended", func() bool {
				return r.Status(0).GetLastExecuted() >= from+batches || len(code) > 0
			})
			signals <- syscall.SIGINT
			if got := <-code; got != 130 || !strings.Contains(b.stderr.String(), "stopped by interrupt") {
				t.Fatalf("got exit code %d, want 130 and a message about the interrupt; stderr: %s", got, &b.stderr)
			}
			if strings.Contains(b.stdout.String(), "throughput") {
				return
			}
		}
	})
}
