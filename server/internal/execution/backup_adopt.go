package execution

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// Adoption fills an empty engine with the state of another cluster. Digests depend on the cluster's id, so
// everything is hashed again.
type Adoption struct {
	e        *Engine
	clients  []*clienttable.Client
	frontier crypto.Frontier
}

// Adopt starts an adoption. The engine must not have executed anything.
func (e *Engine) Adopt() *Adoption { return &Adoption{e: e} }

// Add adds a piece, which must have passed PieceChecker.Add. The engine must not be used unless PieceChecker.Done
// has succeeded too.
func (a *Adoption) Add(p *Piece) error {
	e := a.e
	switch p.Component {
	case message.Application:
		return a.addBucket(int(p.Index), p.Data)
	case message.Clients:
		if len(a.clients) == e.cfg.MaxClients {
			return fmt.Errorf("there are more clients than max_clients allows, which is %d", e.cfg.MaxClients)
		}
		c, err := e.clients.DecodePiece(p.Data)
		a.clients = append(a.clients, c)
		return err
	default:
		// The new cluster's history tree continues from the peaks of the old one.
		r := crypto.NewReader(p.Data)
		a.frontier.Size = r.U64()
		for r.Len() > 0 && r.Err() == nil {
			a.frontier.Peaks = append(a.frontier.Peaks, r.Digest())
		}
		return r.Done()
	}
}

// addBucket adds the entries of bucket i. The system entries go last, because only they may exceed the limit of a
// bucket.
func (a *Adoption) addBucket(i int, piece []byte) error {
	merkle.SetRationing(a.e.store, false) // What fits into a ration depends on the order of the writes.

	var system [][2][]byte
	err := merkle.Entries(piece, func(key, value []byte) error {
		if merkle.IsMark(i, key) {
			system = append(system, [2][]byte{key, value})
		} else if !a.e.store.PutIn(i, key, value) {
			return fmt.Errorf("there is no room for the keys and values: max_state_bytes is %d", a.e.cfg.MaxStateBytes)
		}
		return nil
	})

	for _, m := range system {
		a.e.store.ForceMark(m[0], m[1])
	}
	return err
}

// Done completes the adoption of the state after batch s.N. The next batch to execute is s.N+1.
func (a *Adoption) Done(s *message.State) {
	e := a.e
	e.clients.Replace(a.clients)
	e.loadKeys()
	e.frontier = a.frontier
	e.lastN = s.N
	e.lastTimeUS = s.LastTimeUS
	e.checkpointN = s.N
	e.history.unsavedFrom = s.N + 1
}

// SavedHistoryBytes returns the size of the history on disk, as it counts towards HistoryKeep. The engine must have a
// disk.
func (e *Engine) SavedHistoryBytes() (bytes int64) {
	for _, h := range e.saver.disk.history {
		bytes += h.bytes
	}
	return bytes
}
