package gateway

import (
	"slices"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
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
//
// The executor waits while a peer's subscription searches them. Each peer therefore gets a block only once, and a
// search visits only the blocks of one session, so that a flood of subscriptions causes hardly any work.
type recentBlocks struct {
	latest atomic.Uint64 // latest is the batch of the last block.

	// Blocks are numbered from 1, in the order in which they were added. ring holds the last of them.
	ring   []recentBlock
	added  int
	newest map[sessionKey]int // newest has the number of each session's last block, if ring still holds it.
}

type recentBlock struct {
	blockDigest

	previous int        // previous is the number of the session's previous block, or 0.
	takenBy  quorum.Set // takenBy holds the peers for which take has returned this block.
}

func (r *recentBlocks) add(b blockDigest) {
	if r.ring == nil {
		r.ring = make([]recentBlock, maxRecentBlocks)
		r.newest = map[sessionKey]int{}
	}

	r.added++
	slot := &r.ring[r.added%maxRecentBlocks]
	if r.newest[slot.key] == r.added-maxRecentBlocks {
		delete(r.newest, slot.key)
	}

	*slot = recentBlock{blockDigest: b, previous: r.newest[b.key]}
	r.newest[b.key] = r.added
	r.latest.Store(b.n)
}

// take returns a session's latest blocks from batch n on, in order. It leaves out any that it has returned for this
// peer before, and those that are older.
func (r *recentBlocks) take(peer int, key sessionKey, n uint64) (blocks []blockDigest) {
	evicted := max(r.added-maxRecentBlocks, 0)
	for i := r.newest[key]; i > evicted && len(blocks) < maxCaughtUp; {
		b := &r.ring[i%maxRecentBlocks]
		if b.n < n || b.takenBy.Has(peer) {
			break
		}

		b.takenBy = b.takenBy.With(peer)
		blocks = append(blocks, b.blockDigest)
		i = b.previous
	}

	slices.Reverse(blocks)
	return blocks
}
