package replica_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// figures holds the metrics of one scrape, by name.
type figures map[string]*dto.MetricFamily

func scrape(t *testing.T, url string) figures {
	t.Helper()
	resp, err := web.Get(url) //nolint:noctx // bounded by the server
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if ct := resp.Header.Get("Content-Type"); resp.StatusCode != 200 ||
		!strings.HasPrefix(ct, "text/plain; version=0.0.4") {
		t.Fatalf("got status %d and Content-Type %q, want 200 and the Prometheus text format", resp.StatusCode, ct)
	}
	p := expfmt.NewTextParser(model.LegacyValidation)
	f, err := p.TextToMetricFamilies(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// value returns the value of a metric. labels holds alternating names and values.
func (f figures) value(t *testing.T, name string, labels ...string) float64 {
	t.Helper()
	for _, m := range f[name].GetMetric() {
		got := map[string]string{}
		for _, l := range m.GetLabel() {
			got[l.GetName()] = l.GetValue()
		}
		want := map[string]string{}
		for i := 0; i < len(labels); i += 2 {
			want[labels[i]] = labels[i+1]
		}
		if maps.Equal(got, want) {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	t.Fatalf("the metric %s%v is missing", name, labels)
	return 0
}

func (f figures) want(t *testing.T, value float64, name string, labels ...string) {
	t.Helper()
	if got := f.value(t, name, labels...); got != value {
		t.Errorf("%s%v is %v, want %v", name, labels, got, value)
	}
}

func TestAScrapeAgreesWithGetStatus(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "ckpt_interval: 5\n")
		for n := range 6 {
			if code, m := post(t, c.URL(0, "/request"), fmt.Sprintf(`{"id":[1,%d],"data":"x"}`, n)); code != 200 {
				t.Fatal(code, m)
			}
		}
		until(t, "checkpoint 5 is stable at replica 2, and batch 6 executed", func() bool {
			s := c.Status(2)
			return s.GetLowWatermark() == 5 && s.GetLastExecuted() == 6
		})
		f := scrape(t, c.URL(2, "/metrics"))
		f.want(t, 4, "pbft_replicas")
		f.want(t, 3, "pbft_quorum")
		f.want(t, float64(c.Status(2).GetView()), "pbft_view")
		f.want(t, 1, "pbft_status", "status", "normal")
		f.want(t, 0, "pbft_status", "status", "learner")
		f.want(t, 1, "pbft_ready")
		f.want(t, 1, "pbft_scrape_answered", "part", "loop")
		f.want(t, 1, "pbft_scrape_answered", "part", "executor")
		f.want(t, 5, "pbft_low_watermark")
		f.want(t, 25, "pbft_high_watermark")
		f.want(t, 6, "pbft_last_committed")
		f.want(t, 6, "pbft_last_executed")
		f.want(t, 0, "pbft_lag_batches")
		f.want(t, 1, "pbft_stable_checkpoints_total")
		f.want(t, 6, "pbft_executed_requests_total")
		f.want(t, 6, "pbft_executed_batches_total")
		f.want(t, 6, "pbft_batch_size_requests")
		f.want(t, 1, "pbft_clients")
		f.want(t, 0, "pbft_window_full_seconds_total")
		f.want(t, 1, "pbft_peer_connected", "peer", "3")
		f.want(t, 0, "pbft_peer_equivocations_total", "peer", "0")
		f.want(t, 0, "pbft_reply_posts_total", "outcome", "dropped")
		if f.value(t, "process_start_time_seconds") == 0 || f.value(t, "go_goroutines") == 0 {
			t.Error("the process metrics are missing")
		}
	})
}

func TestAScrapeCountsViewChangesByCause(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		c.StopReplica(0) // the primary hands over when it stops
		until(t, "replica 1 is the primary", func() bool { return c.Status(1).GetView() == 1 })
		f := scrape(t, c.URL(1, "/metrics"))
		sum := f.value(t, "pbft_view_changes_total", "cause", "abdication") +
			f.value(t, "pbft_view_changes_total", "cause", "joined")
		if sum == 0 || f.value(t, "pbft_view") == 0 || f.value(t, "pbft_new_views_total") == 0 {
			t.Errorf("the view is %v and the view changes are %v, want the handover to be counted",
				f["pbft_view"], f["pbft_view_changes_total"])
		}
	})
}

func TestALearnerShowsInAScrape(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		post(t, c.URL(0, "/request"), `{"id":[1,0],"data":"x"}`)
		until(t, "replica 3 has executed the request", func() bool { return c.Status(3).GetLastExecuted() == 1 })
		learnerFor(t, c, 3)
		f := scrape(t, c.URL(3, "/metrics"))
		f.want(t, 1, "pbft_status", "status", "learner")
		f.want(t, 0, "pbft_ready")
		f.want(t, 0, "pbft_status", "status", "normal")

		for _, i := range []int{0, 3} {
			until(t, "the connected learner is not counted as a voter", func() bool {
				f := scrape(t, c.URL(i, "/metrics"))
				return c.Status(0).GetPeers()[2].GetConnected() && f.value(t, "pbft_connected_voters") == 3
			})
		}
	})
}

func TestMetricNamesFollowPrometheusConventions(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 1, "")
		resp, err := web.Get(c.URL(0, "/metrics")) //nolint:noctx // bounded by the server
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		problems, err := promlint.New(resp.Body).Lint()
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range problems {
			if strings.HasPrefix(p.Metric, "pbft_") {
				t.Errorf("%s: %s", p.Metric, p.Text)
			}
		}
	})
}
