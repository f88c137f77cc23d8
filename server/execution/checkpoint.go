package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// To digest a state takes as long as hundreds of batches when much of it has changed. So it
// is done in pieces, while later batches are executed, and what they are about to change is
// copied first: Store.firstChange and clientTable.firstChange.

// checkpoint is a state that peers may fetch.
type checkpoint struct {
	state    *message.State
	snapshot *merkle.Snapshot
	clients  *clientVersion
	frontier crypto.Frontier
	epochs   epochs

	nodes        []crypto.Digest // above the buckets, if a peer asked for them
	offerable    bool            // the first one of its half second: see serveManifest
	supersededAt uint64          // tick at which a newer one was known to be stable
	private      bool            // for a transfer to this replica only: see transfer.own
}

// cachedDigests returns the digests first to end of size ones. It makes each once: all together cost
// as much as many batches.
func cachedDigests(cache *[]crypto.Digest, size, first, end int, digest func(i int) crypto.Digest) []crypto.Digest {
	if *cache == nil {
		*cache = make([]crypto.Digest, size)
	}
	for i := first; i < end; i++ {
		if (*cache)[i].IsZero() {
			(*cache)[i] = digest(i)
		}
	}
	return (*cache)[first:end]
}

// release releases the copies that only this checkpoint needs.
func (c *checkpoint) release(t *clientTable) {
	c.snapshot.Release()
	t.release(c.clients)
}

const (
	minPiece         = 64 // the smallest piece in buckets: some 30 us
	bucketsPerClient = 16 // that a client counts for
	pagesPerLeaf     = 4  // changed ones that take as long as the leaf of a client
	nodesPerLeaf     = 8  // of the tree over the clients that take as long as the leaf of one
)

// beginCheckpoint takes a snapshot of the state after batch x, and begins to digest it. The
// digest is complete after half as many batches as there were since the last checkpoint.
func (e *Engine) beginCheckpoint(x *consensus.Exec) {
	h := &checkpoint{}
	e.beginDigest(h, int(x.N-e.checkpointN)/2)
	e.checkpointN = x.N
	last := len(e.checkpoints) - 1
	h.offerable = last < 0 || e.checkpoints[last].state.LastTimeUS/offerUS != e.lastTimeUS/offerUS
	h.state = &message.State{
		N:           x.N,
		HistoryRoot: e.frontier.Root(e.cfg.Cluster), HistorySize: e.frontier.Size,
		LastTimeUS: e.lastTimeUS,
	}
	e.epochs.describe(h.state, &e.cfg)
	h.frontier, h.epochs = e.frontier.Clone(), e.epochs
}

// beginDigest begins to digest the present state, in so many pieces with the next batches.
func (e *Engine) beginDigest(h *checkpoint, pieces int) {
	clients, leaves := e.clients.beginDigest()
	work := e.store.Changed() + leaves*bucketsPerClient
	e.hashing, e.hashPiece = h, max(minPiece, work/max(1, pieces))
	h.snapshot, h.clients = e.store.Checkpoint(), clients
}

func (e *Engine) newestCheckpoint() *checkpoint {
	if e.hashing != nil {
		return e.hashing
	}
	return e.checkpoints[len(e.checkpoints)-1]
}

// Advance does a piece of the digest in progress, or else of the save in progress: some 100 us of
// work. It returns the checkpoint's state once, when its digest is complete, and else nil.
func (e *Engine) Advance() *message.State {
	s, digesting := e.saver, e.hashing != nil
	state := e.advanceDigest(4 * minPiece)
	if s == nil {
		return state
	}
	if s.progressDue() {
		s.saveProgress()
	}
	if s.gathering != nil && !digesting {
		s.gather(idleUnits)
	}
	return s.report(state)
}

// Digesting reports whether the digest of a checkpoint is still in progress.
func (e *Engine) Digesting() bool { return e.hashing != nil }

// HasWork reports whether Advance has something to do.
func (e *Engine) HasWork() bool {
	s := e.saver
	return e.hashing != nil ||
		s != nil && (s.gathering != nil && !s.mustWait(s.gathering) || len(s.deferred) > 0 && !s.lacksRequired() || s.progressDue())
}

// advanceDigest digests so many buckets, and clients that take as long. It returns the
// checkpoint's state when that completes the digest.
func (e *Engine) advanceDigest(buckets int) *message.State {
	h := e.hashing
	if h == nil || !e.store.Digest(buckets) || !e.clients.digest(buckets/bucketsPerClient+1) {
		return nil
	}
	h.state.AppRoot, h.state.ClientsRoot = e.store.CheckpointRoot(), e.clients.tree.Root()
	e.hashing = nil
	if h.private {
		if t := e.transfer; t == nil || t.own != h { // it ended meanwhile
			h.release(e.clients)
		}
		return nil
	}
	e.checkpoints = append(e.checkpoints, h)
	return h.state
}

func (e *Engine) finishCheckpoint() (s *message.State) {
	for e.hashing != nil {
		s = e.advanceDigest(merkle.NumBuckets)
	}
	return s
}

// releaseBelow releases the checkpoints below the stable one, but for those that peers
// fetch: one for each peer, so that a faulty peer cannot take another one's. Those above
// the stable one may become stable; there are at most as many as the window has room for.
func (e *Engine) releaseBelow(stable uint64) {
	for len(e.checkpoints) > 1 && e.checkpoints[1].state.N <= stable {
		old := takeFirst(&e.checkpoints)
		if e.checkpoints[0].offerable {
			e.offer = e.checkpoints[0]
		}
		old.supersededAt = e.tick
		e.leased = append(e.leased, old)
		e.expireLeases()
	}
}
