package gateway

import (
	"slices"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
)

const (
	// maxRecentBlocks is the number of blocks whose digests a replica keeps, for a peer that subscribes while it is a few
	// batches behind.
	maxRecentBlocks = 4096

	// maxCaughtUp bounds the vouchers that one subscription gets for such blocks.
	maxCaughtUp = 16
)

// A blockDigest describes a session's results in batch n.
type blockDigest struct {
	key    sessionKey
	n      uint64
	digest crypto.Digest
}

// recentBlocks holds the latest blocks of all sessions. Only the field latest is safe for concurrent use.
type recentBlocks struct {
	latest atomic.Uint64 // latest is the batch of the last block.
	ring   []blockDigest
	added  int // added counts all blocks, of which ring holds the last.
}

func (r *recentBlocks) add(b blockDigest) {
	if len(r.ring) < maxRecentBlocks {
		r.ring = append(r.ring, b)
	} else {
		r.ring[r.added%maxRecentBlocks] = b
	}
	r.added++
	r.latest.Store(b.n)
}

// since returns a session's latest blocks from batch n on, in order. It returns none if n is 0.
func (r *recentBlocks) since(key sessionKey, n uint64) (blocks []blockDigest) {
	for i := r.added - 1; n > 0 && i >= r.added-len(r.ring) && len(blocks) < maxCaughtUp; i-- {
		b := &r.ring[i%maxRecentBlocks]
		if b.n < n {
			break
		}
		if b.key == key {
			blocks = append(blocks, *b)
		}
	}

	slices.Reverse(blocks)
	return blocks
}
