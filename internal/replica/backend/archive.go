package backend

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
)

// An Archive is a backend that serves its history for backups. Calls with the same caller are served one at a time.
type Archive interface {
	// ReadHistory passes to send the encoding of the first few MiB of the records in a range of batches.
	ReadHistory(ctx context.Context, caller string, first, last uint64, send func(part []byte) error) error
	// AttestHistory returns an encoded attestation for the start of a range of batches.
	AttestHistory(ctx context.Context, caller string, first, last uint64, state crypto.Digest) ([]byte, error)
}
