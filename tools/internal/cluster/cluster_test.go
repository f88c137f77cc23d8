//go:build linux

package cluster

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestALaterSettingOverridesAnEarlierOne(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pbft.yaml")
	write(t, path, "a: 1\nab: 2\n")
	got, err := ReadConfig(path, "", "c: 3\na: 5", "a: 4")
	if want := (Config{"a": 4, "ab": 2, "c": 3}); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v and the error %v, want %v", got, err, want)
	}
	if _, err := ReadConfig(path, "no colon"); err == nil {
		t.Error("a setting that is not a mapping was accepted")
	}
}

func TestClustersGetDifferentAddresses(t *testing.T) {
	c, err := New(t.Context(), Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", c.Address(0), leasePort)); err == nil {
		l.Close()
		t.Errorf("another cluster could reserve %s.* too", c.Subnet)
	}
}

func TestCloseEndsEveryProcess(t *testing.T) {
	c, err := New(t.Context(), Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.Spawn(Clients, "", exec.Command("sleep", "600"))
	c.Close()
	if err != nil || p.Running() {
		t.Errorf("the process has survived its cluster, or did not start: %v", err)
	}
}

func TestAFailedProcessReportsOnlyItsOwnOutput(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	write(t, log, "earlier\n")
	p, err := StartProcess(exec.Command("sh", "-c", "echo $((6*7)); exit 3"), log)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{p.Wait(t.Context(), time.Minute), p.Check()} {
		if err == nil || !strings.HasSuffix(err.Error(), ": 42") || strings.Contains(err.Error(), "earlier") {
			t.Errorf("got the error %v, want one that ends with the output 42", err)
		}
	}
}

func TestOnlyFixturesMayBeMissingFromPrebuiltPrograms(t *testing.T) {
	s := Source{Prebuilt: t.TempDir()}
	write(t, filepath.Join(s.Prebuilt, "pbftd"), "")
	found, err := s.Programs(t.Context(), t.TempDir(), "pbftd")
	if err != nil || found["pbftd"] != filepath.Join(s.Prebuilt, "pbftd") {
		t.Errorf("got %v and the error %v, want the prebuilt pbftd", found, err)
	}
	if found, err := s.Programs(t.Context(), t.TempDir(), "pbft"); err == nil {
		t.Errorf("got %v, want an error", found)
	}
}

// The loader is built as part of the main module, so go vet ./... in this module does not cover it.
func TestTheLoaderCompiles(t *testing.T) {
	const dir = "tools/internal/cluster/loader/"
	if err := System(t.Context(), "go", "-C", "../../..", "vet", dir+"main.go", dir+"calls.go"); err != nil {
		t.Error(err)
	}
}

func TestAReportNeedsAnAnsweredRequest(t *testing.T) {
	report := func(text string) (*Report, error) {
		p, err := StartProcess(exec.Command("echo", text), "")
		if err != nil {
			t.Fatal(err)
		}
		return p.Report(t.Context(), time.Minute)
	}
	r, err := report(`{"workload": "kv-put", "requests": 7, "errors": 1, "throughput_per_s": 3.5,
		"latency_us": {"p50": 12, "p90": 13, "p99": 14, "max": 15}, "cpu_us_per_request": {"client": 1, "total": 3}}`)
	if l := r.Latency; err != nil || r.Requests != 7 || r.Throughput != 3.5 || r.CPU.Total != 3 || r.Failure() == nil ||
		l.P50 != 12 || l.P99 != 14 || l.Max != 15 {
		t.Errorf("got %+v and the error %v, want the figures of the report", r, err)
	}
	for _, text := range []string{"", "throughput 7/s", `{"requests": 0, "errors": 2}`} {
		if _, err := report(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestParseStat(t *testing.T) {
	const stat = "42 (a) b 1 2) S 1 42 42 0 -1 4194560 9 0 0 0 150 25 7 7 20 0 8 0 99 1 2\n"
	cpu, memory, err := parseStat(stat)
	if err != nil || cpu != 1750*time.Millisecond || memory != 2*int64(os.Getpagesize()) {
		t.Errorf("got %v, %d bytes and the error %v, want 1.75s and two pages", cpu, memory, err)
	}
	for _, text := range []string{"", "42 (a) S 1", strings.Replace(stat, "150", "x", 1)} {
		if _, _, err := parseStat(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestWorkTakesCPUTime(t *testing.T) {
	before, _, _ := Usage(os.Getpid())
	err := Poll(t.Context(), 0, time.Minute, func() (string, error) {
		now, _, err := Usage(os.Getpid())
		if now > before {
			return "", err
		}
		return "the work has taken no CPU time", err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 5: {9, 1}, 2: {9, 1, 2}, 3: {4, 1, 100, 2}} {
		if got := Median(values); got != want {
			t.Errorf("Median(%v) = %v, want %v", values, got, want)
		}
	}
}
