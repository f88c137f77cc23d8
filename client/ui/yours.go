package ui

import (
	"context"
	"sync"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// keptYours is the number of the user's requests that the demo's page shows beside its form.
const keptYours = 3

// A yourList holds the latest requests that are not the demo's load, oldest first. In the log, the load would push them
// off the page within seconds.
type yourList struct {
	mu    sync.Mutex
	lines []logLine
}

func (l *yourList) get() []logLine {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]logLine{}, l.lines...)
}

func (l *yourList) add(line logLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = appendBounded(l.lines, line, keptYours)
}

// watchYours picks the user's requests out of the log until ctx ends. It returns at once outside the demo.
func (s *Server) watchYours(ctx context.Context) {
	if s.o.LoadClient == "" {
		return
	}

	from := feed.First
	flooded := false
	wait.Every(ctx, pollInterval, func() {
		// Reading all the requests of a benchmark would slow it down, only to show three of them.
		if flooded {
			from.Batch = max(from.Batch, s.watcher.snapshot().Executed())
			from.Index = 0
		}
		from, flooded = s.pickYours(ctx, from)
	})
}

// pickYours follows the log until that fails, or until a page is flooded with the user's requests. It returns the
// position that it has reached.
func (s *Server) pickYours(ctx context.Context, from feed.Position) (next feed.Position, flooded bool) {
	for page, err := range private.Of(s.client).Feeds().Pages(ctx, feed.Log, from) {
		if err != nil { // The rest of the page says what is wrong with the cluster.
			break
		}
		from = page.Next

		var found []*feed.Entry
		for i := range page.Entries {
			if page.Entries[i].Client != s.o.LoadClient {
				found = append(found, &page.Entries[i])
			}
		}
		for _, e := range found[max(len(found)-keptYours, 0):] {
			s.yours.add(s.logLineOf(e))
			// The replicas may have discarded the traces by the time that the user asks for the diagram.
			s.traces.merge(e.Batch, askForTraces(ctx, s.watcher.snapshot(), e.Batch, traceGrace))
		}

		if len(found) > logPage {
			return from, true
		}
	}
	return from, false
}
