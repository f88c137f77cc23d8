package httpguard

import (
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

// This file makes sure that an HTTP caller which is refused while it is still sending gets the response.
//
// Closing a connection with unread data resets it. The sender then fails before it has read the response, and a load
// balancer reports 502, which makes a refusal look like an unknown outcome. HTTP/2 resets only the call, but curl then
// drops the response too.

const (
	// patience is how long a refused caller may go on sending. Most stop as soon as they have the response.
	patience = 30 * time.Second
	// pause is the silence after which a caller over HTTP/2 is taken to be waiting for the response.
	pause = time.Second
)

// Linger wraps next. If next responds with an error before it has read the whole request, Linger sends the response,
// and discards the rest. Such a response is held in memory until next returns, so it must be short.
func Linger(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength == 0 {
			next.ServeHTTP(w, r)
			return
		}

		held := &response{ResponseWriter: w, request: body{ReadCloser: r.Body}, isHTTP2: r.ProtoMajor == 2}
		call := r.WithContext(r.Context()) // Modify a copy, because net/http still uses the original.
		call.Body = &held.request
		next.ServeHTTP(held, call)

		if held.refusal != 0 {
			held.finish()
		}
	})
}

// A body notes when nothing more can be read from it.
type body struct {
	io.ReadCloser
	ended atomic.Bool
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.ended.Store(true)
	}
	return n, err
}

// Close leaves the body open for finish. The HTTP server closes it in the end.
func (*body) Close() error { return nil }

// A response holds back a refusal that comes before the end of the request, and passes anything else on.
type response struct {
	http.ResponseWriter
	request body
	isHTTP2 bool
	begun   bool
	refusal int // refusal is the status that is held back, or 0.
	text    []byte
}

func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// EnableFullDuplex is what http.ResponseController calls. Over HTTP/2, the request of such a call need never end.
func (r *response) EnableFullDuplex() error {
	if r.isHTTP2 {
		r.request.ended.Store(true)
	}
	return http.NewResponseController(r.ResponseWriter).EnableFullDuplex()
}

func (r *response) WriteHeader(code int) {
	if r.begun {
		return
	}

	r.begun = true
	if code >= http.StatusBadRequest && !r.request.ended.Load() {
		r.refusal = code
		return
	}
	r.ResponseWriter.WriteHeader(code)
}

func (r *response) Write(b []byte) (int, error) {
	r.begun = true
	if r.refusal == 0 {
		return r.ResponseWriter.Write(b)
	}

	r.text = append(r.text, b...)
	return len(b), nil
}

// FlushError is what http.ResponseController calls.
func (r *response) FlushError() error {
	r.begun = true
	if r.refusal != 0 {
		return nil
	}
	return http.NewResponseController(r.ResponseWriter).Flush()
}

// finish sends the refusal, and reads until the caller stops sending. The call has failed, so errors do not matter.
func (r *response) finish() {
	control := http.NewResponseController(r.ResponseWriter)
	deadline := time.Now().Add(patience)

	// Over HTTP/2 the response must come last, because some callers stop sending when they see it, and wait for its end.
	if r.isHTTP2 {
		piece := make([]byte, 16<<10)
		for err := error(nil); err == nil && time.Now().Before(deadline); {
			_ = control.SetReadDeadline(time.Now().Add(pause))
			_, err = r.request.Read(piece)
		}
		r.send()
		return
	}

	_ = control.SetReadDeadline(deadline)
	r.send()
	_ = control.Flush()
	_, _ = io.Copy(io.Discard, &r.request)
}

func (r *response) send() {
	// Without a length, a caller that has stopped sending would wait for the end of the response, and the server for the
	// end of the request.
	r.Header().Del("Transfer-Encoding")
	r.Header().Set("Content-Length", strconv.Itoa(len(r.text)))
	r.ResponseWriter.WriteHeader(r.refusal)
	_, _ = r.ResponseWriter.Write(r.text)
}
