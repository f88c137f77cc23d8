package door

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	unusableMetric = prometheus.NewDesc("pbft_proxy_tls_file_unusable",
		"Whether the TLS file of a flag is unreadable or invalid, so that its previous contents remain.",
		[]string{"flag"}, nil)
	startMetric = prometheus.NewDesc("pbft_proxy_certificate_start_timestamp_seconds",
		"Time from which the proxy's own certificate is valid.", nil, nil)
	expiryMetric = prometheus.NewDesc("pbft_proxy_certificate_expiry_timestamp_seconds",
		"Time at which the proxy's own certificate expires.", nil, nil)
)

// TLSHealth holds the metrics of a TLS at one moment.
type TLSHealth struct {
	own, authorities, lists error
	start, expiry           time.Time
}

func (t *TLS) health() TLSHealth {
	t.mu.Lock()
	defer t.mu.Unlock()

	leaf := t.own.value.Leaf
	return TLSHealth{
		own: t.own.err, authorities: t.authorities.err, lists: t.lists.err, start: leaf.NotBefore, expiry: leaf.NotAfter,
	}
}

// Describe implements prometheus.Collector.
func (t *TLS) Describe(to chan<- *prometheus.Desc) { t.health().Describe(to) }

// Collect implements prometheus.Collector.
func (t *TLS) Collect(to chan<- prometheus.Metric) { t.health().Collect(to) }

// Describe implements prometheus.Collector.
func (h TLSHealth) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(h, to) }

// Collect implements prometheus.Collector.
func (h TLSHealth) Collect(to chan<- prometheus.Metric) {
	faults := map[string]error{"cert-file": h.own, "trusted-ca-file": h.authorities, "client-crl-file": h.lists}
	for flag, err := range faults {
		unusable := 0.0
		if err != nil {
			unusable = 1
		}
		to <- prometheus.MustNewConstMetric(unusableMetric, prometheus.GaugeValue, unusable, flag)
	}

	to <- prometheus.MustNewConstMetric(startMetric, prometheus.GaugeValue, float64(h.start.Unix()))
	to <- prometheus.MustNewConstMetric(expiryMetric, prometheus.GaugeValue, float64(h.expiry.Unix()))
}
