//go:build !quick

package docs_test

import (
	"crypto/tls"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

var update = flag.Bool("update", false, "write the metrics' names, types and help texts into metrics.md")

var (
	metricName = regexp.MustCompile(`\bpbft_[a-z0-9_]+`)
	// seriesSuffix matches what a scrape adds to the name of a histogram.
	seriesSuffix = regexp.MustCompile(`_(bucket|sum|count)$`)
	// metricRow matches a row of metrics.md, and captures the metric's name and the notes in the last cell.
	metricRow = regexp.MustCompile("(?m)^\\| `(pbft_\\w+)`.*\\|([^|\n]*)\\|\n")
)

// families holds the metrics of one scrape, by name.
type families = map[string]*dto.MetricFamily

func TestTheManualMatchesAScrape(t *testing.T) {
	var metrics, ofProxy families
	testport.Simulate(t, func(t *testing.T) { metrics, ofProxy = scrape(t), gatherProxy(t) })
	page := read(t, "reference/metrics.md")
	if want := withMetrics(page, metrics); *update {
		check(t, os.WriteFile("reference/metrics.md", []byte(want), 0o644))
	} else if page != want {
		t.Error("docs/reference/metrics.md differs from what a replica exports: run go test ./docs -update")
	}

	maps.Copy(metrics, ofProxy)
	for _, page := range markdownFiles(t, ".") {
		for _, name := range metricName.FindAllString(read(t, page), -1) {
			ofHistogram := metrics[seriesSuffix.ReplaceAllString(name, "")].GetType() == dto.MetricType_HISTOGRAM
			if metrics[name] == nil && !ofHistogram && name != "pbft_client" { // That is the Python package.
				t.Errorf("docs/%s mentions %s, which no replica or proxy exports", page, name)
			}
		}
	}
}

// gatherProxy returns the metrics that both proxies have, and those about users, TLS and the access log.
func gatherProxy(t *testing.T) families {
	client, metrics := replicatest.Start(t, 1, "").Client("proxy"), families{}
	present := func() *pbftclient.Client { return client }
	monitor := door.NewMonitor(present, func() error { return nil }, slog.New(slog.DiscardHandler))
	check(t, monitor.CheckKey(t.Context(), "proxy"))

	files := testpki.NewFiles(t)
	secure, err := (&door.Certificates{CertFile: files.Cert, KeyFile: files.Key}).Load(slog.New(slog.DiscardHandler))
	check(t, err)

	registry := monitor.Registry()
	registry.MustRegister(users.Health{}, secure, door.NewLostLines())
	all, err := registry.Gather()
	check(t, err)
	for _, family := range all {
		metrics[family.GetName()] = family
	}
	return metrics
}

// scrape returns a replica's own metrics. Its cluster has a space, because some metrics are absent without one.
func scrape(t *testing.T) (metrics families) {
	c := replicatest.StartApp(t, kv.New, replicatest.Options{Keys: true})
	c.SetSpace(statemachine.Space{Prefix: "north/", Writers: []string{"north"}, Quota: 100})
	key, err := crypto.ParsePublicKey(c.Config.Nodes[0].Key)
	check(t, err)
	admin, err := keys.ClientCertificate(c.Admin, request.AdminClient)
	check(t, err)
	transport := testport.Transport()
	defer transport.CloseIdleConnections()
	transport.TLSClientConfig = keys.Pinned(key)
	transport.TLSClientConfig.Certificates = []tls.Certificate{admin}

	testport.Until(t, "replica 0 reports the space", func() bool {
		resp, err := (&http.Client{Transport: transport}).Get("https://" + c.Addr(0) + "/metrics")
		check(t, err)
		defer resp.Body.Close()
		parser := expfmt.NewTextParser(model.LegacyValidation)
		metrics, err = parser.TextToMetricFamilies(resp.Body)
		check(t, err)
		return metrics["pbft_space_quota_bytes"] != nil
	})
	maps.DeleteFunc(metrics, func(name string, _ *dto.MetricFamily) bool { return !metricName.MatchString(name) })
	return metrics
}

// withMetrics returns the page with exactly one row for each metric. An existing row keeps its place and its notes.
// New rows follow the last one, from where their author can move them to a better table.
func withMetrics(page string, metrics families) string {
	left := maps.Clone(metrics)
	var b strings.Builder
	end := 0
	for _, at := range metricRow.FindAllStringSubmatchIndex(page, -1) {
		b.WriteString(page[end:at[0]])
		end = at[1]
		if name, notes := page[at[2]:at[3]], page[at[4]:at[5]]; left[name] != nil {
			b.WriteString(rowOf(left[name], notes))
			delete(left, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(left)) {
		b.WriteString(rowOf(left[name], " "))
	}
	return b.String() + page[end:]
}

func rowOf(f *dto.MetricFamily, notes string) string {
	var labels []string
	for _, l := range f.GetMetric()[0].GetLabel() {
		labels = append(labels, l.GetName())
	}
	name := "`" + f.GetName() + "`"
	if len(labels) > 0 {
		name += " {" + strings.Join(labels, ", ") + "}"
	}
	return fmt.Sprintf("| %s | %s | %s |%s|\n", name, strings.ToLower(f.GetType().String()), f.GetHelp(), notes)
}

func TestAnUpdateRenewsTheRowsAndKeepsTheirNotes(t *testing.T) {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	metrics, err := parser.TextToMetricFamilies(strings.NewReader(
		"# HELP pbft_kept Reworded.\n# TYPE pbft_kept gauge\npbft_kept{peer=\"1\"} 0\n" +
			"# HELP pbft_added New.\n# TYPE pbft_added counter\npbft_added 0\n"))
	check(t, err)
	const (
		page = "Head\n| `pbft_kept` | counter | Old. | A note. |\n| `pbft_gone` | gauge | Old. | |\nTail\n"
		want = "Head\n| `pbft_kept` {peer} | gauge | Reworded. | A note. |\n| `pbft_added` | counter | New. | |\nTail\n"
	)
	if got := withMetrics(page, metrics); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
