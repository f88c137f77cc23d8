package execution

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Loaded describes the state that Open found on disk.
type Loaded struct {
	N          uint64 // the last batch in the state, or 0 if there is no state
	LastTimeUS int64
	State      *message.State     // nil if there is no state
	Windows    []consensus.Window // the windows of all clients
	Next       *message.Epoch     // the epoch that has been ordered but has not begun, or nil
	WakeUS     int64              // see consensus.Executed.WakeUS
	Clock      consensus.Clock    // see consensus.Executed.Clock
	Fetched    int                // the number of pieces kept from an interrupted state transfer
}

// Restored describes the state to the consensus core.
func (l *Loaded) Restored() consensus.Restored {
	return consensus.Restored{
		N: l.N, LastTimeUS: l.LastTimeUS, Windows: l.Windows, Next: l.Next, WakeUS: l.WakeUS, Clock: l.Clock,
	}
}

// Open returns an engine that keeps its state in db and resumes from the state saved there. It verifies everything
// except the batches of the history, and returns an error that wraps ErrDamaged if it finds damage. The host must
// call TakeSave after each call to Execute or Advance.
func Open(c Config, sm statemachine.StateMachine, db StateStore) (*Engine, *Loaded, error) {
	e, err := load(c, sm, db)
	if err != nil {
		return nil, nil, err
	}
	return e.resume()
}

// resume prepares an engine that has been loaded for its next batch.
func (e *Engine) resume() (_ *Engine, loaded *Loaded, err error) {
	if err := e.CheckVersions(); err != nil {
		return nil, nil, err
	}

	loaded = &Loaded{}
	if e.lastN > 0 {
		loaded = &Loaded{
			N: e.lastN, LastTimeUS: e.lastTimeUS, State: e.checkpoints[0].state,
			Windows: e.clients.Windows(), Next: e.checkpoints[0].epochs.next, WakeUS: e.wakeUS(), Clock: e.clock(),
		}
	}

	if e.saver != nil {
		if loaded.Fetched, err = e.saver.loadFetched(); err != nil {
			return nil, nil, err
		}
		if err := e.saver.loadInventory(); err != nil {
			return nil, nil, err
		}
		e.saver.keepLogSegments()
		e.store.TrackUnsaved()
		e.history.unsavedFrom = e.lastN + 1
	}

	if len(e.changes.prefixes) > 0 {
		merkle.SetOrdered(e.store, e.changes.prefixes)
	}
	if err := e.notifyRestored(); err != nil {
		return nil, nil, err
	}
	return e, loaded, nil
}

// emptyEngine returns an engine that has no state and no disk.
func emptyEngine(c Config, sm statemachine.StateMachine) (*Engine, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	c.SaveBytes = cmp.Or(c.SaveBytes, defaultSaveBytes)
	c.HistoryKeep = cmp.Or(c.HistoryKeep, defaultHistoryKeep)

	e := &Engine{cfg: c, sm: sm, store: newStore(&c), run: batchRun{blocks: make(map[blockKey]int)}}
	e.changes = newChangeLog(sm)
	e.clients = clienttable.New(clienttable.Config{
		Params: &e.cfg.Params, Store: e.store, ResultCache: c.ResultCache, Remembers: c.Remembers,
	})
	e.loadKeys()
	e.history = history{limit: c.HistoryBytes, unsavedFrom: math.MaxUint64}
	e.history.clear()
	e.refiller = &Refiller{Cluster: c.Cluster, Self: int(c.Self), Store: historyStore{e}}
	return e, nil
}

// useDisk makes the engine keep its state in db, of which it assumes for now that it is empty.
func (e *Engine) useDisk(db StateStore) *saver {
	e.saver = &saver{e: e, db: db, headStart: int(e.cfg.Self % saveTurns)}
	e.saver.lost = func(_ uint64, err error) {
		if e.cfg.Lost != nil {
			e.cfg.Lost(err)
		}
	}
	return e.saver
}

// load creates an engine and, if db is not nil and holds a state, loads and verifies that state. The history is
// read only on demand, so that its size does not affect the time that startup takes.
func load(c Config, sm statemachine.StateMachine, db StateStore) (*Engine, error) {
	e, err := emptyEngine(c, sm)
	if db == nil || err != nil {
		return e, err
	}

	s := e.useDisk(db)
	pos, err := readPosition(&e.cfg, db)
	if pos == nil || err != nil {
		return e, err
	}

	// Both roots are computed afresh from the data, which also reveals rows that are missing or left over.
	if err := s.loadStore(pos.swept); err != nil {
		return nil, err
	}
	saved := &checkpoint{state: &pos.state, snapshot: e.store.Checkpoint(), frontier: pos.frontier, epochs: pos.epochs}
	if got := e.store.Root(); got != pos.state.AppRoot {
		return nil, damaged("the application's state after batch %d had root %s, but the data on disk has root %s",
			pos.state.N, pos.state.AppRoot.Hex(), got.Hex())
	}

	clients, err := s.loadClients(pos.nextID)
	if err != nil {
		return nil, err
	}
	leaves := make([]crypto.Digest, len(clients))
	for i, c := range clients {
		leaves[i] = c.Leaf()
	}
	if got := e.cfg.Cluster.MerkleRoot(leaves); got != pos.state.ClientsRoot {
		return nil, damaged("the client table after batch %d had root %s, but the data on disk has root %s",
			pos.state.N, pos.state.ClientsRoot.Hex(), got.Hex())
	}

	e.replaceState(saved, clients)
	e.executed = pos.executed
	s.disk = *pos
	s.startedAt = pos.state.N
	s.executed = pos.executed
	s.swept = pos.swept
	return e, nil
}

// loadStore reads the application's state, starting with the long values.
func (s *saver) loadStore(swept uint64) error {
	loader := merkle.NewLoader(s.e.store)

	// load scans a table in which every key must be size bytes long.
	load := func(table byte, size int, add func(bucket int, key, value []byte) error) error {
		return scanTable(s.db, table, func(key, value []byte) error {
			if len(key) != size {
				return damaged("the application's state has the malformed database key %x", key)
			}
			if err := add(bucketOfKey(key), key, value); err != nil {
				return damaged("application: %w", err)
			}
			return nil
		})
	}

	err := load(tableValues, 3+len(crypto.Digest{}), func(i int, key, value []byte) error {
		return loader.AddValue(i, crypto.Digest(key[3:]), value)
	})
	if err != nil {
		return err
	}

	err = load(tableBuckets, 3, func(i int, _, value []byte) error { return loader.AddBucket(i, value) })
	if err != nil {
		return err
	}

	if err := s.loadRows(loader, swept); err != nil {
		return err
	}
	if err := loader.Done(); err != nil {
		return damaged("application: %w", err)
	}
	return nil
}

// loadClients reads the clients. lastID is the highest id that a client on disk may have.
func (s *saver) loadClients(lastID uint64) (clients []*clienttable.Client, err error) {
	loader := s.e.clients.NewLoader(lastID)

	// load scans a table whose keys consist of the given number of integers.
	load := func(table byte, integers int, add func(key *crypto.Reader, value []byte) error) error {
		return scanTable(s.db, table, func(key, value []byte) error {
			if len(key) != 1+8*integers {
				return damaged("the client table has the malformed database key %x", key)
			}
			if err := add(new(crypto.NewReader(key[1:])), value); err != nil {
				return damaged("%w", err)
			}
			return nil
		})
	}

	err = load(tableClients, 1, func(key *crypto.Reader, entry []byte) error { return loader.AddEntry(key.U64(), entry) })
	if err != nil {
		return nil, err
	}
	err = load(tablePages, 2, func(key *crypto.Reader, page []byte) error {
		return loader.AddPage(key.U64(), key.U64(), page)
	})
	if err != nil {
		return nil, err
	}

	if clients, err = loader.Done(); err != nil {
		return nil, damaged("%w", err)
	}
	if len(clients) > s.e.cfg.mostClients() {
		return nil, fmt.Errorf(
			"execution: the saved state has %d clients, but the configuration allows only %d: "+
				"restore the previous max_clients on all replicas",
			len(clients), s.e.cfg.mostClients())
	}
	return clients, nil
}

// Summary describes the state that Inspect found.
type Summary struct {
	N              uint64
	State          *message.State // nil if there is no state
	Keys           int
	KeyBytes       int64 // the total size of the keys and values
	Clients        int
	History        []Range // the batches in the history; gaps are due to state transfers
	HistoryBatches int
	HistoryBytes   int64 // the total size of the batches' bodies
	Unproved       int   // the number of batches whose links do not lead to the state's history tree
}

// Range is the range of batches from First to Last, inclusive.
type Range struct{ First, Last uint64 }

// Inspect verifies the state in db as Open does, and also verifies every batch of the history, both by its checksums
// and against the state's history tree. If it returns no error, everything is intact. The data directory must not be in
// use by a replica.
func Inspect(c Config, db StateStore) (summary Summary, err error) {
	e, err := load(c, nil, db)
	if err != nil || e.lastN == 0 {
		return summary, err
	}

	summary.N = e.lastN
	summary.State = e.checkpoints[0].state
	summary.Clients = e.Clients()
	summary.Keys = e.store.Keys()
	summary.KeyBytes = int64(e.store.Size() - summary.Keys*merkle.EntryOverhead)

	var damage []error // the first error in each log segment, and the first in the database
	reported := make(map[uint64]bool)
	e.saver.lost = func(segment uint64, err error) {
		if !reported[segment] {
			damage = append(damage, err)
			reported[segment] = true
		}
	}

	if err := e.saver.loadInventory(); err != nil {
		return summary, err
	}
	linked := e.saver.held[archive.Proof]

	var audit archive.Audit
	var unlinked archive.Ranges
	err = e.saver.scan(0, e.lastN+1, true, func(x *LogEntry) bool {
		if k := len(summary.History) - 1; k >= 0 && summary.History[k].Last+1 == x.Header.N {
			summary.History[k].Last++
		} else {
			summary.History = append(summary.History, Range{First: x.Header.N, Last: x.Header.N})
		}

		record := e.record(x) // This call reports any damage to the outputs and the link.
		audit.Add(record)
		if n := x.Header.N; !record.Parts.Has(archive.Proof) && linked.Contains(n) {
			unlinked.Add(archive.Range{First: n, Last: n})
		}

		summary.HistoryBatches++
		summary.HistoryBytes += int64(x.Header.Bytes)
		return true
	})
	if err != nil {
		return summary, err
	}

	summary.Unproved = summary.HistoryBatches - int(audit.Finish(&e.frontier).Count())
	if len(audit.Altered) > 0 {
		damage = append(damage, alteredHistory(audit.Altered))
	}
	if len(unlinked) > 0 && len(damage) == 0 { // Without its link, an altered batch would pass for an old one.
		damage = append(damage, damagedHistory("batch %v has lost its link to the history tree", unlinked))
	}

	// A lookup reads only the newest file that has its key, so damage to an older one would go unnoticed. Nor does
	// loading read the obsolete rows.
	for _, table := range []byte{tableRows, tableLinks, tableOutputs, tablePosition} {
		if err := scanTable(db, table, func(_, _ []byte) error { return nil }); err != nil {
			return summary, err
		}
	}
	if err := errors.Join(damage...); err != nil {
		return summary, err
	}

	// Gaps within the history are normal after a state transfer, so only its two ends are compared with the position.
	var got, want Range
	if k := len(summary.History); k > 0 {
		got = Range{First: summary.History[0].First, Last: summary.History[k-1].Last}
	}
	if saved := e.saver.disk.history; len(saved) > 0 {
		want = Range{First: saved[0].first, Last: saved[len(saved)-1].last}
	}
	if got != want {
		return summary, damagedHistory("it holds batches %d to %d, but batches %d to %d were saved",
			got.First, got.Last, want.First, want.Last)
	}
	return summary, nil
}
