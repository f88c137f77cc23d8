package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

const (
	// logPage is the maximum number of lines in one page of the log.
	logPage = 20
	// maxStepBack is the number of batches that one step of a search for earlier entries may read. It limits the wasted
	// work when a step passes from empty batches into full ones.
	maxStepBack = 128
)

// A logLine is one line in a page of the log. It is either an executed operation or a notice. A notice is positioned at
// the end of its batch.
type logLine struct {
	Batch  uint64    `json:"batch"`
	Index  uint32    `json:"index"`
	Time   time.Time `json:"time"`
	Client string    `json:"client"`
	Op     string    `json:"op"`
	Result string    `json:"result"`
	Notice string    `json:"notice,omitempty"`

	Refused bool `json:"refused,omitempty"` // Refused is set if the application has refused the operation.
	Yours   bool `json:"yours,omitempty"`   // Yours is set in the demo, unless the operation is part of its load.
}

// streamLog sends a page of the log, oldest first, as one line of JSON for each entry that f+1 voters confirm. The page
// begins at the position in the parameter "from", or ends just before the position in "before".
func (s *Server) streamLog(w http.ResponseWriter, r *http.Request) {
	read := s.linesFrom
	text := r.URL.Query().Get("from")
	if r.URL.Query().Has("before") {
		read = s.linesBefore
		text = r.URL.Query().Get("before")
	}
	at, err := feed.ParsePosition(text)
	if err != nil {
		fail(w, failure{status: http.StatusBadRequest, text: capital(quote(err.Error())) + "."})
		return
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	flusher := http.NewResponseController(w)
	lines := 0
	_ = flusher.Flush() // If the browser has disconnected, the first write will fail too.

	for line := range read(r.Context(), at) {
		lines++
		if out.Encode(line) != nil || flusher.Flush() != nil || lines == logPage {
			return
		}
	}
}

// linesFrom yields the lines from a position on. At the end of the log, it waits for more.
func (s *Server) linesFrom(ctx context.Context, from feed.Position) iter.Seq[logLine] {
	return func(yield func(logLine) bool) {
		for page, err := range private.Of(s.client).Feeds().Pages(ctx, feed.Log, from) {
			if err != nil {
				yield(unreadable(err))
				return
			}
			last := page.Next.Batch - 1
			if page.Gap && !yield(noticef(last, "Batches %d to %d are no longer kept.", page.From.Batch, last)) {
				return
			}
			for i := range page.Entries {
				if !yield(s.logLineOf(&page.Entries[i])) {
					return
				}
			}
		}
	}
}

// linesBefore yields the last page of lines before a position. The log can only be read forwards, and every epoch ends
// with hundreds of empty batches, so the search goes back in ever larger steps until the page is full.
func (s *Server) linesBefore(ctx context.Context, end feed.Position) iter.Seq[logLine] {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var lines []logLine
	for step := uint64(1); len(lines) < logPage; step = min(4*step, maxStepBack) {
		if !feed.First.Before(end) {
			lines = slices.Insert(lines, 0, noticef(0, "This is the beginning of the log."))
			break
		}
		from := feed.Position{Batch: end.Batch - min(step, end.Batch-1)}
		found, complete, err := s.linesBetween(ctx, from, end)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			found = []logLine{noticef(end.Batch-1, "The search for earlier requests has stopped at batch %d.", end.Batch)}
		case err != nil:
			found = []logLine{unreadable(err)}
		}
		lines = append(found, lines...)
		end = from
		if !complete {
			break
		}
	}
	return slices.Values(lines[max(len(lines)-logPage, 0):])
}

// linesBetween returns the last page of entries from one position up to another. If the replicas lack some of those
// batches, the lines begin with a notice about the last gap, and complete is false.
func (s *Server) linesBetween(
	ctx context.Context, from, end feed.Position,
) (lines []logLine, complete bool, err error) {
	var entries []*feed.Entry
	for page, err := range private.Of(s.client).Feeds().Pages(ctx, feed.Log, from) {
		if err != nil {
			return nil, false, err
		}

		if page.Gap {
			last := page.Next.Batch - 1
			entries = nil
			lines = []logLine{noticef(last, "The batches just before %d are no longer kept.", last+1)}
		}
		for i := range page.Entries {
			if page.Entries[i].Before(end) {
				entries = appendBounded(entries, &page.Entries[i], logPage)
			}
		}
		if !page.Next.Before(end) {
			break
		}
	}

	complete = lines == nil
	for _, e := range entries {
		lines = append(lines, s.logLineOf(e))
	}
	return lines, complete, nil
}

func noticef(batch uint64, format string, args ...any) logLine {
	return logLine{Batch: batch, Notice: fmt.Sprintf(format, args...)}
}

func unreadable(err error) logLine {
	return noticef(0, "The log cannot be read: %s", quote(err.Error()))
}

func (s *Server) logLineOf(e *feed.Entry) logLine {
	line := logLine{Batch: e.Batch, Index: e.Index, Time: time.UnixMicro(e.TimeUS), Client: quote(e.Client)}
	line.Op, line.Result = s.describe(e.Op, e.Value)
	line.Refused = kvop.IsRefusal(s.watcher.application(), e.Op, e.Value)
	line.Yours = s.o.LoadClient != "" && e.Client != s.o.LoadClient
	switch {
	case e.NoResult:
		line.Result = "(not kept)"
	case e.Size != 0:
		line.Result = fmt.Sprintf("(%d bytes, too large to show)", e.Size)
	}
	return line
}
