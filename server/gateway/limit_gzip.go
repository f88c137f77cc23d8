package gateway

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/net/grpclimit"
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

var errBomb = later(codes.ResourceExhausted, time.Second,
	"requests without a known key may unpack to %d times their size, and to %d more bytes per second in all: "+
		"send it uncompressed, or show a key", freeExpansion, strangerUnpackRate)

// unpack decompresses a request of at most limit bytes, and counts the result in the load.
func (l *load) unpack(packed []byte, limit int) ([]byte, error) {
	if l.account != nil {
		return grpclimit.Unpack(packed, limit, l.add)
	}

	free := smallBody + freeExpansion*len(packed)
	return grpclimit.Unpack(packed, limit, func(n int) error {
		extra := max(n-free, 0)
		free -= n - extra
		if extra > 0 && !l.s.unpacking.AllowN(time.Now(), extra) {
			// A request that has been evicted is told so instead.
			if err := l.add(0); err != nil {
				return err
			}
			return errBomb
		}
		return l.add(n)
	})
}
