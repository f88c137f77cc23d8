package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// staged holds the pieces that have been fetched and verified. They take effect only once the state is complete.
type staged struct {
	buckets *merkle.Staged
	clients []*clienttable.Client // sorted by id; an element is nil while its client is missing
}

func newStaged(e *Engine) *staged { return &staged{buckets: merkle.NewStaged(e.store)} }

func (s *staged) drop() {
	for i := range merkle.NumBuckets {
		s.buckets.Drop(i)
	}
}

// stage queues wants for the pieces that are neither in this replica's state nor staged by an earlier fetch.
func (t *transfer) stage() {
	have := t.staged
	t.todo = slices.Grow(t.todo, merkle.NumBuckets+len(t.clientLeaves))

	for i := merkle.NumBuckets - 1; i >= 0; i-- {
		leaf, ok := have.buckets.Leaf(i)
		switch {
		case t.own.snapshot.Leaf(i) == t.leaves[i]:
			// The replica's own bucket is already correct, and must not be overwritten by one that was staged for an
			// earlier state.
			have.buckets.Drop(i)
		case ok && leaf == t.leaves[i]: // An earlier fetch has staged the bucket.
		case t.leaves[i].IsZero():
			_ = have.buckets.Put(i, t.leaves[i], nil) // An empty bucket needs no fetch and always verifies.
		default:
			t.todo = append(t.todo, want{component: message.Application, level: 0, index: uint32(i)})
		}
	}

	have.clients = t.own.clients.Match(t.clientLeaves, have.clients)
	for i := len(have.clients) - 1; i >= 0; i-- {
		if have.clients[i] == nil {
			t.todo = append(t.todo, want{component: message.Clients, level: 0, index: uint32(i)})
		}
	}

	t.pieces = len(t.todo) + len(t.waiting)
	if t.e.saver != nil {
		t.e.saver.keepFetched(have)
	}
}

// stagePiece verifies a piece and stages it. It returns the number of bytes that the source charged for the piece
// against the answer's limit; see Engine.difference.
func (t *transfer) stagePiece(w want, data []byte, difference bool) (size int, err error) {
	size = len(data)
	piece := fetchedPiece{bucket: int(w.index)}
	switch w.component {
	case message.Application:
		i := int(w.index)
		if difference {
			if data, err = merkle.Apply(t.bucket(i), data); err != nil {
				return 0, err
			}
			size = len(data)
		}
		err = t.staged.buckets.Put(i, t.leaves[i], data)
	case message.Clients:
		c := &t.staged.clients[w.index]
		leaf := t.clientLeaves[w.index]
		if difference {
			*c, err = t.own.clients.ParseDifference(leaf, data)
		} else {
			*c, err = t.e.clients.ParsePiece(leaf, data)
		}
		piece.client = *c
	case message.History:
		t.frontier, err = parseFrontier(t.e.cfg.Cluster, t.state.HistoryRoot, t.state.HistorySize, data)
		return size, err // The frontier is too small to be worth keeping across a restart.
	case message.Configuration:
		t.epochs, err = parseEpochs(&t.e.cfg, t.state, data)
		return size, err
	}

	if err == nil && t.e.saver != nil {
		t.e.saver.addFetched(t.state.N, piece, size)
	}
	return size, err
}

// install replaces this replica's state with the staged one in a single step, unless the replica has caught up in
// the meantime.
func (t *transfer) install() *Installed {
	e := t.e
	if e.reached() >= t.state.N {
		t.end() // The replica has caught up by executing batches.
		return &Installed{State: t.state, Overtaken: true}
	}

	// The replica may have executed more batches during the transfer. What was not fetched must therefore come from
	// t.own, with which the digests were compared, rather than from the current state.
	t.own.clients.Rewind(t.staged.clients, t.clientLeaves)

	if e.saver != nil {
		e.saver.abortSave(t.state.N)
		e.saver.endProgress()
	}

	t.staged.buckets.Install(t.own.snapshot)
	snapshot := e.store.Checkpoint()
	if e.store.Root() != t.state.AppRoot {
		panic("execution: the installed buckets do not have the verified root (a bug: please report it)")
	}

	// The history in memory must be consecutive, and the fetched state does not continue it.
	e.history.clear()
	installed := &checkpoint{state: t.state, snapshot: snapshot, frontier: t.frontier, epochs: t.epochs}
	e.replaceState(installed, t.staged.clients)

	// The log does not lead from the state on disk to the fetched one, so that is saved in full. No checkpoint is
	// reported until this save is durable.
	if e.saver != nil {
		e.saver.deferred = nil
		if installed.state.N > t.cert.N() { // The state is not certified yet, and may need this replica's vote.
			e.saver.deferred = []*message.State{installed.state}
		}
		e.saver.begin(installed, true)
	}

	if err := e.notifyRestored(); err != nil {
		panic(fmt.Sprintf("%v, although a quorum certified that state", err))
	}

	e.transfer = nil
	return &Installed{
		State: t.state, Windows: e.clients.Windows(), Next: installed.epochs.next, WakeUS: e.wakeUS(), Clock: e.clock(),
	}
}
