package execution

import (
	"fmt"
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file reads a database that somebody else has supplied. A database holds much that no certificate covers: the
// history, its inventory, fetched pieces, counters, obsolete rows and any further keys. Instead of checking each of
// these, an engine takes only what the state's digest covers, and saves that afresh.

// OpenCopy is like Open, but loads the state from one database, and saves it to another, which must be empty. The
// engine has no history. The save is in progress when OpenCopy returns.
//
// Everything in the engine matches Loaded.State, which the caller must compare with a certificate.
func OpenCopy(c Config, sm statemachine.StateMachine, from, to StateStore) (*Engine, *Loaded, error) {
	e, err := load(c, sm, from)
	if err != nil {
		return nil, nil, err
	}
	if err := e.checkSettings(&c); err != nil {
		return nil, nil, err
	}

	e.useDisk(to)
	e.executed = 0
	e.clients.ForgetDisk()

	e, loaded, err := e.resume()
	if err == nil && loaded.N > 0 {
		e.saver.begin(e.checkpoints[0], true)
	}
	return e, loaded, err
}

// checkSettings returns an error unless the digest of the state that has been loaded covers the engine's epochs and
// settings. c is the configuration with which it was loaded.
func (e *Engine) checkSettings(c *Config) error {
	if e.lastN == 0 {
		return nil
	}

	saved := e.checkpoints[0]
	if _, err := parseEpochs(c, saved.state, saved.epochs.append(nil)); err != nil {
		return damaged("%w", err)
	}

	// An epoch without settings of its own uses those of the configuration.
	want := saved.state.ConfigDigest
	if now := e.epochs.now; now != nil {
		want = now.Config
	}
	if e.cfg.ConfigDigest != want {
		return damaged("the settings in the data directory are not those of the state")
	}
	return nil
}

// SavedRecords is like Engine.Records, for the whole history in a database whose state need not be loaded. It checks
// only checksums and digests, so the caller must prove the records that it has not executed itself. The sequence ends
// early if the database cannot be read.
func SavedRecords(c Config, db StateStore, bodies bool) (iter.Seq[*archive.Record], error) {
	e, err := emptyEngine(c, nil)
	if err != nil {
		return nil, err
	}

	pos, err := readPosition(&e.cfg, db)
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	if s := e.useDisk(db); pos != nil {
		s.disk = *pos
	}
	return e.Records(1, archive.MaxBatch, bodies), nil
}

// HistoryTree returns the peaks of the history tree after the last executed batch.
func (e *Engine) HistoryTree() crypto.Frontier { return e.frontier.Clone() }
