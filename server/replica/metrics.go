package replica

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/transport"
)

// askTimeout bounds how long a scrape waits for the event loop, and again for the executor. If either does not answer
// in time, its metrics are omitted.
const askTimeout = time.Second

// metrics collects the replica's metrics. docs/metrics.md describes them, and a test checks that it is complete.
type metrics struct {
	r       *Replica
	timeout time.Duration // timeout is askTimeout, except in tests.
}

// formerNames maps metrics to the names that they had in earlier releases. A scrape reports both.
var formerNames = map[string]string{
	"pbft_checkpoint_disagreements_total": "pbft_splits_total",
	"pbft_client_groups_rejected_total":   "pbft_refused_groups_total",
	"pbft_event_loop_duration_seconds":    "pbft_turn_seconds",
	"pbft_executor_queries":               "pbft_executor_questions",
	"pbft_persisted_checkpoint":           "pbft_saved",
	"pbft_state_mismatches_total":         "pbft_divergences_total",
	"pbft_state_transfers_total":          "pbft_states_installed_total",
	"pbft_wal_fsync_duration_seconds":     "pbft_sync_seconds",
	"pbft_wal_size_bytes":                 "pbft_log_bytes",
}

// A scrape receives the metrics for one call of Collect.
type scrape chan<- prometheus.Metric

// describe calls f with a metric's descriptor, and again with that of its former name if it has one. labels holds
// alternating names and values.
func describe(name, help string, labels []string, f func(*prometheus.Desc)) {
	var fixed prometheus.Labels
	if len(labels) > 0 {
		fixed = make(prometheus.Labels, len(labels)/2)
	}
	for i := 0; i < len(labels); i += 2 {
		fixed[labels[i]] = labels[i+1]
	}
	f(prometheus.NewDesc(name, help, nil, fixed))
	if old, ok := formerNames[name]; ok {
		f(prometheus.NewDesc(old, help, nil, fixed))
	}
}

func gauge[N int | uint64 | float64](to scrape, name, help string, value N, labels ...string) {
	describe(name, help, labels, func(d *prometheus.Desc) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value))
	})
}

func counter[N int | uint64 | float64](to scrape, name, help string, value N, labels ...string) {
	describe(name, help, labels, func(d *prometheus.Desc) {
		to <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value))
	})
}

func histogram(to scrape, name, help string, h *dto.Histogram) {
	buckets := make(map[float64]uint64, len(h.GetBucket()))
	for _, b := range h.GetBucket() {
		buckets[b.GetUpperBound()] = b.GetCumulativeCount()
	}
	describe(name, help, nil, func(d *prometheus.Desc) {
		to <- prometheus.MustNewConstHistogram(d, h.GetSampleCount(), h.GetSampleSum(), buckets)
	})
}

// truth converts a boolean to 1 or 0, following the Prometheus convention.
func truth(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector. It sends no descriptors, because the set of metrics varies: a scrape omits
// those of any part that does not answer.
func (m *metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. It measures the queues before it adds its own queries to them.
func (m *metrics) Collect(to chan<- prometheus.Metric) {
	m.r.collectStatus(to)
	m.r.collectQueues(to)
	m.r.collectDisk(to)
	m.r.collectEvents(to)
	for part, answered := range map[string]bool{"loop": m.collectLoop(to), "executor": m.collectExecutor(to)} {
		gauge(to, "pbft_scrape_answered", "Whether the loop and the executor answered this scrape in time. "+
			"The figures of one that did not are left out.", truth(answered), "part", part)
	}
}

func (r *Replica) collectStatus(to scrape) {
	gauge(to, "pbft_build_info", "1, labelled by the program's version and Go's.", 1,
		"version", r.o.Version, "goversion", runtime.Version())
	gauge(to, "pbft_replicas", "Replicas of the cluster, n.", len(r.members()))
	gauge(to, "pbft_quorum", "Replicas that must take part for anything to be ordered.", r.quorum())
	gauge(to, "pbft_ready", "Whether the replica orders requests now, as /readyz says.", truth(backend{r}.Ready() == nil))
	gauge(to, "pbft_epoch", "The replica's epoch.", r.epochNumber())
	gauge(to, "pbft_view", "The replica's view.", r.view.Load())
	status, _ := r.effectiveStatus()
	for s := message.Starting; s <= message.Halted; s++ {
		gauge(to, "pbft_status", "1 for the replica's status, 0 for the others.", truth(s == status), "status", s.String())
	}
	counter(to, "pbft_log_lines_dropped_total",
		"Log lines that were not written: nobody read the log, or it could not be written.", r.logs.Dropped())
	counter(to, "pbft_complaints_total", "Complaints about the primary that clients sent here.", r.complaints.Load())
	counter(to, "pbft_skipped_groups_total",
		"Groups of ordered batches that did not count: their clients may not do this.", r.skipped.Load())
	valid, known, invalid := r.auth.Signatures()
	for outcome, n := range map[string]uint64{"valid": valid, "known": known, "invalid": invalid} {
		counter(to, "pbft_signatures_total", "Signatures of clients that were verified, known from before, or invalid.",
			n, "outcome", outcome)
	}
}

func (r *Replica) collectQueues(to scrape) {
	in := r.inbox.waiting()
	for class, waiting := range map[string]driver.Load{"peers": in.Peers, "clients": in.Clients, "own": {Items: in.Own}} {
		gauge(to, "pbft_inbox_items", "What waits for the loop, by where it came from: "+
			"frames of peers, groups of clients, own inputs.", waiting.Items, "class", class)
		if class != "own" {
			gauge(to, "pbft_inbox_bytes", "Bytes that wait for the loop, by where they came from.",
				waiting.Bytes, "class", class)
		}
	}
	tasks, queries := r.exec.waiting()
	gauge(to, "pbft_executor_tasks", "Batches and queries that wait for the executor, what it works on left out.", tasks)
	gauge(to, "pbft_executor_queries", "Queries of clients and peers among these.", queries)
	histogram(to, "pbft_event_loop_duration_seconds", "Iterations of the event loop.", snapshot(r.iterations.Histogram))
	histogram(to, "pbft_commit_duration_seconds", "Time from proposing or accepting a batch to committing it.",
		snapshot(r.commits.Histogram))
}

func (r *Replica) collectDisk(to scrape) {
	var log, state uint64
	if r.disk != nil {
		log, state = r.disk.store.Usage()
	}
	gauge(to, "pbft_wal_size_bytes", "Bytes of the write-ahead log on disk.", log)
	gauge(to, "pbft_state_bytes", "Bytes of the state and the history on disk.", state)
	gauge(to, "pbft_disk_free_bytes", "Free bytes on the file system of the data directory; with durability memory 0.",
		r.lastSpace().Free)
	gauge(to, "pbft_disk_least_bytes", "Free bytes below which new requests are refused; with durability memory 0.",
		r.lastSpace().Required)
	gauge(to, "pbft_sync_running_seconds",
		"Age of the write to the write-ahead log that is in progress, 0 if there is none.", r.writing.age().Seconds())
	histogram(to, "pbft_wal_fsync_duration_seconds", "Appends to the write-ahead log, with their syncs.",
		snapshot(r.syncs.Histogram))
}

// collectEvents collects what eventLog and the transport counted.
func (r *Replica) collectEvents(to scrape) {
	totals, rejectedFrom, equivocations := r.events.counters()
	counter(to, "pbft_state_transfers_total", "States of checkpoints that were taken over from other replicas.",
		totals["states_installed"])
	counter(to, "pbft_stable_checkpoints_total", "Checkpoints that became stable.", totals["stable_checkpoints"])
	counter(to, "pbft_new_views_total", "Views installed.", totals["new_views"])
	counter(to, "pbft_stalls_total",
		"Times that nothing was executed for half of view_change_timeout while something waited.", totals["soft_expiries"])
	counter(to, "pbft_state_mismatches_total",
		"Checkpoints at which this replica's state differed from what a quorum certified.", totals["diverged"])
	counter(to, "pbft_checkpoint_disagreements_total",
		"Checkpoints at which n-f replicas voted and no quorum voted alike.", totals["splits"])
	counter(to, "pbft_clock_skews_total", "Proposals whose time was further than max_drift from this replica's clock.",
		totals["clock_skew"])
	for c := consensus.NoProgress; c.String() != "unknown"; c++ {
		counter(to, "pbft_view_changes_total", "View changes that this replica asked for, by cause.",
			totals["view_changes:"+c.String()], "cause", c.String())
	}
	rejected := make(map[string]uint64) // the core and the transport use some of the same reason names
	for why := consensus.NotReady; why.String() != "unknown"; why++ {
		rejected[why.String()] = totals["rejected:"+why.String()]
		if n := totals["refused:"+why.String()]; n > 0 || why <= consensus.BadRequest { // the other reasons are rare
			counter(to, "pbft_client_groups_rejected_total", "Groups of clients' requests that were not admitted, by reason.",
				n, "reason", why.String())
		}
	}
	for why := transport.Malformed; why.String() != "unknown"; why++ {
		rejected[why.String()] += 0
	}
	for _, p := range r.transport.Load().Peers() {
		peer := []string{"peer", strconv.Itoa(p.Index)}
		gauge(to, "pbft_peer_connected", "Whether there is a link to the peer.", truth(p.Connected), peer...)
		gauge(to, "pbft_peer_outbox_bytes", "Bytes of the messages that wait to be sent to the peer.", p.QueuedBytes, peer...)
		counter(to, "pbft_peer_dropped_messages_total",
			"Messages for the peer that were dropped: its outbox was full, or they were too large to send.", p.Dropped, peer...)
		counter(to, "pbft_peer_rejected_messages_total", "Messages that were rejected, by the peer that sent them.",
			rejectedFrom[p.Index]+p.Rejected, peer...)
		counter(to, "pbft_peer_equivocations_total", "Times that a peer contradicted itself.",
			equivocations[p.Index], peer...)
		for why, n := range p.Reasons {
			rejected[why.String()] += n
		}
	}
	for why, n := range rejected {
		counter(to, "pbft_rejected_messages_total", "Messages of peers that were rejected, by reason.", n, "reason", why)
	}
}

// collectLoop collects the event loop's metrics. It reports false if the loop does not answer in time.
func (m *metrics) collectLoop(to scrape) bool {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	r := m.r
	var full time.Duration
	info, err := askLoop(ctx, r, func() consensus.Info { full = r.window.full; return r.core.Info() })
	if err != nil {
		return false
	}
	gauge(to, "pbft_low_watermark", "Number of the last stable checkpoint, h.", info.LowWatermark)
	gauge(to, "pbft_high_watermark", "Highest number that may be proposed, h + L.",
		info.LowWatermark+uint64(r.config().Window()))
	gauge(to, "pbft_last_committed", "Everything up to this number is known to be committed.", info.LastCommitted)
	gauge(to, "pbft_last_executed", "Number of the last executed batch.", info.LastExecuted)
	gauge(to, "pbft_lag_batches", "Batches that f+1 peers say they executed, or a certificate covers, "+
		"and that are not executed here.", lag(&info, r.o.Index, r.config().F()))
	counter(to, "pbft_window_full_seconds_total",
		"Time in which requests waited while all numbers up to the high watermark were used up.", full.Seconds())
	gauge(to, "pbft_installing_checkpoint", "Checkpoint whose state is being fetched from other replicas, 0: none.",
		info.Installing)
	gauge(to, "pbft_pending_requests", "Requests admitted here or relayed to here that are not executed.", info.Pending)
	gauge(to, "pbft_pending_bytes", "Bytes of the groups of these requests.", info.PendingBytes)
	r.collectPace(ctx, to)
	return true
}

// collectExecutor collects the executor's metrics. It reports false if the executor does not answer in time.
func (m *metrics) collectExecutor(to scrape) bool {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	type answer struct {
		requests, first, saved, received uint64
		clients, bytes                   int
		sizes                            *dto.Histogram
	}
	x := m.r.exec
	a, err := inspectExecutor(ctx, x, func(e *execution.Engine) answer {
		return answer{e.ExecutedRequests(), e.HistoryFirst(), e.SavedN(), e.Received(), e.Clients(),
			e.StateBytes(), snapshot(x.sizes)}
	})
	if err != nil {
		return false
	}
	counter(to, "pbft_executed_requests_total", "Requests executed, duplicates left out.", a.requests)
	counter(to, "pbft_executed_batches_total", "Batches executed since the start.", a.sizes.GetSampleCount())
	histogram(to, "pbft_batch_size_requests", "Requests of the batches executed since the start, duplicates among them.",
		a.sizes)
	gauge(to, "pbft_clients", "Clients that the client table remembers.", a.clients)
	gauge(to, "pbft_history_first", "Number of the oldest batch kept in the history.", a.first)
	gauge(to, "pbft_application_bytes", "Bytes of the application's keys and values in memory.", a.bytes)
	counter(to, "pbft_state_transfer_bytes_total", "Bytes of other replicas' states that were received.", a.received)
	gauge(to, "pbft_persisted_checkpoint", "Number of the newest state on disk; with durability memory 0.", a.saved)
	return true
}

// durations is a histogram of durations whose bucket bounds double from 16 µs to about 8 s. It also keeps the longest
// duration. One goroutine calls observe, and any goroutine may read.
type durations struct {
	prometheus.Histogram
	longest atomic.Int64 // in nanoseconds
}

func newDurations() durations {
	return durations{Histogram: prometheus.NewHistogram(prometheus.HistogramOpts{
		Buckets: prometheus.ExponentialBuckets(16e-6, 2, 20),
	})}
}

func (h *durations) observe(d time.Duration) {
	h.Observe(d.Seconds())
	if int64(d) > h.longest.Load() {
		h.longest.Store(int64(d))
	}
}

// status returns the histogram as GetStatus reports it, with a count per bucket rather than cumulative counts.
func (h *durations) status() *pbftv1.Durations {
	now, below := snapshot(h.Histogram), uint64(0)
	d := &pbftv1.Durations{LongestUs: uint64(h.longest.Load()) / 1e3}
	for _, b := range now.GetBucket() {
		d.Counts = append(d.Counts, b.GetCumulativeCount()-below)
		below = b.GetCumulativeCount()
	}
	d.Counts = append(d.Counts, now.GetSampleCount()-below)
	return d
}

// newBatchSizes returns a histogram whose buckets reach the largest allowed max_batch, 4^10.
func newBatchSizes() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Buckets: prometheus.ExponentialBuckets(1, 4, 11)})
}

// snapshot returns the current contents of a histogram.
func snapshot(h prometheus.Histogram) *dto.Histogram {
	var m dto.Metric
	_ = h.Write(&m) // it never fails
	return m.GetHistogram()
}
