package door

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/net/oneport"
)

// WarnInterval is the least time between two warnings of one kind that callers can provoke.
const WarnInterval = 10 * time.Second

var (
	readyMetric = prometheus.NewDesc("pbft_proxy_ready",
		"Whether the cluster answers the proxy and accepts its key.", nil, nil)
	mayWriteMetric = prometheus.NewDesc("pbft_proxy_may_write",
		"Whether the proxy's key has the right to submit. It is absent until the cluster has answered.", nil, nil)
	fileMetric = prometheus.NewDesc("pbft_proxy_config_outdated",
		"Whether the proxy's configuration file lists a retired key, or might not work after a restart.", nil, nil)
	replicasMetric = prometheus.NewDesc("pbft_proxy_connected_replicas",
		"Number of replicas to which the proxy is connected.", nil, nil)
	dissentMetric = prometheus.NewDesc("pbft_peer_dissent_total",
		"Number of times that the replica has contradicted what was agreed, by kind.", []string{"peer", "kind"}, nil)
)

// A Monitor logs and counts a proxy's refused connections, and collects the metrics that both proxies have. It is safe
// for concurrent use.
type Monitor struct {
	client  func() *pbftclient.Client
	ready   func() error
	log     *slog.Logger
	refused *prometheus.CounterVec
	// Each reason and each limit is a topic of its own, so that a scanner does not hide an expired certificate.
	warnings *oneport.RefusalLog
	mayWrite atomic.Pointer[bool] // mayWrite is nil until CheckKey has had an answer.
	others   []prometheus.Collector

	fileOutdated atomic.Bool
}

// NewMonitor returns the monitor of a proxy. client returns its present client, and ready reports why it cannot serve.
// Neither may block.
func NewMonitor(client func() *pbftclient.Client, ready func() error, log *slog.Logger) *Monitor {
	m := &Monitor{client: client, ready: ready, log: log, warnings: oneport.NewRefusalLog(log, WarnInterval)}
	m.refused = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pbft_proxy_connections_refused_total", Help: "Number of connections that were refused, by reason.",
	}, []string{"reason"})
	for _, reason := range []oneport.Refusal{
		oneport.RefusedCertificate, oneport.RefusedHandshake, oneport.RefusedProtocol, oneport.RefusedLimit,
	} {
		m.refused.WithLabelValues(string(reason))
	}
	return m
}

// Include adds further metrics. It must be called before m is registered, or used concurrently.
func (m *Monitor) Include(c prometheus.Collector) { m.others = append(m.others, c) }

// Watch returns a listener for internal/net/oneport that reports its refusals to m.
func (m *Monitor) Watch(ln net.Listener) net.Listener {
	return &oneport.RefusalListener{Listener: ln, Refused: func(from net.Addr, reason oneport.Refusal, err error) {
		m.refused.WithLabelValues(string(reason)).Inc()
		details := []any{"from", fmt.Sprint(from), "reason", reason, "err", fmt.Sprintf("%.300v", err)}
		if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(bad.UnverifiedCertificates) > 0 {
			details = append(details, "subject", fmt.Sprintf("%.100v", bad.UnverifiedCertificates[0].Subject))
		}

		topic := string(reason)
		if limit, ok := errors.AsType[*oneport.LimitError](err); ok {
			topic = limit.What
		}
		m.warnings.Warn(topic, "refused a connection", details...)
	}}
}

// AcceptFailed logs a temporary error of a listener.
func (m *Monitor) AcceptFailed(err error) {
	m.warnings.Warn("accept", "cannot accept a connection", "err", err)
}

// Registry returns a new registry with the metrics of m, the process and the Go runtime.
func (m *Monitor) Registry() *prometheus.Registry {
	all := prometheus.NewRegistry()
	all.MustRegister(m, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return all
}

// Describe implements prometheus.Collector.
func (m *Monitor) Describe(to chan<- *prometheus.Desc) {
	to <- readyMetric
	to <- mayWriteMetric
	to <- fileMetric
	to <- replicasMetric
	to <- dissentMetric
	m.refused.Describe(to)
	for _, c := range m.others {
		c.Describe(to)
	}
}

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(to chan<- prometheus.Metric) {
	to <- truth(readyMetric, m.ready() == nil)
	if mayWrite := m.mayWrite.Load(); mayWrite != nil {
		to <- truth(mayWriteMetric, *mayWrite)
	}
	to <- truth(fileMetric, m.fileOutdated.Load())
	to <- prometheus.MustNewConstMetric(replicasMetric, prometheus.GaugeValue, float64(m.client().Connected()))
	for _, x := range m.client().Dissent() {
		peer := strconv.Itoa(x.Replica)
		to <- prometheus.MustNewConstMetric(dissentMetric, prometheus.CounterValue, float64(x.Count), peer, x.Kind)
	}
	m.refused.Collect(to)
	for _, c := range m.others {
		c.Collect(to)
	}
}

// truth returns a gauge that is 1 if holds is true, and otherwise 0.
func truth(desc *prometheus.Desc, holds bool) prometheus.Metric {
	value := 0.0
	if holds {
		value = 1
	}
	return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
}
