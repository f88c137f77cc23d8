package gateway

import (
	"errors"
	"net/http"
	"os"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// readBody reads a body of at most limit bytes, decompresses it if necessary, and counts it in l. On failure it
// responds with an error and returns false.
func readBody(w http.ResponseWriter, r *http.Request, l *load, limit int) ([]byte, bool) {
	encoding := strings.ToLower(r.Header.Get("Content-Encoding"))
	packed := encoding == "gzip" || encoding == "x-gzip"
	if !packed && encoding != "" && encoding != "identity" {
		w.Header().Set("Accept-Encoding", "gzip")
		refuse(w, http.StatusUnsupportedMediaType,
			status.Newf(codes.InvalidArgument, "Content-Encoding must be gzip or absent, got %q",
				clip(encoding, maxErrorText)))
		return nil, false
	}

	// A body that declares an excessive length is refused unread. One of unknown length is limited while it is read.
	var data []byte
	var err error = grpclimit.TooLargeError{}
	if r.ContentLength <= int64(limit) {
		data, err = grpclimit.ReadAll(r.Body, limit, l.add)
	}
	if err != nil {
		ingress.CloseAfter(w, r) // This avoids reading the rest of the body.
	} else if packed {
		data, err = l.unpack(data, limit)
	}

	_, tooLarge := errors.AsType[grpclimit.TooLargeError](err)
	_, isStatus := status.FromError(err)
	switch {
	case err == nil:
		return data, true
	case tooLarge:
		refuse(w, http.StatusRequestEntityTooLarge,
			status.Newf(codes.InvalidArgument, "the body is too large; the limit is %d bytes", limit))
	case isStatus:
		writeError(w, err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		refuse(w, http.StatusRequestTimeout,
			status.Newf(codes.DeadlineExceeded, "the body must arrive within %v, but it is still incomplete", requestTimeout))
	default:
		writeError(w, status.Error(codes.InvalidArgument, "the body could not be read to its end"))
	}
	return nil, false
}

// maxKept bounds the total size of the receive buffers that session streams keep for reuse, in bytes. The bound is
// small because even idle streams hold on to their buffers, and a stream without a buffer merely has to allocate one.
const maxKept = 32 << 20

// keep returns b if the stream may reuse it for its next message, or nil.
func (t *stream) keep(b []byte) []byte {
	// The total already includes the previous buffer, so only the difference is added. That makes it include all of b,
	// which is subtracted again if there is no room.
	grown := cap(b) - t.kept
	total := t.s.kept.Add(int64(grown))
	if total > maxKept && cap(b) > 0 {
		t.s.kept.Add(int64(-cap(b)))
		t.kept = 0
		return nil
	}

	t.kept = cap(b)
	return b
}
