package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
	"github.com/pbft-go/pbft/server/statemachine"
)

// disk is the replica's open data directory.
type disk struct {
	r     *Replica
	dir   string
	store *storage.Storage
	w     *storage.Writer
	// lost is set once damage to the history has been logged, until all of it has been repaired.
	lost atomic.Bool
	// check is set when a file of the history has been lost. It triggers a scan of the history for missing batches.
	check atomic.Bool

	past    past
	present func() error // present fails once dir no longer leads to the open data.

	unsavedWork time.Duration // unsavedWork is how long batches have taken since the last save. The executor owns it.
	lag         saveLag

	opened  atomic.Bool           // opened is set once the replica has begun to rely on this data.
	failure atomic.Pointer[error] // failure is the latest error that the state's database reported, or nil.

	saving sync.Mutex // saving is held while the state is being written.
	closed bool       // closed is guarded by saving.
}

// buildMemory creates the core and the engine for a replica that keeps no data.
func (r *Replica) buildMemory(sm statemachine.StateMachine) (engine *execution.Engine, err error) {
	c := r.coreConfig(sm)
	c.Fresh = true
	c.Invited = c.Invited || r.waitsAlone()
	if err := r.requireFirstState(&c, "memory"); err != nil {
		return nil, err
	}

	r.provisional = c.Invited
	r.awaitOlderRules()
	r.core, err = consensus.New(c, c.Sign)
	if err != nil {
		return nil, err
	}

	return execution.New(setup.Engine(r.cfg, r.o.Index), &guardedReader{hosted: r.host(sm), log: r.log})
}

// buildDurable creates the core and the engine from the data directory. Damaged data is treated as lost: the replica
// sets it aside, starts empty and rejoins.
func (r *Replica) buildDurable(sm statemachine.StateMachine) (*execution.Engine, error) {
	dir := r.dir
	engine, err := r.openData(dir, sm)

	// The directory was created with other settings, but never used, so it can begin again with those of the file.
	if errors.Is(err, errBlank) {
		r.disk.close()
		if err := r.reclaim(); err != nil {
			return nil, err
		}
		engine, err = r.openData(dir, sm)
	}

	// A replica without peers has nobody to fetch the state from, so its damaged data stays in place.
	if _, damaged := errors.AsType[*file.DamageError](err); !damaged || len(r.cfg.Nodes) == 1 {
		return engine, err
	}

	r.disk.close()
	aside, failed := storage.SetAside(dir)
	if failed != nil {
		return nil, errors.Join(err, failed)
	}
	r.log.Error("the data is damaged; this replica will start without it and rejoin, but the disk should be replaced",
		"err", err, "moved_to", aside)
	return r.openData(dir, sm)
}

// openData opens a data directory and restores the core and the engine from it.
func (r *Replica) openData(dir string, sm statemachine.StateMachine) (engine *execution.Engine, err error) {
	began := time.Now()
	app := replay.NewRecorder(r.host(sm), maxEffectSaves*r.saveBytes())
	d := &disk{r: r, dir: dir, past: past{app: app}}
	r.disk = d

	d.store, err = storage.Open(storage.Options{
		Dir: dir, Limits: setup.Limits(r.cfg), Logger: r.log, Failed: d.stateFailed, Nodes: r.file.Nodes,
		Identity: *r.identity(r.cfg), Expendable: execution.Expendable, Lost: r.fileLost,
	})
	if err != nil {
		return nil, err
	}

	// The saved state is loaded first, because the log is replayed on top of it.
	engineConfig := setup.Engine(r.cfg, r.o.Index)
	engineConfig.Lost = r.batchLost
	engineConfig.Refilled = r.historyRefilled
	engineConfig.Bodies = d.store.Bodies
	engineConfig.Remembers = storage.Remembers(dir, r.cfg.Digest())
	engine, loaded, err := execution.Open(engineConfig, &guardedReader{hosted: d.past.app, log: r.log}, d.store.State)
	if err != nil {
		return nil, setup.StateError(dir, err)
	}

	// If history_keep was lowered to relieve a full disk, the space must be freed before the log needs any.
	if err := engine.TrimHistory(); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}

	if err := r.beginEpoch(d.store, loaded.State); err != nil {
		return nil, err
	}

	// Data that was set aside shows that the cluster has run, so the replica must wait for the others' state.
	// Otherwise, a cluster whose disks were all damaged would start afresh with an empty one.
	coreConfig := r.coreConfig(sm)
	coreConfig.SetAside = storage.HasAside(dir)
	coreConfig.Invited = coreConfig.Invited || coreConfig.SetAside

	if loaded.N == 0 {
		if err := r.requireFirstState(&coreConfig, dir); err != nil {
			return nil, err
		}
	}

	// Replaying restores the core's view and votes. The committed batches are executed later, in executor.replay.
	recovery, err := consensus.NewRecovery(coreConfig, coreConfig.Sign, loaded.Restored())
	if err != nil {
		return nil, err
	}
	log, err := d.store.Replay(recovery.Take)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	if err := storage.CheckContinuity(dir, recovery); err != nil {
		return nil, errors.Join(err, log.Close())
	}

	r.core = recovery.Replica()
	r.loaded = loaded.State
	position := recovery.Position()
	r.provisional = !position.Joined && coreConfig.Invited
	if err := r.checkData(position, loaded.N); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	if err := d.past.open(d, loaded.N); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir, err), log.Close())
	}

	if position.Saved > loaded.N {
		r.log.Warn(setup.LostSave(position.Saved, loaded.N), "dir", dir)
	}

	// If a quorum has lost its data and begun again, this may be the only good copy. The core must then halt instead of
	// replacing it.
	r.core.GuardPast(engine.Committed(r.o.Index, loaded.N, loaded.N, 1))

	if err := d.startWriting(log, loaded.N, position); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	r.log.Info("data directory opened",
		"dir", dir, "new", d.store.New, "sync", d.store.Sync(), "took", time.Since(began).Round(time.Millisecond),
		"view", position.View, "low_watermark", position.LowWatermark, "state", loaded.N, "committed", position.LastCommitted)

	// The flag is set before the check, so that a concurrent failure is either found here or halts the replica.
	d.opened.Store(true)
	if err := d.failure.Load(); err != nil {
		return nil, *err
	}
	return engine, nil
}

// startWriting hands the log to a writer.
func (d *disk) startWriting(log *wal.Log, saved uint64, at consensus.Position) (err error) {
	r := d.r
	if err := r.dropSpentMark(at); err != nil {
		return fmt.Errorf("data directory %s: %w", d.dir, err)
	}
	r.noteDisk()

	if d.present, err = d.store.WatchPresence(); err != nil {
		return err
	}

	d.w = storage.NewWriter(log, saved, at, storage.WriterOptions{
		Durable: func(k consensus.PersistID) {
			r.noteDurable(k)
			r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDurable, K: k}})
		},
		Failed: r.diskFailed, Synced: d.synced, Working: r.writing.run,
	})
	return nil
}

// checkPresence halts the replica if its data is no longer where the next start will look for it.
func (d *disk) checkPresence() {
	if err := d.present(); err != nil {
		d.r.halt(fmt.Sprintf("the data directory %s, or a part of it, was deleted, moved, replaced or unmounted while in "+
			"use: %v. Put the original back and start the replica. If it is gone, start the replica with an empty "+
			"directory, and it will rejoin (docs/operations.md)", d.dir, err))
	}
}

// stateFailed halts the replica after an error in the saved state. While the data is still being opened it only records
// the error, because the replica can then set the data aside and continue.
func (d *disk) stateFailed(err error) {
	d.failure.Store(&err)
	if d.opened.Load() {
		d.r.diskFailed(err)
	}
}

// diskFailed halts the replica. After a failed write or sync nothing is known about the
// content of the disk, and the replica could contradict a vote that it sent.
func (r *Replica) diskFailed(err error) {
	r.halt(fmt.Sprintf("the disk failed, so this replica no longer takes part: %v", err))
}

// historyLost logs that part of the history is no longer readable. The protocol does not need it, so the replica
// continues.
func (r *Replica) historyLost(err error) {
	r.disk.lost.Store(true)
	r.log.Error("some old batches on the disk are damaged; this replica will fetch them from the others",
		"err", err)
}

// fileLost logs the loss of a database file and schedules a scan of the history. The damage may have been found by a
// compaction, in which case nothing has tried to read the affected batches yet.
func (r *Replica) fileLost(err error) {
	r.historyLost(err)
	r.disk.check.Store(true)
}

// batchLost logs the loss of a single batch, unless damage has been logged already.
func (r *Replica) batchLost(err error) {
	// An audit may have withdrawn batches that searches have read. Nothing is searched before the executor exists.
	if r.exec != nil {
		r.exec.finder.Forget()
	}

	if !r.disk.lost.Load() {
		r.historyLost(err)
	}
}

// historyRefilled logs the outcome of an attempt to fetch lost batches from the other replicas.
func (r *Replica) historyRefilled(x execution.Refilled) {
	level := slog.LevelInfo
	text := "old batches were fetched from other replicas"
	if !x.Found {
		level = slog.LevelWarn
		text = "some old batches have too few copies to be verified; this replica will keep trying"
	}

	r.log.Log(context.Background(), level, text, "first", x.First, "last", x.Last, "batches", x.Batches, "left", x.Left)
	if x.Found && x.Left == 0 {
		r.disk.lost.Store(false) // any further damage is worth logging again
	}
}

// commit writes a state that the engine has collected, once the records that led to it are durable. Unless the save is
// urgent, it also waits until the state's checkpoint is stable.
func (d *disk) commit(p *execution.PendingSave) {
	n := p.N()
	if p.Urgent() {
		n = 0
	}
	d.w.After(n, func() {
		d.saving.Lock()
		defer d.saving.Unlock()
		if d.closed {
			return
		}

		if err := p.Commit(); err != nil {
			d.r.diskFailed(fmt.Errorf("state: %w", err))
			return
		}

		// Only now that the state is on disk may the log, the effects and the answers that it covers be released.
		d.r.exec.do(func() {
			e := d.r.exec.Engine
			e.Saved(p)
			d.w.Saved(e.SavedN())
			if p.HasState() {
				d.saved(p.N())
			}
		})
	})
}

// close writes any pending records and closes the directory. The event loop and the executor must have stopped.
func (d *disk) close() {
	if d == nil {
		return
	}
	if d.w != nil {
		d.w.Close()
	}

	d.saving.Lock()
	defer d.saving.Unlock()
	d.closed = true

	var err error
	if answers := d.past.answers; answers != nil {
		err = answers.Close()
		d.past.answers = nil
	}
	if err := errors.Join(err, d.store.Close()); err != nil {
		d.r.log.Error("cannot close the data directory", "err", err)
	}
}

// coreConfig returns the configuration of this replica's core, including what it needs in order to rejoin.
func (r *Replica) coreConfig(sm statemachine.StateMachine) consensus.Config {
	c := setup.Core(r.cfg, r.o.Index)
	r.useKey(&c, r.key)
	c.Cheap = apps.Cheap(sm)
	c.Overtakes = apps.Overtakes(sm)
	c.Nonce = rand.Uint64() | 1 // With a nonce of 0, the core would never ask to rejoin.

	c.Reconfigure = r.reconfigure
	c.File = config.EncodeValues(r.cfg.Shared())

	// Nobody could give a state to a replica without peers. If it has no data, see waitsAlone.
	c.Invited = !r.mayFound() && c.N > 1
	return c
}
