package execution

import (
	"cmp"
	"fmt"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Config configures an Engine.
type Config struct {
	message.Params
	Self message.ReplicaID

	HistoryBytes int   // bytes of executed bodies kept in memory
	ResultCache  int   // bytes of recent results kept in memory, for clients that ask late
	SaveBytes    int   // bytes executed from one saved state to the next; 0: 96 MiB
	HistoryKeep  int64 // bytes of executed bodies kept on disk; 0: 1 GiB, negative: all

	// Remembers reports that no client had been evicted when the epoch of the configuration began with a
	// sealed or restored state. That state cannot tell, because MaxClients may have been lower before.
	Remembers bool

	// CheckRejoin reports whether the holder of a replica's key has signed a request to rejoin. All
	// replicas must agree. nil: by GroupView.SignedBy.
	CheckRejoin func(replica int, key crypto.PublicKey, g *request.GroupView) bool

	Bodies BodyLog     // nil: the history on disk has all bodies itself
	Lost   func(error) // is called for each batch that the history on disk has lost, or nil

	Refilled func(Refilled) // is called when the fate of lost batches is known, or nil
}

// maxReplyBytes bounds ReplyBytes: the offset of a result has 32 bits.
const maxReplyBytes = 1 << 30

func (c *Config) check() error {
	switch {
	case c.ClientWindow < pageSize || c.ClientWindow%pageSize != 0:
		return fmt.Errorf("execution: client window %d, allowed are positive multiples of %d", c.ClientWindow, pageSize)
	case c.MaxClients < 1:
		return fmt.Errorf("execution: max clients %d, at least 1 is needed", c.MaxClients)
	case c.ReplyBytes < 0 || c.ReplyBytes > maxReplyBytes:
		return fmt.Errorf("execution: %d reply bytes per client, allowed are 0 to %d", c.ReplyBytes, maxReplyBytes)
	case c.SaveBytes < 0:
		return fmt.Errorf("execution: a save every %d bytes, it must not be negative", c.SaveBytes)
	case c.MaxStateBytes < 0:
		return fmt.Errorf("execution: a state of at most %d bytes, it must not be negative", c.MaxStateBytes)
	case c.MaxCachedResult < 0:
		return fmt.Errorf("execution: max cached result %d bytes, it must not be negative", c.MaxCachedResult)
	}
	return nil
}

// Engine executes batches and has the state that they lead to.
type Engine struct {
	cfg Config
	sm  statemachine.StateMachine

	// The state after batch lastN.
	store      *merkle.Store
	clients    *clientTable
	frontier   crypto.Frontier // of the history tree
	lastN      uint64
	lastTimeUS int64
	executed   uint64 // operations, without duplicates
	epochs     epochs

	run       batchRun // the batch that is being executed
	out       Output   // of it
	history   history
	announced digestIndex

	readBuffer []byte // of the last read

	checkpoints []*checkpoint // complete ones, from the last stable one on, oldest first
	hashing     *checkpoint   // the newest one while its digest is in progress, without two roots, or nil
	hashPiece   int           // buckets of it to digest with each batch
	checkpointN uint64        // number of the one that was begun last
	saver       *saver        // nil: the state is in memory only

	tick uint64 // of the last call of Tick

	// For peers that fetch a state.
	leased      []*checkpoint // that are older than the stable one, and still fetched
	leases      []lease       // by peer
	offer       *checkpoint   // see serveManifest, or nil
	searchedAt  uint64        // tick at which a peer last looked for a state, plus one; 0: never
	cachedPiece cachedPiece

	discardedTo  uint64    // the oldest state that may replace this one, if it is wrong; else 0
	transfer     *transfer // that replaces this state by one of other replicas, or nil
	fetched      *staged   // by an earlier process, for the next transfer; or nil
	received     uint64    // bytes of other replicas' states
	sourceErrors []error
}

// New makes an engine with an empty state, which it keeps in memory only. One of Open saves it.
func New(c Config, sm statemachine.StateMachine) (*Engine, error) {
	e, _, err := Open(c, sm, nil)
	return e, err
}

// Store is the state of an application that runs without a replica, as in its tests.
type Store struct{ *merkle.Store }

// NewStore returns an empty store that may grow without a limit.
func NewStore(c crypto.ClusterID) *Store { return &Store{merkle.New(c)} }

// newStore returns an empty store with the limit that all replicas have.
func newStore(c *Config) *merkle.Store {
	s := merkle.New(c.Cluster)
	s.SetLimit(limitOf(c))
	return s
}

func limitOf(c *Config) int { return cmp.Or(c.MaxStateBytes, math.MaxInt) }

// replaceState replaces all but the application's state by a verified one, whose checkpoint is c.
func (e *Engine) replaceState(c *checkpoint, clients []*client) {
	e.leased, e.offer, e.hashing, e.discardedTo = nil, nil, nil, 0
	e.frontier = c.frontier.Clone()
	e.lastN, e.lastTimeUS, e.checkpointN = c.state.N, c.state.LastTimeUS, c.state.N
	e.epochs = c.epochs
	e.epochs.endAt(e.lastN)
	e.adoptParams()
	e.clients.replace(clients)
	c.clients = e.clients.beginVersion()
	e.checkpoints = []*checkpoint{c}
}

// notifyRestored passes the state to the application, if it implements Restorer.
func (e *Engine) notifyRestored() error {
	if r, ok := e.sm.(statemachine.Restorer); ok && e.CheckVersions() == nil { // Otherwise the replica is about to halt.
		if err := r.Restored(e.lastN, e.appState()); err != nil {
			return fmt.Errorf("execution: the application refuses the state at %d: %w", e.lastN, err)
		}
	}
	return nil
}
