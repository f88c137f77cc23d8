package proxy

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

var dissentMetric = prometheus.NewDesc("pbft_peer_dissent_total",
	"Number of times that the replica has contradicted what was agreed, by kind.", []string{"peer", "kind"}, nil)

// Describe implements prometheus.Collector.
func (d *proxy) Describe(to chan<- *prometheus.Desc) { to <- dissentMetric }

// Collect implements prometheus.Collector. It reports the replicas that the proxy has outvoted.
func (d *proxy) Collect(to chan<- prometheus.Metric) {
	for _, x := range d.o.Client.Dissent() {
		peer := strconv.Itoa(x.Replica)
		to <- prometheus.MustNewConstMetric(dissentMetric, prometheus.CounterValue, float64(x.Count), peer, x.Kind)
	}
}
