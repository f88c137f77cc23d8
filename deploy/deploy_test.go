//go:build !quick

// Package deploy_test checks the files in this directory against a running cluster with keys. The checks that need
// other programs, such as promtool, are steps of .ci/run.
package deploy_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

const alertsFile = "prometheus/alerts.yml"

var manifests = []string{"kubernetes/statefulset.yaml", "kubernetes/single/replica.yaml"}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// valuesOf returns the values of all keys with the given name, at any depth of a YAML or JSON file. It expects at least
// one.
func valuesOf(t *testing.T, file, key string) (values []string) {
	t.Helper()
	var walk func(n *yaml.Node)
	walk = func(n *yaml.Node) {
		for i, child := range n.Content {
			if n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == key {
				values = append(values, child.Value)
			}
			walk(child)
		}
	}
	for document := range strings.SplitSeq(read(t, file), "\n---\n") {
		var root yaml.Node
		if err := yaml.Unmarshal([]byte(document), &root); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		walk(&root)
	}
	if len(values) == 0 {
		t.Fatalf("%s has no key %q", file, key)
	}
	return values
}

// get sends a request as Prometheus and the kubelet do, which both offer HTTP/2, and expects it to succeed.
func get(t *testing.T, url string, certificates ...tls.Certificate) *http.Response {
	t.Helper()
	transport := testport.Transport()
	transport.ForceAttemptHTTP2 = true
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, Certificates: certificates}
	t.Cleanup(transport.CloseIdleConnections)
	resp, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s", url, resp.Status)
	}
	return resp
}

// series maps the name of each metric, as a query would write it, to its samples.
type series map[string][]*dto.Metric

// scrape returns the metrics of a backup, which reports every metric that the primary does.
func scrape(t *testing.T, c *replicatest.Cluster) series {
	t.Helper()
	certificate, err := keys.ClientCertificate(c.Admin, request.AdminClient)
	if err != nil {
		t.Fatal(err)
	}
	return parseMetrics(t, get(t, "https://"+c.Addr(1)+"/metrics", certificate))
}

func parseMetrics(t *testing.T, page *http.Response) series {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(page.Body)
	if err != nil {
		t.Fatal(err)
	}
	all := series{"up": nil} // Prometheus adds this one.
	for name, family := range families {
		suffixes := []string{""}
		if family.GetType() == dto.MetricType_HISTOGRAM {
			suffixes = []string{"_bucket", "_sum", "_count"}
		}
		for _, suffix := range suffixes {
			all[name+suffix] = family.GetMetric()
		}
	}
	return all
}

var (
	// notMetrics matches the parts of a query whose words are not metrics: lists of labels, ranges, functions, their
	// string arguments, and operators.
	notMetrics = regexp.MustCompile(`(\w+ )?\b(by|on) \([^)]*\)|\[[^\]]*\]|\w+\(|, "[^"]*"|\b(and|or|unless)\b`)
	selector   = regexp.MustCompile(`\b([a-zA-Z_]\w*)(?:\{([^}]*)\})?`)
	matcher    = regexp.MustCompile(`(\w+)=~?"([^"]*)"`)
)

// missing returns the metrics and label values that a query names but s does not contain.
func (s series) missing(query string) (names []string) {
	for _, m := range selector.FindAllStringSubmatch(notMetrics.ReplaceAllString(query, " "), -1) {
		metric := m[1]
		if _, ok := s[metric]; !ok {
			names = append(names, metric)
			continue
		}
		for _, label := range matcher.FindAllStringSubmatch(m[2], -1) {
			if label[1] == "job" || label[1] == "instance" { // Prometheus adds these.
				continue
			}
			for value := range strings.SplitSeq(label[2], "|") {
				if !s.has(metric, label[1], value) {
					names = append(names, fmt.Sprintf("%s{%s=%q}", metric, label[1], value))
				}
			}
		}
	}
	return names
}

func (s series) has(metric, label, value string) bool {
	return slices.ContainsFunc(s[metric], func(m *dto.Metric) bool {
		return slices.ContainsFunc(m.GetLabel(), func(l *dto.LabelPair) bool {
			return l.GetName() == label && l.GetValue() == value
		})
	})
}

// startProxy starts a cluster with a proxy for etcd's API, and returns the URL of the proxy's port for probes.
func startProxy(t *testing.T) string {
	c, probes, ended := replicatest.Start(t, 1, "state_machine: etcd"), testport.Listen(t), make(chan error)
	options := pbftclient.FromConfig(c.Config)
	etcdproxy.Configure(&options)
	client, err := pbftclient.New(options)
	if err != nil {
		t.Fatal(err)
	}

	// Some metrics exist only with TLS or an access log.
	log := slog.New(slog.DiscardHandler)
	files := testpki.NewFiles(t)
	secure, err := (&door.Certificates{CertFile: files.Cert, KeyFile: files.Key, CAFile: files.CA}).Load(log)
	if err != nil {
		t.Fatal(err)
	}
	calls, err := door.OpenAccessLog(os.DevNull, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(calls.Close)

	ready := make(chan struct{})
	ports := []door.Port{{Listener: testport.Listen(t), TLS: secure}}
	go func() {
		defer client.Close()
		ended <- etcdproxy.Serve(t.Context(), ports, etcdproxy.Options{
			Client: client, Config: c.Config, Logger: log, AccessLog: calls,
			Probes: []door.Port{{Listener: probes}}, Ready: func() { close(ready) },
		})
	}()
	select {
	case err := <-ended:
		t.Fatal(err)
	case <-ready:
	}
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return "http://" + probes.Addr().String()
}

// A rule fails for all replicas if one of them can make it yield two alerts with the same labels.
func TestEveryAlertOnReplicasLimitsTheSeriesOfAnInstance(t *testing.T) {
	limited := regexp.MustCompile(`^(\d \* |label_replace\()?(topk|sum|max|count) by \(job|job!~"pbft`)
	for _, query := range valuesOf(t, alertsFile, "expr") {
		if !limited.MatchString(query) {
			t.Errorf("this rule must begin with an aggregation, as the top of %s explains:\n%s", alertsFile, query)
		}
	}
}

func TestAlertsAndDashboardNameOnlyMetricsThatExist(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "rules_version: 3")
		c.SetSpace(statemachine.Space{Writers: []string{"north"}})
		synctest.Wait()
		metrics := parseMetrics(t, get(t, startProxy(t)+"/metrics"))
		maps.Copy(metrics, scrape(t, c))
		for _, file := range []string{alertsFile, "grafana/dashboard.json"} {
			for _, query := range valuesOf(t, file, "expr") {
				if names := metrics.missing(query); names != nil {
					t.Errorf("%s: neither replicas nor proxies report %q, which this query names:\n%s", file, names, query)
				}
			}
		}

		const misspelt = `sum by (job) (rate(pbft_veiw[5m])) or pbft_status{job="pbft", status=~"normal|nromal"}`
		want := []string{"pbft_veiw", `pbft_status{status="nromal"}`}
		if got := metrics.missing(misspelt); !slices.Equal(got, want) {
			t.Errorf("the unknown names in a misspelt query are %q, want %q", got, want)
		}
	})
}

func TestEveryAlertIsTestedAndDocumented(t *testing.T) {
	tests := read(t, "prometheus/alerts_test.yml")
	for _, alert := range valuesOf(t, alertsFile, "alert") {
		if !strings.Contains(tests, `alertname="`+alert+`"`) {
			t.Errorf("alerts_test.yml has no test for %s", alert)
		}
		if !strings.Contains(read(t, "../docs/reference/metrics.md"), "| "+alert+" |") {
			t.Errorf("docs/reference/metrics.md does not list %s", alert)
		}
	}
}

func TestTheKubeletsProbesNeedNoKey(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		time.Sleep(time.Second) // A replica is ready before it has heard from all its peers.
		for _, manifest := range manifests {
			schemes := valuesOf(t, manifest, "scheme")
			for i, path := range valuesOf(t, manifest, "path") {
				get(t, strings.ToLower(schemes[i])+"://"+c.Addr(0)+path)
			}
		}
		proxy := startProxy(t)
		for _, path := range valuesOf(t, "kubernetes/proxy/etcd.yaml", "path") {
			get(t, proxy+path)
		}
	})
}

func TestARollingUpdateWaitsUntilTheNewPodIsLinkedToEveryVoter(t *testing.T) {
	paths := valuesOf(t, "kubernetes/statefulset.yaml", "path")
	readiness := paths[len(paths)-1]

	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "durability: disk")
		transport := testport.Transport()
		defer transport.CloseIdleConnections()
		want := func(when string, replica int, path string, code int) {
			t.Helper()
			time.Sleep(5 * time.Second)
			resp, err := (&http.Client{Transport: transport}).Get(c.URL(replica, path))
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != code {
				t.Errorf("%s, %s of replica %d returns %d, want %d", when, path, replica, resp.StatusCode, code)
			}
		}

		// Nobody asks while all replicas are linked.
		time.Sleep(5 * time.Second)
		c.StopReplica(1)
		c.Restart(3)
		want("with a bare quorum", 3, "/readyz", http.StatusOK)
		want("with a bare quorum", 3, readiness, http.StatusServiceUnavailable)
		want("with a bare quorum", 2, readiness, http.StatusOK)

		c.Restart(1)
		want("with all replicas", 3, readiness, http.StatusOK)
	})
}

func TestARollingUpdateWaitsUntilAPodWithANewDiskHasItsHistory(t *testing.T) {
	// Now and then, the history arrives before the replica has rejoined, and such a run proves nothing.
	for range 5 {
		if replaceDiskAndProbe(t) {
			return
		}
	}
	t.Error("the pod has never waited for its history")
}

// replaceDiskAndProbe checks that a replica with a new disk has its history once it is ready, and reports whether it
// had to wait for that.
func replaceDiskAndProbe(t *testing.T) (waited bool) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "durability: disk\nckpt_interval: 4")
		client := c.Client("writer")
		for range 40 {
			if _, err := client.Submit(t.Context(), make([]byte, 100<<10)); err != nil {
				t.Fatal(err)
			}
		}

		c.StopReplica(3)
		if err := os.RemoveAll(c.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		for _, node := range c.Config.Nodes { // The history takes far longer than the state.
			testport.Shape(t, node.PeerAddr(), testport.Link{BytesPerSecond: 200 << 10})
		}
		c.Restart(3)

		transport := testport.Transport()
		defer transport.CloseIdleConnections()
		var refusals string
		testport.Until(t, "the pod is ready", func() bool {
			resp, err := (&http.Client{Transport: transport}).Get(c.URL(3, "/readyz?linked"))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			refusals += string(text)
			return resp.StatusCode == http.StatusOK
		})

		held := c.Status(3).GetHistory().GetBatches()
		if len(held) != 1 || held[0].GetFirst() != 1 {
			t.Errorf("the pod is ready with only the batches %v", held)
		}
		waited = strings.Contains(refusals, "fetching its history")
	})
	return waited
}

func TestARollingUpdatePausesEvenIfMinReadySecondsIsIgnored(t *testing.T) {
	if got := valuesOf(t, "kubernetes/statefulset.yaml", "successThreshold"); !slices.Equal(got, []string{"4"}) {
		t.Errorf("successThreshold is %q, want 4, so that a rolling update pauses", got)
	}
}

// OrderedReady would make every version of Kubernetes honour minReadySeconds, but the second pod would never start.
func TestPodsStartTogetherBecauseNoneIsReadyAlone(t *testing.T) {
	if got := valuesOf(t, "kubernetes/statefulset.yaml", "podManagementPolicy"); got[0] != "Parallel" {
		t.Errorf("podManagementPolicy is %q, want Parallel", got)
	}
}

func TestTheRecoveryPodHasTheReplicasUserKeyAndData(t *testing.T) {
	for _, key := range []string{"runAsUser", "fsGroup", "secretName", "defaultMode", "mountPath", "value"} {
		want := valuesOf(t, "kubernetes/single/replica.yaml", key)
		if key == "value" { // The image supplies this part of the replica's environment.
			want = append(want, regexp.MustCompile(`PBFT_DATA_DIR_FALLBACK=(\S+)`).FindStringSubmatch(read(t, "Dockerfile"))[1])
		}
		for _, got := range valuesOf(t, "kubernetes/recovery/pod.yaml", key) {
			if !slices.Contains(want, got) {
				t.Errorf("%s is %q, but the replica has %q", key, got, want)
			}
		}
	}
}

func TestNoTwoReplicasShareANode(t *testing.T) {
	rule := regexp.MustCompile(`podAntiAffinity:\s+requiredDuring\w+:\s+- topologyKey: kubernetes.io/hostname`)
	for _, manifest := range manifests {
		if !rule.MatchString(read(t, manifest)) {
			t.Errorf("%s has no required anti-affinity", manifest)
		}
	}
}

func TestARestartedReplicaIsReadyOnlyOnceItHasCaughtUp(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "durability: disk\nckpt_interval: 10")
		c.StopReplica(3)
		client, last := c.AdminClient(), uint64(0)
		for range 45 {
			r, err := client.Submit(t.Context(), []byte("op"))
			if err != nil {
				t.Fatal(err)
			}
			last = r.N
		}
		testport.Spread(t, c.Config.Nodes, 100*time.Millisecond)
		c.Restart(3)
		c.WaitReady(3)
		if got := c.Status(3).GetLastExecuted(); got < last {
			t.Errorf("the replica is ready after executing %d of %d batches", got, last)
		}
	})
}
