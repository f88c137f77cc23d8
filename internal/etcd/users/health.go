package users

import "github.com/prometheus/client_golang/prometheus"

var (
	unusableMetric = prometheus.NewDesc("pbft_proxy_users_unusable_lines",
		"Number of lines in the file of users that have a mistake, and so disable their user.", nil, nil)
	unreadableMetric = prometheus.NewDesc("pbft_proxy_users_file_unreadable",
		"Whether the file of users cannot be read, so that the previous users remain.", nil, nil)
	failedMetric = prometheus.NewDesc("pbft_proxy_logins_failed_total",
		"Number of logins with an unknown name or a wrong password.", nil, nil)
)

// Health holds the metrics of a registry at one moment. Its zero value describes a proxy without users.
type Health struct {
	UnusableLines int
	Unreadable    bool
	FailedLogins  uint64
}

// Health returns the present metrics.
func (r *Registry) Health() Health {
	return Health{
		UnusableLines: r.roster.Load().unusable,
		Unreadable:    r.unreadable.Load(),
		FailedLogins:  r.failedLogins.Load(),
	}
}

// Describe implements prometheus.Collector.
func (r *Registry) Describe(to chan<- *prometheus.Desc) { r.Health().Describe(to) }

// Collect implements prometheus.Collector.
func (r *Registry) Collect(to chan<- prometheus.Metric) { r.Health().Collect(to) }

// Describe implements prometheus.Collector.
func (h Health) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(h, to) }

// Collect implements prometheus.Collector.
func (h Health) Collect(to chan<- prometheus.Metric) {
	unreadable := 0.0
	if h.Unreadable {
		unreadable = 1
	}

	to <- prometheus.MustNewConstMetric(unusableMetric, prometheus.GaugeValue, float64(h.UnusableLines))
	to <- prometheus.MustNewConstMetric(unreadableMetric, prometheus.GaugeValue, unreadable)
	to <- prometheus.MustNewConstMetric(failedMetric, prometheus.CounterValue, float64(h.FailedLogins))
}
