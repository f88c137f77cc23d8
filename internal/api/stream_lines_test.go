package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// deadlineRecorder is a response that supports deadlines.
type deadlineRecorder struct{ *httptest.ResponseRecorder }

func (deadlineRecorder) SetWriteDeadline(time.Time) error { return nil }

// Such a write would set a new deadline, and a follower that does not read could then hold up a shutdown.
func TestOnlyTheLastLineIsWrittenAfterAnInterruption(t *testing.T) {
	w := deadlineRecorder{httptest.NewRecorder()}
	out := &lineWriter{w: w, control: http.NewResponseController(w), turn: make(chan struct{}, 1)}
	if err := out.write([]byte("early\n")); err != nil {
		t.Fatal(err)
	}

	out.interrupt()
	err := out.write([]byte("late\n"))
	out.end(errors.New("stopping"))
	if got := w.Body.String(); err == nil || !strings.HasPrefix(got, "early\n{\"error\"") {
		t.Errorf("the late write returned %v, and the response is %q", err, got)
	}
}
