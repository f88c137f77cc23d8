package ui

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// logPage is the number of lines after which a response with the log ends.
const logPage = 20

// A logLine is one line of the response with the log. It is either an executed operation or a notice.
type logLine struct {
	Batch  uint64    `json:"batch"`
	Index  uint32    `json:"index"`
	Time   time.Time `json:"time"`
	Client string    `json:"client"`
	Op     string    `json:"op"`
	Result string    `json:"result"`
	Notice string    `json:"notice,omitempty"`
}

// streamLog sends the next page of the log from a position, as one line of JSON for each entry that f+1 voters confirm.
// If the log ends before the page is full, the response stays open for the entries that follow.
func (s *Server) streamLog(w http.ResponseWriter, r *http.Request) {
	from, err := pbftclient.ParsePosition(r.URL.Query().Get("from"))
	if err != nil {
		fail(w, failure{http.StatusBadRequest, "The position must be a batch number, such as 12, or 12.3 for an entry."})
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out, flusher := json.NewEncoder(w), http.NewResponseController(w)
	lines := 0
	_ = flusher.Flush() // The first write reports a browser that has gone.
	for e, err := range s.client.FollowLog(r.Context(), from) {
		lines++
		if out.Encode(s.logLineOf(&e, err)) != nil || flusher.Flush() != nil || lines == logPage {
			return
		}
	}
}

func (s *Server) logLineOf(e *pbftclient.Entry, err error) logLine {
	var gap *pbftclient.GapError
	switch {
	case errors.As(err, &gap):
		return logLine{Batch: gap.Last, Notice: fmt.Sprintf("Batches %d to %d are no longer kept.", gap.First, gap.Last)}
	case err != nil:
		return logLine{Notice: "The log cannot be read: " + quote(err.Error())}
	}
	line := logLine{Batch: e.Position.Batch, Index: e.Position.Index, Time: e.Time, Client: quote(e.Client)}
	line.Op, line.Result = s.describe(e.Op, e.Result)
	switch {
	case e.NoResult:
		line.Result = "(not kept)"
	case e.Omitted != nil:
		line.Result = fmt.Sprintf("(%d bytes, too large to show)", e.Omitted.Size)
	}
	return line
}
