package ui

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	// traceTimeout bounds the wait for a quorum's traces.
	traceTimeout = 3 * time.Second
	// traceGrace is how long to wait for the remaining replicas once a quorum has answered.
	traceGrace = 400 * time.Millisecond
	// keptTraces is the number of batches whose traces this program keeps.
	keptTraces = 16
)

// getRequest answers with the diagram of the batch that the query names, or of the latest one.
func (s *Server) getRequest(r *http.Request) (any, error) {
	var n uint64
	if text := r.URL.Query().Get("batch"); text != "" {
		var err error
		n, err = strconv.ParseUint(text, 10, 64)
		if err != nil || n == 0 {
			return nil, failure{
				status: http.StatusBadRequest,
				text:   "The batch must be a positive number, got " + quote(text) + ".",
			}
		}
	}
	cluster := s.watcher.snapshot()
	if n == 0 { // The last poll is too old for a busy cluster, whose traces reach back only a fraction of a second.
		reports := askForTraces(r.Context(), cluster, 0, 0)
		n, _ = cluster.Voters.Reached(func(i int) (uint64, bool) {
			latest := reports[i].trace.GetLatestBatch()
			return latest, latest != 0
		})
	}
	if n == 0 {
		return nil, nil
	}
	reports := s.traces.merge(n, askForTraces(r.Context(), cluster, n, traceGrace))
	d, err := requestDiagram(cluster, n, reports, s.stopwatch.find(n))
	if err == nil && s.o.Controls != nil && s.o.Controls.EarlyCommit() { // Other clusters do not reveal this setting.
		d.Summary += d.fallback
	}
	return d, err
}

// askForTraces asks the reachable replicas for their traces of a batch. Once a quorum has replied, it waits no longer
// than grace for the rest.
func askForTraces(ctx context.Context, s *snapshot, batch uint64, grace time.Duration) map[int]report {
	ctx, cancel := context.WithTimeout(ctx, traceTimeout)
	defer cancel()
	var asked []int
	for _, r := range s.Replicas {
		if state := s.State(&r); state != health.Unreachable && state != health.Stranger {
			asked = append(asked, r.Index)
		}
	}
	ask := clusterview.Asking(s.view, getTrace(&pbftv1.GetTraceRequest{Batch: batch}))
	reports := make(map[int]report)
	var heard quorum.Set
	for a := range quorum.Poll(ctx, quorum.NewVoters(asked...), ask) {
		if a.Err != nil {
			continue
		}
		reports[a.Replica] = a.Value
		if !s.Voters.Decide(heard) && s.Voters.Decide(heard.With(a.Replica)) {
			defer time.AfterFunc(grace, cancel).Stop()
		}
		heard = heard.With(a.Replica)
	}
	return reports
}

// A traceCache keeps the reports about the batches that were last asked for. The page asks again when a slow replica
// had not finished a batch, and by then the others may have forgotten it.
type traceCache struct {
	mu      sync.Mutex
	batches []cachedBatch
}

type cachedBatch struct {
	n       uint64
	reports map[int]report
}

func (c *traceCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batches = nil
}

// merge adds the reports that hold batch n to the cache, and returns all that it has about that batch.
func (c *traceCache) merge(n uint64, reports map[int]report) map[int]report {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.batches, func(b cachedBatch) bool { return b.n == n })
	if i < 0 {
		c.batches = appendBounded(c.batches, cachedBatch{n: n, reports: make(map[int]report)}, keptTraces)
		i = len(c.batches) - 1
	}
	for replica, r := range reports {
		if r.trace.GetBatch().GetN() == n {
			c.batches[i].reports[replica] = r
		}
	}
	return maps.Clone(c.batches[i].reports)
}
