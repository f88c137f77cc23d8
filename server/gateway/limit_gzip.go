package gateway

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A few kilobytes of gzip can decompress to megabytes, which then have to be parsed. Strangers may cause such work only
// in proportion to the bytes that they send. Anything more comes out of a small allowance that they all share.
const (
	// freeExpansion limits what a stranger's request may decompress to without using the allowance. The limit is smallBody
	// plus freeExpansion times the compressed size.
	freeExpansion = 4
	// strangerUnpackRate is the allowance that all strangers share, in decompressed bytes per second.
	strangerUnpackRate = 4 << 20
)

var (
	errTooLarge = errors.New("the request is too large")
	errBomb     = later(codes.ResourceExhausted, time.Second,
		"requests without a known key may unpack to %d times their size, and to %d more bytes per second in all: "+
			"send it uncompressed, or show a key", freeExpansion, strangerUnpackRate)
)

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}

// unpack decompresses a request and counts the result in the load. It returns errTooLarge if the result exceeds limit
// bytes. All other errors are gRPC statuses.
func (l *load) unpack(packed []byte, limit int) ([]byte, error) {
	z := gzipReaders.Get().(*gzip.Reader)
	source := bytes.NewReader(packed)
	defer func() {
		source.Reset(nil) // The pool must not keep the request alive.
		gzipReaders.Put(z)
	}()
	err := z.Reset(source)
	var data []byte
	if err == nil {
		var r io.Reader = z
		if l.account == nil {
			r = &rationed{r: z, s: l.s, free: smallBody + freeExpansion*len(packed)}
		}
		data, err = l.readAll(r, limit)
	}
	if _, isStatus := status.FromError(err); isStatus || errors.Is(err, errTooLarge) {
		return data, err
	}
	return nil, status.Errorf(codes.InvalidArgument, "the encoding is gzip, but the body cannot be unpacked: %v", err)
}

// readAll reads at most limit bytes, and adds them to the load as they arrive.
func (l *load) readAll(r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(metered{io.LimitReader(r, int64(limit)+1), l})
	switch {
	case err != nil:
		return nil, err
	case len(data) > limit:
		return nil, errTooLarge
	}
	return data, nil
}

// metered adds the bytes that it reads to a load.
type metered struct {
	r    io.Reader
	load *load
}

func (m metered) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	// Check the load first, because it has the better error for a read that an eviction interrupted.
	if full := m.load.add(n); full != nil {
		return n, full
	}
	return n, err
}

// rationed is a reader that charges everything beyond its free bytes to the allowance that all strangers share.
type rationed struct {
	r    io.Reader
	s    *Server
	free int
}

func (r *rationed) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	extra := max(n-r.free, 0)
	r.free -= n - extra
	if extra > 0 && !r.s.unpacking.AllowN(time.Now(), extra) {
		return 0, errBomb
	}
	return n, err
}

// leavePacked is a grpc.Decompressor that leaves messages compressed. gRPC would decompress a message regardless of who
// sent it, so call.receive does that instead. It recognises a compressed message by gzipMagic.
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
