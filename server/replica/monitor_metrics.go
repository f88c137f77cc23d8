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
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/transport"
)

// askTimeout bounds how long a scrape waits for the event loop, and separately how long it waits for the executor. If
// either does not answer in time, its metrics are omitted.
const askTimeout = time.Second

// metrics collects the replica's metrics. docs/reference/metrics.md describes them, and a test checks that it is
// complete.
type metrics struct {
	r       *Replica
	timeout time.Duration // timeout is askTimeout, except in tests.
}

// A scrape receives the metrics for one call of Collect.
type scrape chan<- prometheus.Metric

// describe returns a metric's descriptor. labels holds alternating names and values.
func describe(name, help string, labels []string) *prometheus.Desc {
	fixed := make(prometheus.Labels, len(labels)/2)
	for i := 0; i < len(labels); i += 2 {
		fixed[labels[i]] = labels[i+1]
	}
	return prometheus.NewDesc(name, help, nil, fixed)
}

func gauge[N int | uint64 | float64](to scrape, name, help string, value N, labels ...string) {
	to <- prometheus.MustNewConstMetric(describe(name, help, labels), prometheus.GaugeValue, float64(value))
}

func counter[N int | uint64 | float64](to scrape, name, help string, value N, labels ...string) {
	to <- prometheus.MustNewConstMetric(describe(name, help, labels), prometheus.CounterValue, float64(value))
}

func histogram(to scrape, name, help string, h *dto.Histogram) {
	buckets := make(map[float64]uint64, len(h.GetBucket()))
	for _, b := range h.GetBucket() {
		buckets[b.GetUpperBound()] = b.GetCumulativeCount()
	}

	to <- prometheus.MustNewConstHistogram(describe(name, help, nil), h.GetSampleCount(), h.GetSampleSum(), buckets)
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
	m.r.collectDissent(to)
	collectWaits(to, m.r.waits.Status())

	for part, answered := range map[string]bool{"loop": m.collectLoop(to), "executor": m.collectExecutor(to)} {
		gauge(to, "pbft_scrape_answered", "Whether the event loop and the executor answered this scrape in time. If one "+
			"did not, its metrics are omitted.", truth(answered), "part", part)
	}
}

func (r *Replica) collectStatus(to scrape) {
	gauge(to, "pbft_build_info", "Always 1. The labels give the versions of the server and of Go.", 1,
		"version", r.o.Version, "goversion", runtime.Version())
	gauge(to, "pbft_replicas", "Number of replicas that vote in the current epoch.", len(r.members()))
	gauge(to, "pbft_quorum", "Number of replicas that must take part for requests to be ordered.", r.quorum())
	gauge(to, "pbft_connected_voters", "Number of voting replicas among this one and the peers that it is connected to.",
		r.connectedVoters())
	gauge(to, "pbft_ready", "Whether the replica is ready to order requests, as reported by /readyz.",
		truth(served{r}.Ready() == nil))
	gauge(to, "pbft_writes_refused", "1 if new writes are refused because too many voters are low on disk space or down.",
		truth(r.refusesWrites()))
	gauge(to, "pbft_epoch", "Current epoch of the replica.", r.epochNumber())
	gauge(to, "pbft_view", "Current view of the replica.", r.view.Load())

	status, _ := r.effectiveStatus()
	for s := message.Starting; s <= message.Halted; s++ {
		gauge(to, "pbft_status", "1 for the replica's current status, and 0 for every other status.",
			truth(s == status), "status", s.String())
	}

	counter(to, "pbft_log_lines_dropped_total",
		"Number of log lines that were dropped because the log could not be written quickly enough, or at all.",
		r.logs.Dropped())
	counter(to, "pbft_complaints_total", "Number of complaints about the primary that clients have sent to this replica.",
		r.complaints.Load())
	counter(to, "pbft_skipped_groups_total",
		"Number of ordered groups of requests that were skipped because their clients lacked the necessary right.",
		r.skipped.Load())

	valid, known, invalid := r.auth.Signatures()
	for outcome, n := range map[string]uint64{"valid": valid, "known": known, "invalid": invalid} {
		counter(to, "pbft_signatures_total", "Number of client signatures checked, by outcome: "+
			"valid, known (verified earlier) or invalid.",
			n, "outcome", outcome)
	}
}

func (r *Replica) collectQueues(to scrape) {
	in := r.inbox.waiting()
	for class, waiting := range map[string]driver.Load{"peers": in.Peers, "clients": in.Clients, "own": {Items: in.Own}} {
		gauge(to, "pbft_inbox_items", "Number of items waiting for the event loop, by source: "+
			"frames from peers, groups from clients, and the replica's own inputs.", waiting.Items, "class", class)
		if class != "own" {
			gauge(to, "pbft_inbox_bytes", "Size of the items waiting for the event loop, in bytes, by source.",
				waiting.Bytes, "class", class)
		}
	}

	tasks, queries := r.exec.waiting()
	gauge(to, "pbft_executor_tasks", "Number of batches and queries waiting for the executor, not counting the one in "+
		"progress.", tasks)
	gauge(to, "pbft_executor_queries", "Number of queries from clients and peers that are waiting for the executor.",
		queries)

	histogram(to, "pbft_event_loop_duration_seconds", "Duration of the event loop's iterations.",
		snapshot(r.iterations.Histogram))
	histogram(to, "pbft_commit_duration_seconds", "Time from proposing or accepting a batch to committing it.",
		snapshot(r.commits.Histogram))
}

func (r *Replica) collectDisk(to scrape) {
	var log, state uint64
	if r.disk != nil {
		log, state = r.disk.store.Usage()
	}

	gauge(to, "pbft_wal_size_bytes", "Size of the write-ahead log on disk, in bytes.", log)
	gauge(to, "pbft_state_bytes", "Size of the state and the history on disk, in bytes.", state)
	gauge(to, "pbft_disk_free_bytes", "Free space on the data directory's file system, in bytes, or 0 if durability is "+
		"memory.",
		r.lastSpace().Free)
	gauge(to, "pbft_disk_least_bytes", "Free space below which new requests are refused, in bytes, or 0 if durability "+
		"is memory.",
		r.lastSpace().Required)

	gauge(to, "pbft_sync_running_seconds",
		"Time for which the current write to the write-ahead log has been running, or 0 if there is none.",
		r.writing.age().Seconds())
	histogram(to, "pbft_wal_fsync_duration_seconds", "Duration of appends to the write-ahead log, including their syncs.",
		snapshot(r.syncs.Histogram))
}

// collectEvents collects the counters of the event log and of the transport.
func (r *Replica) collectEvents(to scrape) {
	totals, rejectedFrom, equivocations := r.events.counters()
	counter(to, "pbft_state_transfers_total", "Number of times that this replica has fetched and installed a state from "+
		"other replicas.",
		totals["states_installed"])
	counter(to, "pbft_stable_checkpoints_total", "Number of checkpoints that have become stable.",
		totals["stable_checkpoints"])
	counter(to, "pbft_new_views_total", "Number of new views that this replica has entered.", totals["new_views"])
	counter(to, "pbft_stalls_total",
		"Number of times that requests were waiting and nothing was executed for half of view_change_timeout.",
		totals["soft_expiries"])
	counter(to, "pbft_state_mismatches_total",
		"Number of checkpoints at which this replica's state differed from the one that a quorum certified.",
		totals["diverged"])
	counter(to, "pbft_checkpoint_disagreements_total",
		"Number of checkpoints at which n-f replicas voted but no quorum agreed on the state.", totals["splits"])
	counter(to, "pbft_clock_skews_total", "Number of proposals whose time differed from this replica's clock by more "+
		"than max_drift.",
		totals["clock_skew"])

	for c := consensus.NoProgress; c.String() != "unknown"; c++ {
		counter(to, "pbft_view_changes_total", "Number of view changes that this replica has asked for, by cause.",
			totals["view_changes:"+c.String()], "cause", c.String())
	}

	// The core and the transport use some of the same names for their reasons, so the counts are added up first.
	rejected := make(map[string]uint64)
	for why := consensus.NotReady; why.String() != "unknown"; why++ {
		rejected[why.String()] = totals["rejected:"+why.String()]
		if n := totals["refused:"+why.String()]; n > 0 || why <= consensus.BadRequest { // the other reasons are rare
			counter(to, "pbft_client_groups_rejected_total", "Number of groups of client requests that were refused, by reason.",
				n, "reason", why.String())
		}
	}

	// Adding 0 creates the entry, so that a reason is reported even before it first occurs.
	for why := transport.Malformed; why.String() != "unknown"; why++ {
		rejected[why.String()] += 0
	}

	for _, p := range r.transport.Load().Peers() {
		peer := []string{"peer", strconv.Itoa(p.Index)}
		gauge(to, "pbft_peer_connected", "Whether there is a link to the peer.", truth(p.Connected), peer...)
		gauge(to, "pbft_peer_outbox_bytes", "Size of the messages waiting to be sent to the peer, in bytes.",
			p.QueuedBytes, peer...)
		counter(to, "pbft_peer_dropped_messages_total",
			"Number of messages to the peer that were dropped because its send queue was full or they were too large.",
			p.Dropped, peer...)
		counter(to, "pbft_peer_rejected_messages_total", "Number of messages from the peer that were rejected.",
			rejectedFrom[p.Index]+p.Rejected, peer...)
		counter(to, "pbft_peer_equivocations_total", "Number of times that the peer has contradicted itself.",
			equivocations[p.Index], peer...)
		for why, n := range p.Reasons {
			rejected[why.String()] += n
		}
	}

	for why, n := range rejected {
		counter(to, "pbft_rejected_messages_total", "Number of messages from peers that were rejected, by reason.",
			n, "reason", why)
	}
}

// collectLoop collects the event loop's metrics. It reports false if the loop does not answer in time.
func (m *metrics) collectLoop(to scrape) bool {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()

	r := m.r
	var full time.Duration
	info, err := askLoop(ctx, r, func() consensus.Info {
		full = r.window.full
		return r.core.Info()
	})
	if err != nil {
		return false
	}

	gauge(to, "pbft_low_watermark", "Sequence number of the last stable checkpoint.", info.LowWatermark)
	gauge(to, "pbft_high_watermark", "Highest sequence number that may currently be proposed.",
		info.LowWatermark+uint64(r.config().Window()))
	gauge(to, "pbft_last_committed", "Sequence number up to which all batches are known to be committed.",
		info.LastCommitted)
	gauge(to, "pbft_last_executed", "Sequence number of the last executed batch.", info.LastExecuted)
	gauge(to, "pbft_lag_batches", "Number of batches that this replica has yet to execute, although f+1 peers report "+
		"them as executed or a certificate covers them.", r.lagBehindMembers(info))
	counter(to, "pbft_window_full_seconds_total",
		"Time that requests have spent waiting because all sequence numbers up to the high watermark were in use.",
		full.Seconds())
	gauge(to, "pbft_installing_checkpoint", "Sequence number of the checkpoint whose state is being fetched from other "+
		"replicas, or 0 if there is none.",
		info.Installing)
	gauge(to, "pbft_pending_requests", "Number of requests that were admitted by this replica or relayed to it, and "+
		"have not been executed yet.", info.Pending)
	gauge(to, "pbft_pending_bytes", "Size of the pending requests, in bytes.", info.PendingBytes)

	r.collectPace(ctx, to)
	return true
}

// collectExecutor collects the executor's metrics. It reports false if the executor does not answer in time.
func (m *metrics) collectExecutor(to scrape) bool {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()

	type answer struct {
		requests, first, saved, received uint64
		clients                          int
		sizes                            *dto.Histogram
		history                          *execution.HistoryStatus
		ahead                            time.Duration
		capacity                         capacity
		timers                           *pbftv1.TimerStatus
	}

	x := m.r.exec
	got, err := inspectExecutor(ctx, x, func(e *execution.Engine) answer {
		return answer{
			requests: e.ExecutedRequests(),
			first:    e.HistoryFirst(),
			saved:    e.SavedN(),
			received: e.Received(),
			clients:  e.Clients(),
			sizes:    snapshot(x.sizes),
			history:  e.HistoryStatus(),
			ahead:    m.r.timeAhead(e),
			capacity: capacityOf(e),
			timers:   x.timerStatus(),
		}
	})
	if err != nil {
		return false
	}

	counter(to, "pbft_executed_requests_total", "Number of requests executed, not counting duplicates.", got.requests)
	counter(to, "pbft_executed_batches_total", "Number of batches executed since the replica started.",
		got.sizes.GetSampleCount())
	histogram(to, "pbft_batch_size_requests", "Number of requests in each executed batch, including duplicates.",
		got.sizes)
	gauge(to, "pbft_agreed_time_ahead_seconds", "Time by which the agreed time is ahead of this replica's clock, or 0 "+
		"if that is at most twice max_drift.", got.ahead.Seconds())
	gauge(to, "pbft_clients", "Number of client ids in the client table.", got.clients)
	gauge(to, "pbft_history_first", "Sequence number of the oldest batch in the history.", got.first)

	m.r.collectSpaces(ctx, to)
	m.r.collectPrograms(to)
	m.r.collectProposals(ctx, to)
	m.r.collectHistory(to, got.history)
	collectCapacity(to, got.capacity)
	collectTimers(to, got.timers)

	gauge(to, "pbft_application_bytes", "Size of the application's keys and values in memory, in bytes.",
		got.capacity.State.Used)
	counter(to, "pbft_state_transfer_bytes_total", "Number of bytes received in state transfers.", got.received)
	gauge(to, "pbft_persisted_checkpoint", "Sequence number of the newest state on disk, or 0 if durability is memory.",
		got.saved)
	return true
}

// durations is a histogram of durations whose bucket bounds double from 16 µs to about 8 s. It also keeps the longest
// duration. One goroutine calls observe, and any goroutine may read.
type durations struct {
	prometheus.Histogram
	longest atomic.Int64 // longest is in nanoseconds.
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
	now := snapshot(h.Histogram)
	below := uint64(0)
	d := &pbftv1.Durations{LongestUs: uint64(h.longest.Load()) / 1e3}
	for _, b := range now.GetBucket() {
		d.Counts = append(d.Counts, b.GetCumulativeCount()-below)
		below = b.GetCumulativeCount()
	}

	// The last count is that of the durations above the highest bound.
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

// connectedVoters is like voters, but counts this replica only if it votes too.
func (r *Replica) connectedVoters() int {
	if s := message.ReplicaStatus(r.status.Load()); s != message.Normal && s != message.Changing {
		return r.voters() - 1
	}
	return r.voters()
}
