package gateway

import (
	"net/http"
	"runtime"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestMetricsDescribeThePortAndTheProcess(t *testing.T) {
	p := start(t)
	p.send(t, http.MethodPost, "/request", strings.NewReader(`{}`), "Origin", "http://evil.example")
	a := p.send(t, http.MethodGet, "/metrics", nil)
	if ct := a.header.Get("Content-Type"); a.status != 200 || !strings.HasPrefix(ct, "text/plain") {
		t.Fatalf("got %d, Content-Type %q, want 200 and text/plain; body: %s", a.status, ct, a.body)
	}
	for _, want := range []string{
		"pbft_cross_site_refused_total 1\n", "pbft_sessions 0\n", `pbft_reply_posts_total{outcome="dropped"} 0` + "\n",
		"go_goroutines ", "process_cpu_seconds_total ",
	} {
		if !strings.Contains(a.body, want) {
			t.Errorf("the metrics do not contain %q", want)
		}
	}

	t.Run("memory", func(t *testing.T) {
		if runtime.GOOS == "darwin" {
			t.Skip("on macOS, the resident memory is reported only by a build with cgo")
		}
		if !strings.Contains(a.body, "process_resident_memory_bytes ") {
			t.Error("the metrics do not contain the resident memory")
		}
	})
}

func TestMetricsAreOnlyRead(t *testing.T) {
	p := start(t)
	if a := p.send(t, http.MethodHead, "/metrics", nil); a.status != 200 || a.body != "" {
		t.Errorf("HEAD: got %d %q, want 200 without a body", a.status, a.body)
	}
	a := p.send(t, http.MethodPost, "/metrics", strings.NewReader(`{}`))
	if a.status != 405 || a.header.Get("Allow") != "GET, HEAD, OPTIONS" {
		t.Errorf("POST: got %d, Allow %q; want 405 and GET, HEAD, OPTIONS", a.status, a.header.Get("Allow"))
	}
}

func TestAnExistingNameIsAnError(t *testing.T) {
	s := start(t).server
	taken := prometheus.NewGauge(prometheus.GaugeOpts{Name: "pbft_sessions", Help: "Another."})
	_, err := New(Options{Config: s.config(), Metrics: taken}, s.backend)
	if err == nil || !strings.Contains(err.Error(), "pbft_sessions") {
		t.Errorf("got %v, want an error that names the duplicate metric", err)
	}
}
