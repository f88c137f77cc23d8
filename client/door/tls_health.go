package door

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	unusableMetric = prometheus.NewDesc("pbft_proxy_tls_file_unusable",
		"Whether the TLS file of a flag is unreadable or invalid, or holds an overdue revocation list.",
		[]string{"flag"}, nil)
	startMetric = prometheus.NewDesc("pbft_proxy_certificate_start_timestamp_seconds",
		"Time from which the proxy's own certificate is valid.", nil, nil)
	expiryMetric = prometheus.NewDesc("pbft_proxy_certificate_expiry_timestamp_seconds",
		"Time at which the proxy's own certificate expires.", nil, nil)
)

// Describe implements prometheus.Collector.
func (t *TLS) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(t, to) }

// Collect implements prometheus.Collector.
func (t *TLS) Collect(to chan<- prometheus.Metric) {
	t.mu.Lock()
	leaf := t.own.value.Leaf
	faults := map[string]error{
		"cert-file": t.own.err, "trusted-ca-file": t.authorities.err,
		"client-crl-file": cmp.Or(t.lists.err, checkDue(t.lists.value)),
	}
	t.mu.Unlock()

	for flag, err := range faults {
		unusable := 0.0
		if err != nil {
			unusable = 1
		}
		to <- prometheus.MustNewConstMetric(unusableMetric, prometheus.GaugeValue, unusable, flag)
	}

	to <- prometheus.MustNewConstMetric(startMetric, prometheus.GaugeValue, float64(leaf.NotBefore.Unix()))
	to <- prometheus.MustNewConstMetric(expiryMetric, prometheus.GaugeValue, float64(leaf.NotAfter.Unix()))
}
