package etcdproxy

import (
	"io"
	"log/slog"
	"os"
	"strings"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/grpclog"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/cli"
)

// etcd's JSON handlers write a line to gRPC's log for every malformed or broken stream, so a caller could flood it.
// That log is global, and may be replaced only before gRPC is first used.
func init() {
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		log, _ := cli.NewLog(os.Stderr, "text", slog.LevelInfo) // A line that is lost at the exit concerns only a caller.
		limited := &limitedLog{log: log, limit: rate.Sometimes{Interval: door.WarnInterval}}
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, limited))
	}
}

// A limitedLog drops the lines that exceed its rate.
type limitedLog struct {
	log   *slog.Logger
	limit rate.Sometimes
}

func (w *limitedLog) Write(line []byte) (int, error) {
	w.limit.Do(func() { w.log.Warn("gRPC has reported an error", "err", strings.TrimSpace(string(line))) })
	return len(line), nil
}
