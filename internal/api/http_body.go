package api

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
func readBody(w http.ResponseWriter, r *http.Request, l *Load, limit int) ([]byte, bool) {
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
		data, err = grpclimit.ReadAll(r.Body, limit, l.Add)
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
