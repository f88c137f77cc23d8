package grpclimit

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A TooLargeError reports that a message exceeds its size limit, before or after it is unpacked.
type TooLargeError struct{ limit int }

func (e TooLargeError) Error() string {
	return fmt.Sprintf("the message is too large; the limit for this method is %d bytes", e.limit)
}

// GRPCStatus returns the status with which the error ends a call.
func (e TooLargeError) GRPCStatus() *status.Status {
	return status.New(codes.ResourceExhausted, e.Error())
}

// Take records that a call has received a message, which then stops counting as unfinished. It returns a TooLargeError
// if the message has more than limit bytes, and otherwise reports whether the message must be passed to Unpack.
//
// Call it only once gRPC has delivered the message. A unary call gets its message when the client has finished sending,
// and the connection must count the message until then.
func Take(ctx context.Context, message []byte, limit int) (packed bool, err error) {
	streamOf(ctx).messageTaken(len(message))
	if len(message) > limit {
		return false, TooLargeError{limit}
	}
	return bytes.HasPrefix(message, gzipMagic), nil
}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}

// Unpack decompresses gzip data as ReadAll reads it. If count returns only gRPC statuses, so does Unpack.
func Unpack(packed []byte, limit int, count func(n int) error) ([]byte, error) {
	z := gzipReaders.Get().(*gzip.Reader)
	source := bytes.NewReader(packed)
	defer func() {
		source.Reset(nil) // The pool must not keep the request alive.
		gzipReaders.Put(z)
	}()
	err := z.Reset(source)
	var data []byte
	if err == nil {
		data, err = ReadAll(z, limit, count)
	}
	if _, isStatus := status.FromError(err); isStatus {
		return data, err
	}
	return nil, status.Errorf(codes.InvalidArgument, "the encoding is gzip, but the body cannot be unpacked: %v", err)
}

// ReadAll reads r to its end, and returns a TooLargeError if it has more than limit bytes. It passes the size of each
// piece to count as the piece arrives, and stops with the first error that count returns.
func ReadAll(r io.Reader, limit int, count func(n int) error) ([]byte, error) {
	data, err := io.ReadAll(metered{r: io.LimitReader(r, int64(limit)+1), count: count})
	switch {
	case err != nil:
		return nil, err
	case len(data) > limit:
		return nil, TooLargeError{limit}
	}
	return data, nil
}

// metered is a reader that counts the bytes that it reads.
type metered struct {
	r     io.Reader
	count func(n int) error
}

func (m metered) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	// The error of count comes first, because it is the better one for a read that an eviction interrupted.
	if full := m.count(n); full != nil {
		return n, full
	}
	return n, err
}

// leavePacked is a grpc.Decompressor that leaves messages compressed. gRPC would decompress a message regardless of who
// sent it, so the server calls Unpack instead. Take recognises a compressed message by gzipMagic.
type leavePacked struct{}

// gzipMagic begins every gzip stream (RFC 1952). No protobuf message begins with it, because the
// first byte would be a tag with the undefined wire type 7.
var gzipMagic = []byte{0x1f, 0x8b}

func (leavePacked) Type() string { return "gzip" }

func (leavePacked) Do(r io.Reader) ([]byte, error) {
	packed, err := io.ReadAll(r)
	if err == nil && !bytes.HasPrefix(packed, gzipMagic) {
		return nil, gzip.ErrHeader
	}
	return packed, err
}
