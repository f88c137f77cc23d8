package gateway

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
)

// A HistoryReader is a caller that reads the history.
type HistoryReader struct {
	Name       string
	SeesWrites bool // SeesWrites is set if it may see the records of a program's writes.
}

// An Archive is a backend that serves its history for backups. Calls of the same name are served one at a time.
type Archive interface {
	// ReadHistory passes to send the encoding of the first few MiB of the records in a range of batches.
	ReadHistory(ctx context.Context, caller HistoryReader, first, last uint64, send func(part []byte) error) error
	// AttestHistory returns an encoded attestation for the start of a range of batches.
	AttestHistory(ctx context.Context, caller HistoryReader, first, last uint64, state crypto.Digest) ([]byte, error)
}
