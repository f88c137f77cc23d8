package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// When much of the state has changed, digesting it takes as long as executing hundreds of batches. So the digest is
// computed in small steps while later batches execute, and anything that those batches are about to change is
// preserved first: see firstChange in the packages merkle and clienttable.

// checkpoint is a snapshot of the whole replicated state, which peers may fetch.
type checkpoint struct {
	state    *message.State
	snapshot *merkle.Snapshot
	clients  *clienttable.Version
	frontier crypto.Frontier
	epochs   epochs

	// nodes caches the digests of the buckets' parent nodes. It is nil until a peer asks for them.
	nodes []crypto.Digest
	// offerable is set for the first checkpoint in each half second of agreed time; see serveManifest.
	offerable bool
	// supersededAt is the tick at which a newer checkpoint was found to be stable.
	supersededAt uint64
	// private is set if the checkpoint was taken only for this replica's own state transfer; see transfer.own.
	private bool
}

// A checkpointList holds an engine's last stable checkpoint and all later ones, including any that is being digested.
type checkpointList struct {
	// checkpoints holds the checkpoints whose digests are complete, oldest first, starting at the last stable one.
	checkpoints []*checkpoint
	// hashing is the checkpoint whose digest is in progress, or nil. Its AppRoot and ClientsRoot are not yet set.
	hashing     *checkpoint
	hashPiece   int    // the number of buckets to digest with each batch
	checkpointN uint64 // the sequence number of the checkpoint that was started last
}

func (l *checkpointList) newestCheckpoint() *checkpoint {
	if l.hashing != nil {
		return l.hashing
	}
	return l.checkpoints[len(l.checkpoints)-1]
}

// takeSuperseded removes and returns the oldest checkpoint if a later one is stable, and otherwise returns nil.
func (l *checkpointList) takeSuperseded(stable uint64) *checkpoint {
	if len(l.checkpoints) < 2 || l.checkpoints[1].state.N > stable {
		return nil
	}
	return takeFirst(&l.checkpoints)
}

// release releases the checkpoint's snapshots of the store and of the client table.
func (c *checkpoint) release() {
	c.snapshot.Release()
	c.clients.Release()
}

const (
	minPiece         = 64 // the smallest digest step, in buckets; it takes about 30 µs
	bucketsPerClient = 16 // hashing a client's leaf costs as much as hashing this many buckets
)

// beginCheckpoint takes a snapshot of the state after a batch and starts to digest it. The work is spread over three
// quarters of a checkpoint interval, which leaves time for the votes before the window is full.
func (e *Engine) beginCheckpoint(exec *consensus.Exec) {
	next := &checkpoint{}
	e.beginDigest(next, int(exec.N-e.checkpointN)*3/4)
	e.checkpointN = exec.N

	last := len(e.checkpoints) - 1
	next.offerable = last < 0 || e.checkpoints[last].state.LastTimeUS/offerUS != e.lastTimeUS/offerUS

	// The roots of the application's state and of the clients are filled in by advanceDigest.
	next.state = &message.State{
		N:           exec.N,
		HistoryRoot: e.frontier.Root(e.cfg.Cluster), HistorySize: e.frontier.Size,
		LastTimeUS: e.lastTimeUS,
	}
	e.epochs.describe(next.state, &e.cfg)
	next.frontier = e.frontier.Clone()
	next.epochs = e.epochs
}

// beginDigest starts to digest the current state into h, spreading the work over the next pieces batches.
func (e *Engine) beginDigest(h *checkpoint, pieces int) {
	clients, leaves := e.clients.BeginDigest()
	work := e.store.Changed() + leaves*bucketsPerClient

	e.hashing = h
	e.hashPiece = max(minPiece, work/max(1, pieces))
	h.snapshot = e.store.Checkpoint()
	h.clients = clients
}

// Advance does a little background work: a step of the digest in progress or, if there is none, of the save
// in progress. It returns the state of a checkpoint that is now ready to be voted for, or nil. Each checkpoint is
// reported at most once, either here or by Execute.
func (e *Engine) Advance() *message.State {
	s := e.saver
	digesting := e.hashing != nil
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

// HasWork reports whether Advance has anything to do.
func (e *Engine) HasWork() bool {
	if e.hashing != nil {
		return true
	}
	s := e.saver
	if s == nil {
		return false
	}

	canGather := s.gathering != nil && !s.mustWait(s.gathering)
	canReport := len(s.deferred) > 0 && !s.lacksRequired()
	return canGather || canReport || s.progressDue()
}

// advanceDigest hashes up to the given number of buckets and, once the store is done, as many clients as take the
// same time. If that completes the digest, it returns the checkpoint's state, unless the checkpoint is private.
func (e *Engine) advanceDigest(buckets int) *message.State {
	current := e.hashing
	if current == nil || !e.store.Digest(buckets) || !e.clients.Digest(buckets/bucketsPerClient+1) {
		return nil
	}

	current.state.AppRoot = e.store.CheckpointRoot()
	current.state.ClientsRoot = e.clients.Root()
	e.hashing = nil

	// A private checkpoint was taken at a batch of this replica's choosing, so it is neither voted for nor served.
	if current.private {
		if t := e.transfer; t == nil || t.own != current { // The transfer has ended in the meantime.
			current.release()
		}
		return nil
	}

	e.checkpoints = append(e.checkpoints, current)
	return current.state
}

// finishCheckpoint completes the digest in progress, if there is one, and returns what advanceDigest does.
func (e *Engine) finishCheckpoint() (s *message.State) {
	for e.hashing != nil {
		s = e.advanceDigest(merkle.NumBuckets)
	}
	return s
}

// releaseBelow releases the checkpoints below the stable one, except those that peers are fetching. Each peer holds
// its own lease on one checkpoint, so a faulty peer cannot displace another's. Checkpoints above the stable one are
// kept because they may become stable; the window limits their number.
func (e *Engine) releaseBelow(stable uint64) {
	for old := e.takeSuperseded(stable); old != nil; old = e.takeSuperseded(stable) {
		e.supersede(old, e.checkpoints[0], e.tick)
		e.expireLeases(e.tick)
	}
}
