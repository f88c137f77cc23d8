package replica

import (
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// expected returns the batches that some replica should have. A history may rightly begin late after a trim, or after a
// restore from a backup without it.
func (r *Replica) expected(h *execution.HistoryStatus) archive.Ranges {
	if h.Roomy && len(r.file.FormerIDs) == 0 {
		return h.Wanted
	}
	return h.Wanted.Intersect(archive.Span(h.Oldest, archive.MaxBatch))
}

// historyStatus converts the state of the history, which may be nil, to its API form.
func (r *Replica) historyStatus(h *execution.HistoryStatus) *pbftv1.HistoryStatus {
	if h == nil {
		return nil
	}

	list := func(batches archive.Ranges) (out []*pbftv1.BatchRange) {
		for _, r := range batches.Coarse() {
			out = append(out, &pbftv1.BatchRange{First: r.First, Last: r.Last})
		}
		return out
	}

	return &pbftv1.HistoryStatus{
		Wanted: list(h.Wanted), Expected: list(r.expected(h)), Unconfirmed: list(h.Unconfirmed), Checking: h.Suspect,
		Batches: list(h.Held[archive.Batch]), Results: list(h.Held[archive.Results]), Events: list(h.Held[archive.Events]),
		KeepBytes: int64(r.config().HistoryLimit()),
	}
}

// collectHistory collects the metrics of the history's gaps. They are all 0 if h is nil.
func (r *Replica) collectHistory(to scrape, h *execution.HistoryStatus) {
	if h == nil {
		h = &execution.HistoryStatus{}
	}

	gauge(to, "pbft_history_missing_batches", "Number of batches within history_keep that this replica has yet to fetch, "+
		"and that at least f+1 voters hold.", h.Missing.Count())
	gauge(to, "pbft_history_scarce_batches", "Number of batches within history_keep that this replica lacks, "+
		"and that between 1 and f voters hold.", h.Scarce.Count())
	gauge(to, "pbft_history_lost_batches", "Number of batches within history_keep that no voter holds.",
		h.Lost.Intersect(r.expected(h)).Count())
	counter(to, "pbft_history_fetched_bytes_total", "Number of bytes received while filling gaps in the history.",
		h.Received)
}
