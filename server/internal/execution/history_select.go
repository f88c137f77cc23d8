package execution

import (
	"math"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// VisitLabels passes the key of each change of batch n to visit, or the topic of each event, and returns the batch's
// era. It reports false if those entries are not known.
func (e *Engine) VisitLabels(kind feed.Kind, n uint64, visit func(label []byte)) (feed.Era, bool) {
	from := feed.Position{Batch: n}
	builder := newPageBuilder(e, kind, from)
	builder.visit = visit
	for x := range e.batchesIn(n, n, builder.needsBodies()) {
		builder.add(x)
	}
	return builder.Stamp.Era, builder.Next != from && !builder.Gap
}

// RunsKV reports whether the application is exactly kv. It may be called on any goroutine.
func (e *Engine) RunsKV() bool { return e.changes.derived }

// readerDates holds the batches in which the names' current keys got the right to read. It is an index of the audit
// trail, which only ever grows, so it stays valid when the state is replaced.
type readerDates struct {
	acts  uint64 // the number of acts that it covers
	batch uint64 // the latest batch that those name
	since map[string]uint64
}

// FirstVisibleChange returns the first batch whose changes a name may see. A name that may only read could have read
// each value that has been written since its grant, but not the earlier ones.
func (e *Engine) FirstVisibleChange(name string) uint64 {
	seesAll := request.Allows(e.clients.GrantOf(name).Rights, request.RightBackup|request.RightHistory)
	if seesAll || !e.cfg.Limits.Signed || name == request.AdminClient {
		return 0
	}

	dates := &e.changes.readers
	for count, _ := e.pair(trailKey); dates.acts < count; {
		dates.add(e.storedAct(dates.acts + 1))
	}

	if granted, ok := dates.since[name]; ok {
		return granted + 1
	}
	return math.MaxUint64
}

func (d *readerDates) add(a request.Act) {
	d.acts++
	d.batch = max(d.batch, a.Batch) // The grants with which a trail opens have no date of their own.

	for _, change := range a.Changes {
		begins := change.Name == "key" && change.Before != change.After
		if change.Name == "rights" {
			before, _ := request.ParseRights(change.Before) // A name that had no grant had no rights.
			begins = !request.Allows(before, request.RightQuery)
		}

		if begins && a.Client != "" {
			if d.since == nil {
				d.since = map[string]uint64{}
			}
			d.since[a.Client] = d.batch
		}
	}
}
