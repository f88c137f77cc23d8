package wire

import (
	"errors"
	"io"

	"google.golang.org/grpc"
)

// refuseGzip makes a server refuse compressed messages. Replicas never send any, but gRPC would still decompress an
// unknown caller's messages, because the public port registers gzip for the whole process.
func refuseGzip() grpc.ServerOption {
	return grpc.RPCDecompressor(noGzip{}) //nolint:staticcheck // its successor cannot be set for one server
}

type noGzip struct{}

func (noGzip) Type() string { return "gzip" }

func (noGzip) Do(io.Reader) ([]byte, error) {
	return nil, errors.New("the peer port accepts no compressed messages")
}
