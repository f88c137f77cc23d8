package pbftbackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/backup"
)

// partTimeout is how long a replica may take to send the next part of a backup. A replica waits just as long for the
// reader to accept a part.
const partTimeout = 20 * time.Second

// partBytes is the size of the parts that a correct replica sends. The timeout restarts only once this many bytes have
// arrived, because otherwise a faulty replica could stall a backup by sending it a byte at a time.
const partBytes = 256 << 10

// openBackup asks a replica for its backup. It calls cancel if the replica stops sending.
func (j *job) openBackup(ctx context.Context, cancel context.CancelCauseFunc, from source) (io.Reader, error) {
	// received is the number of bytes that have arrived since the last full part, and waited is the time spent waiting for
	// them.
	var received atomic.Int64
	var waited time.Duration
	late := time.AfterFunc(partTimeout, func() {
		if n := received.Load(); n > 0 {
			cancel(fmt.Errorf("only %d bytes arrived in %v", n, partTimeout))
		}
		cancel(fmt.Errorf("nothing arrived for %v", partTimeout)) // This has no effect if a cause was set above.
	})
	defer late.Stop()
	stream, err := pbftv1.NewBackupServiceClient(j.Conns[from.index]).ReadBackup(ctx, &pbftv1.ReadBackupRequest{
		N: from.n, Format: backup.LatestFormat(),
	})
	if err != nil {
		return nil, errors.New(clusterview.Describe(err))
	}
	return &parts{next: func() ([]byte, error) {
		if received.Load() >= partBytes {
			received.Store(0)
			waited = 0
		}
		began := time.Now()
		late.Reset(partTimeout - waited)
		defer func() { // Time spent writing the output does not count against the replica.
			late.Stop()
			waited += time.Since(began)
		}()
		for {
			part, err := stream.Recv()
			received.Add(int64(len(part.GetData())))
			switch {
			case err == nil && len(part.GetData()) == 0: // An empty part does not count as progress.
			case err == nil || errors.Is(err, io.EOF):
				return part.GetData(), err
			case ctx.Err() != nil:
				return nil, context.Cause(ctx)
			default:
				return nil, errors.New(clusterview.Describe(err))
			}
		}
	}}, nil
}

// parts is an io.Reader over the successive parts of a stream.
type parts struct {
	next func() ([]byte, error)
	rest []byte
}

func (p *parts) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		var err error
		p.rest, err = p.next()
		if err != nil {
			return 0, err
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
