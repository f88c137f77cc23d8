package etcdproxy

import (
	"io"
	"os"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/grpclog"

	"github.com/pbft-go/pbft/internal/frontend/service"
)

// etcd's JSON handlers write a line to gRPC's log for every malformed or broken stream, so a caller could flood it.
// That log is global, and may be replaced only before gRPC is first used.
func init() {
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		limited := &limitedStderr{limit: rate.Sometimes{Interval: service.WarnInterval}}
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, limited))
	}
}

// A limitedStderr drops the lines that exceed its rate.
type limitedStderr struct{ limit rate.Sometimes }

func (w *limitedStderr) Write(line []byte) (_ int, err error) {
	w.limit.Do(func() { _, err = os.Stderr.Write(line) })
	return len(line), err
}
