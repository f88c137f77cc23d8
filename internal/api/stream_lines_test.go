package api

import (
	"errors"
	"io"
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

// A program such as curl reads neither the last line nor trailers, so only a broken response makes it fail.
func TestAnExportThatFailsMidwayBreaksItsResponse(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		for cause, last := range map[error]string{errEnoughSent: "early\n", errors.New("stopping"): "stopping\"}}\n"} {
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				out := newLineWriter(w)
				out.finite = true
				if err := out.write([]byte("early\n")); err != nil {
					t.Error(err)
				}
				out.end(cause)
			}))
			server.EnableHTTP2 = http2
			server.StartTLS()
			t.Cleanup(server.Close)

			response, err := server.Client().Get(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			if (err == nil) != errors.Is(cause, errEnoughSent) || !strings.HasSuffix(string(body), last) {
				t.Errorf("%s, %v: got %q and the error %v", response.Proto, cause, body, err)
			}
			if err := response.Body.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}
