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
	"github.com/pbft-go/pbft/internal/replica/apps"
	"github.com/pbft-go/pbft/internal/replica/replay"
	"github.com/pbft-go/pbft/internal/replica/setup"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/storage"
	"github.com/pbft-go/pbft/server/storage/file"
	"github.com/pbft-go/pbft/server/storage/wal"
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

	past     past
	founding founding
	present  func() error // present fails once dir no longer leads to the open data.

	opened  atomic.Bool           // opened is set once the replica has begun to rely on this data.
	failure atomic.Pointer[error] // failure is the latest error that the state's database reported, or nil.

	saving sync.Mutex // saving is held while the state is being written.
	closed bool       // closed is guarded by saving.
}

// buildMemory creates the core and the engine for a replica without a data directory.
func (r *Replica) buildMemory(sm statemachine.StateMachine) (engine *execution.Engine, err error) {
	c := r.coreConfig(sm)
	c.Fresh = true
	if err := r.requireFirstState(&c, "memory"); err != nil {
		return nil, err
	}
	r.core, err = consensus.New(c, c.Sign)
	if err != nil {
		return nil, err
	}
	return execution.New(setup.Engine(r.cfg, r.o.Index), &guardedReader{hosted: r.host(sm), log: r.log})
}

// buildDurable creates the core and the engine from the data directory. Damaged data is treated as lost: the replica
// sets it aside, starts empty and rejoins.
func (r *Replica) buildDurable(sm statemachine.StateMachine) (*execution.Engine, error) {
	if err := r.checkAnyData(); err != nil {
		return nil, err
	}
	dir := r.dir
	engine, err := r.openData(dir, sm)
	if errors.Is(err, errBlank) {
		r.disk.close()
		if err := r.reclaim(); err != nil {
			return nil, err
		}
		engine, err = r.openData(dir, sm)
	}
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
	if d.store, err = storage.Open(storage.Options{
		Dir: dir, Limits: setup.Limits(r.cfg), Logger: r.log, Failed: d.stateFailed, Nodes: r.file.Nodes,
		Identity: *r.identity(r.cfg), Expendable: execution.Expendable, Lost: r.fileLost,
	}); err != nil {
		return nil, err
	}
	of := setup.Engine(r.cfg, r.o.Index)
	of.Lost = r.batchLost
	of.Refilled = r.historyRefilled
	of.Bodies = d.store.Bodies
	of.Remembers = storage.Remembers(dir, r.cfg.Digest())
	engine, loaded, err := execution.Open(of, &guardedReader{hosted: d.past.app, log: r.log}, d.store.State)
	if err != nil {
		return nil, setup.StateError(dir, err)
	}
	if err := engine.TrimHistory(); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	if err := r.beginEpoch(d.store, loaded.State); err != nil {
		return nil, err
	}
	c := r.coreConfig(sm)
	c.SetAside = storage.HasAside(dir)
	// Without this, a cluster whose disks were all damaged would start afresh with an empty state.
	c.Invited = c.Invited || c.SetAside
	if loaded.N == 0 {
		if err := r.requireFirstState(&c, dir); err != nil {
			return nil, err
		}
	}
	y, err := consensus.NewRecovery(c, c.Sign, loaded.Restored())
	if err != nil {
		return nil, err
	}
	log, err := d.store.Replay(y.Take)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	if err := storage.CheckContinuity(dir, y); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	r.core = y.Replica()
	r.loaded = loaded.State
	at := y.Position()
	if err := r.checkData(at, loaded.N); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	if err := d.past.open(d, loaded.N); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir, err), log.Close())
	}
	if at.Saved > loaded.N {
		r.log.Warn(setup.LostSave(at.Saved, loaded.N), "dir", dir)
	}
	r.core.GuardPast(engine.Committed(r.o.Index, loaded.N, loaded.N, 1))
	if err := d.startWriting(log, loaded.N, at); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	r.log.Info("data directory opened",
		"dir", dir, "new", d.store.New, "sync", d.store.Sync(), "took", time.Since(began).Round(time.Millisecond),
		"view", at.View, "low_watermark", at.LowWatermark, "state", loaded.N, "committed", at.LastCommitted)
	d.opened.Store(true)
	if err := d.failure.Load(); err != nil {
		return nil, *err
	}
	return engine, nil
}

// startWriting hands the log to a writer, unless the replica must not run on this data.
func (d *disk) startWriting(log *wal.Log, saved uint64, at consensus.Position) (err error) {
	r := d.r
	if err := r.checkFounding(at); err != nil {
		return err
	}
	if d.present, err = d.store.WatchPresence(); err != nil {
		return err
	}
	d.w = storage.NewWriter(log, saved, at, storage.WriterOptions{
		Durable: func(k consensus.PersistID) {
			d.noteDurable(k)
			r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDurable, K: k}})
		},
		Failed: r.diskFailed, Synced: r.syncs.observe, Working: r.writing.run,
	})
	return nil
}

// checkPresence halts the replica if its data is no longer where the next start will look for it.
func (d *disk) checkPresence() {
	if err := d.present(); err != nil {
		d.r.halt(fmt.Sprintf("the data directory %s, or a part of it, was deleted, moved, replaced or unmounted while in "+
			"use: %v. Put the original back and start the replica. If it is gone, start the replica with an empty "+
			"directory, and it will rejoin (docs/disks.md)", d.dir, err))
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
	c.Cheap, c.Overtakes = apps.Cheap(sm), apps.Overtakes(sm)
	c.Nonce = rand.Uint64() | 1
	c.Reconfigure = r.reconfigure
	c.File = config.EncodeValues(r.cfg.Shared())
	c.Invited = r.file.ClusterState == config.Existing
	return c
}
