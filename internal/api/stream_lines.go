package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// headerDelay is how long the response header is held back while a feed has no entries. If this server is a proxy and
	// the cluster refuses it within that time, the caller still gets an HTTP error status.
	headerDelay = time.Second
	// lastLineTimeout is how long a follower has to read the last line, which says why its stream has ended.
	lastLineTimeout = time.Second
)

// filters names the parameter that selects a part of each feed that has one.
var filters = map[feed.Kind]string{feed.Events: "topic", feed.Changes: "prefix"}

// route returns the HTTP route that streams a feed.
func (f *followService) route(kind feed.Kind) route {
	params := map[string]uint64{"from": anyText, "heartbeat_seconds": maxHeartbeatSeconds}
	if name, ok := filters[kind]; ok {
		params[name] = anyText
	}
	return route{
		method: http.MethodGet, rpc: pbftv1.FollowService_Follow_FullMethodName, params: params,
		stream: func(w http.ResponseWriter, r *http.Request) { f.serveFeed(w, r, kind) },
	}
}

// heartbeatIn returns the interval that a query asks for. The route has checked it, unless it is absent.
func heartbeatIn(query url.Values) time.Duration {
	seconds, _ := strconv.Atoi(query.Get("heartbeat_seconds"))
	return time.Duration(seconds) * time.Second
}

// serveFeed streams a feed as one JSON object per line.
func (f *followService) serveFeed(w http.ResponseWriter, r *http.Request, kind feed.Kind) {
	query := r.URL.Query()
	q := feedQuery{kind: kind, prefix: query.Get(filters[kind]), heartbeat: heartbeatIn(query)}
	if query.Has("from") {
		if err := q.parseStart(query.Get("from")); err != nil {
			writeError(w, Invalid("from", "%v", err))
			return
		}
	}

	out := newLineWriter(w)
	f.serveLines(out, r, f.feedOutflow(q, func(p *feed.Page) error {
		if isHeartbeat(p) {
			return out.write(fmt.Appendf(nil, `{"heartbeat":true,"next":"%[1]v","resume":"%[1]v"}`+"\n", p.Resume()))
		}
		return out.write(wire.AppendFeedLines(nil, kind, p))
	}))
}

// serveLines serves a stream that writes to out, if the caller has its right.
func (f *followService) serveLines(out *lineWriter, r *http.Request, flow outflow) {
	if err := f.s.gate.May(r.Context(), flow.right); err != nil {
		writeError(out.w, err)
		return
	}
	who, _ := f.s.gate.AdmitRequest(r.Context(), "") // Without a method, this refuses nobody.

	out.w.Header().Set("Content-Type", "application/x-ndjson")
	out.w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise hold the lines back until its buffer is full.
	if r.Method == http.MethodHead {
		return
	}

	out.finite = flow.finite
	if !flow.finite {
		header := time.AfterFunc(headerDelay, func() { _ = out.write(nil) }) // A failure also ends the next write.
		defer header.Stop()
	}

	err := f.serve(WithCaller(r.Context(), who.Name), flow, out.interrupt)
	cause := context.Cause(r.Context())
	if cause != nil && status.Code(cause) != codes.Unknown { // Only the door ends a call with a status.
		err = cause
	}
	out.end(err)
}

// A lineWriter writes an endless response. It sets a deadline for each write, because the server's deadline for a whole
// response cannot apply. It is safe for concurrent use.
type lineWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
	finite  bool // finite is set if the caller expects the response to end.

	turn         chan struct{} // turn acts as a mutex for w, begun and ended.
	begun, ended bool

	interrupted atomic.Bool
}

func newLineWriter(w http.ResponseWriter) *lineWriter {
	return &lineWriter{w: w, control: http.NewResponseController(w), turn: make(chan struct{}, 1)}
}

// write writes lines and flushes them. It fails if the caller does not read them in time.
func (l *lineWriter) write(lines []byte) error {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()

	// The timer for the header may fire after the handler has returned, when w must no longer be used.
	if l.ended {
		return http.ErrAbortHandler
	}

	l.begun = true
	return l.flush(lines, answerTimeout)
}

// end tells the caller why the stream ends: with the HTTP status if that is still possible, or else in a last line.
func (l *lineWriter) end(cause error) {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()

	l.ended = true
	if errors.Is(cause, errEnoughSent) {
		return
	}
	if !l.begun {
		_ = l.control.SetWriteDeadline(time.Now().Add(lastLineTimeout)) // The caller may have gone.
		writeError(l.w, cause)
		return
	}

	failure := status.Convert(cause)
	last, _ := json.Marshal(map[string]errorBody{ // This cannot fail.
		"error": {Code: rpccode.Code(failure.Code()).String(), Message: failure.Message()},
	})
	_ = l.flush(append(last, '\n'), lastLineTimeout) // The caller may have gone.

	if l.finite {
		// After a regular end, curl would report success. A past deadline breaks the response off, and unlike a panic, it
		// lets the outer handlers finish.
		_ = l.control.SetWriteDeadline(time.Unix(1, 0)) // This fails only if the connection is already closed.
	}
}

func (l *lineWriter) flush(lines []byte, timeout time.Duration) error {
	if err := l.control.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}

	// The new deadline may have replaced that of interrupt. Checking only now leaves no gap between the two.
	if l.interrupted.Load() && !l.ended {
		return http.ErrAbortHandler
	}

	if _, err := l.w.Write(lines); err != nil {
		return err
	}
	return l.control.Flush()
}

// interrupt causes a blocked write and all later ones to fail.
func (l *lineWriter) interrupt() {
	l.interrupted.Store(true)
	_ = l.control.SetWriteDeadline(time.Now()) // This fails only if the connection is already closed.
}
