package execution

import (
	"cmp"
	"fmt"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/keytable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Config configures an Engine.
type Config struct {
	message.Params
	Self message.ReplicaID

	// Agreed holds the values that ConfigDigest covers, encoded like the settings of an epoch. The audit trail uses them
	// until the settings are first changed.
	Agreed []byte

	// HistoryBytes is the target size, in bytes, of the history in memory. Unsaved batches may exceed it.
	HistoryBytes int
	// ResultCache is the size, in bytes, of the cache of results that the client table no longer holds.
	ResultCache int
	// SaveBytes is the number of bytes of batches that are executed between two saves. Zero means 96 MiB.
	SaveBytes int
	// HistoryKeep is the maximum size, in bytes, of the history on disk. Zero means 1 GiB, and a negative value means
	// no limit.
	HistoryKeep int64

	// Remembers is set if the configuration's epoch began with a sealed or restored state from which no client had ever
	// been evicted. This cannot be deduced from the state, because MaxClients may have been lower in the past.
	Remembers bool

	// CheckRejoin reports whether a request to rejoin was signed with the replica's key. It must give the same answer
	// on all replicas. If it is nil, GroupView.SignedBy is used.
	CheckRejoin func(replica int, key crypto.PublicKey, g *request.GroupView) bool

	// Bodies is the write-ahead log, in which the history on disk leaves batch bodies. If it is nil, the history stores
	// all bodies itself.
	Bodies BodyLog
	// Lost, if not nil, is called for each batch that cannot be read back from the history on disk.
	Lost func(error)

	// Refilled, if not nil, is called when missing batches have been fetched from other replicas, or when their copies
	// cannot be verified.
	Refilled func(Refilled)
}

// maxReplyBytes is the upper limit for ReplyBytes, because a page stores the offsets of results in 32 bits.
const maxReplyBytes = 1 << 30

func (c *Config) check() error {
	switch {
	case c.ClientWindow < clienttable.PageSize || c.ClientWindow%clienttable.PageSize != 0:
		return fmt.Errorf("execution: the client window is %d, but must be a positive multiple of %d",
			c.ClientWindow, clienttable.PageSize)
	case c.MaxClients < 1:
		return fmt.Errorf("execution: max clients must be at least 1, got %d", c.MaxClients)
	case c.ReplyBytes < 0 || c.ReplyBytes > maxReplyBytes:
		return fmt.Errorf("execution: reply bytes per client is %d, but must be between 0 and %d",
			c.ReplyBytes, maxReplyBytes)
	case c.SaveBytes < 0:
		return fmt.Errorf("execution: the number of bytes between saves must not be negative, got %d", c.SaveBytes)
	case c.MaxStateBytes < 0:
		return fmt.Errorf("execution: the size limit of the state must not be negative, got %d", c.MaxStateBytes)
	case c.MaxCachedResult < 0:
		return fmt.Errorf("execution: max cached result must not be negative, got %d", c.MaxCachedResult)
	}
	return nil
}

// Engine executes committed batches in order and holds the state that results from them.
//
// An Engine owns the replicated state: the application's entries and timers, the client table, the frontier of
// the history tree and the epochs. It also owns the local state that supports them: the retained checkpoints, the
// history of executed batches, the save in progress and the state transfer in progress.
//
// # Concurrency
//
// An Engine has no locks, starts no goroutines and reads no clock; time enters only through Tick and the batches.
// All of its methods, including those that only answer queries, must be called from one goroutine at a time. In a
// running replica that is the executor (see driver.Executor). The application and the callbacks in Config run on
// the same goroutine. The one exception is PendingSave.Commit, which waits for the disk and is meant to be called
// from another goroutine.
//
// Digesting or saving a large state takes as long as hundreds of batches, so the engine does both incrementally,
// from copy-on-write snapshots. Each call to Execute does a share of the work, and while the host is idle it calls
// Advance for as long as HasWork reports true. Afterwards it calls TakeSave, commits any save that it gets, and
// reports success with Saved.
//
// # Invariants
//
//   - Batches are executed in sequence, without gaps. Only loading, fetching or adopting a state makes lastN jump.
//   - Execution is deterministic: the same batches produce the same state, results and digests on every replica.
//     Local settings, caches, ticks and the progress of saves never affect them.
//   - A request is executed at most once while its client is in the client table (protocol.md section 4.7).
//   - At most one digest is in progress. If the next checkpoint arrives first, Execute completes the old digest.
//   - The newest stable checkpoint and all later ones are retained, so that peers can fetch them.
//   - The state on disk is always that of a checkpoint, and a save replaces it atomically.
//   - A checkpoint is reported, and so voted for, only if this replica's saved state and write-ahead log suffice to
//     restore it (see saver.lacksRequired).
//   - A fetched state replaces the engine's own all at once, and only after every piece has been verified.
type Engine struct {
	cfg Config
	sm  statemachine.StateMachine

	// The state after batch lastN.
	store      *merkle.Store
	clients    *clienttable.Table
	keys       *keytable.Table // the idempotency keys
	frontier   crypto.Frontier // the frontier of the history tree
	lastN      uint64
	lastTimeUS int64
	executed   uint64 // the number of operations executed, not counting duplicates
	epochs     epochs
	latest     cachedParams // see latestParams
	leavers    []int        // the replicas that epochs.now lists as rules.Leaving, unless it is nil

	keyHost *keyHost

	run       batchRun // the working memory for the batch being executed
	out       Output   // the output of that batch
	history   history
	changes   changeLog
	watch     stopwatch
	announced digestIndex
	refiller  *Refiller

	readBuffer []byte     // holds the result of the last read
	unchanged  quietRange // the latest batches that left the application's state as it was

	checkpointList // the checkpoints from the last stable one on
	lender         // the older checkpoints that peers are fetching
	fetcher        // this replica's own state transfer

	saver *saver // nil if the state is kept only in memory
	tick  uint64 // the highest tick passed to Tick
}

// New returns an engine with an empty state that is kept only in memory. Use Open for an engine that saves its state.
func New(c Config, sm statemachine.StateMachine) (*Engine, error) {
	e, _, err := Open(c, sm, nil)
	return e, err
}

// newStore returns an empty store with the size limit that all replicas agree on.
func newStore(c *Config) *merkle.Store {
	s := merkle.New(c.Cluster)
	s.SetLimit(limitOf(c))
	return s
}

func limitOf(c *Config) int { return cmp.Or(c.MaxStateBytes, math.MaxInt) }

// replaceState switches the engine to the verified state of checkpoint c. The caller has already replaced the
// application's keys and values.
func (e *Engine) replaceState(c *checkpoint, clients []*clienttable.Client) {
	// The snapshots of the old state are no longer valid, so peers cannot go on fetching them.
	e.leased = nil
	e.offer = nil
	e.discardedTo = 0
	e.changes.past = recentPast{}

	e.frontier = c.frontier.Clone()
	e.lastN = c.state.N
	e.lastTimeUS = c.state.LastTimeUS

	// The checkpoint at a boundary describes the epoch that ends there, but the engine continues in the next one.
	e.epochs = c.epochs
	e.epochs.endAt(e.lastN)
	e.adoptParams()

	e.clients.Replace(clients)
	e.loadKeys()
	c.clients = e.clients.BeginVersion()
	e.checkpointList = checkpointList{checkpoints: []*checkpoint{c}, checkpointN: c.state.N}
}

// notifyRestored passes the state to the application, if it implements Restorer.
func (e *Engine) notifyRestored() error {
	// If the versions are not supported, the replica is about to halt, and the application must not see the state.
	if r, ok := e.sm.(statemachine.Restorer); ok && e.CheckVersions() == nil {
		if err := r.Restored(e.lastN, e.appState()); err != nil {
			return fmt.Errorf("execution: the application refuses the state at %d: %w", e.lastN, err)
		}
	}
	return nil
}
