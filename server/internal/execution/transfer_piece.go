package execution

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// A state is transferred in pieces: the buckets of the application's state, the clients, and the frontier of the
// history tree. Each piece is verified against a digest that the certified roots cover.

// appendFrontier encodes the frontier of the history tree, for a transfer or for the disk.
func appendFrontier(b []byte, f *crypto.Frontier) []byte {
	b = crypto.AppendU64(b, f.Size)
	for i := range f.Peaks {
		b = append(b, f.Peaks[i][:]...)
	}
	return b
}

// parseFrontier decodes a frontier and verifies it against the certified root and size.
func parseFrontier(c crypto.ClusterID, root crypto.Digest, size uint64, piece []byte) (f crypto.Frontier, err error) {
	r := crypto.NewReader(piece)
	f.Size = r.U64()
	for r.Len() > 0 && r.Err() == nil && len(f.Peaks) < 64 {
		f.Peaks = append(f.Peaks, r.Digest())
	}
	if err := r.Done(); err != nil {
		return f, fmt.Errorf("history: %w", err)
	}

	if f.Size != size || !f.Valid() || f.Root(c) != root {
		return f, fmt.Errorf("the history, with %d leaves and %d peaks, does not match the certified one",
			f.Size, len(f.Peaks))
	}
	return f, nil
}
