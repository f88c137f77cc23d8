package replica

import (
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A replica must give the same answers after a restart as it did before. After a graceful stop, it applies the saved
// effects. After a crash, it has to execute the log again, and compares the results with the fingerprints that it wrote
// to the answer log before sending each answer.

// maxEffectSaves bounds the effects held in memory, as a multiple of saveBytes.
const maxEffectSaves = 4

// saveBytes returns the size at which the effects trigger an early save of the state.
func (r *Replica) saveBytes() int { return protocol.SaveBytes(r.cfg.HistoryBytes) }

// past holds a replica's records of the batches above its saved state. Only the executor uses it.
type past struct {
	app     *replay.Recorder
	answers *storage.AnswerLog
	earlier map[uint64]storage.Answers // earlier holds the answers of earlier runs that are yet to be compared.
	blocks  []uint64
	replied uint64 // replied is the last batch in which an earlier run answered a client.
	written uint64 // written is the last batch in the effects file, or 0 if there is none.

	// checked is set once the results of the replay at start-up have been compared with all the records on disk.
	checked bool
	// held is a state that has not been saved yet, because nothing has confirmed that it is correct.
	held *execution.PendingSave
}

// open reads the effects and the answers above the state at n.
func (p *past) open(d *disk, n uint64) (err error) {
	list, err := d.store.ReadEffects()
	if err != nil {
		d.r.log.Warn("cannot read all of the effects that were saved at the last stop; "+
			"this replica executes the rest again and compares the results", "err", err)
	}
	if len(list) > 0 {
		p.written = list[len(list)-1].N
	}
	p.app.Load(list, n)

	p.answers, p.earlier, err = d.store.OpenAnswers()
	p.skip(n)
	for batch, a := range p.earlier {
		if len(a.Blocks) > 0 {
			p.replied = max(p.replied, batch)
		}
	}
	return err
}

// skip forgets the earlier answers up to batch n, which this run will not execute.
func (p *past) skip(n uint64) {
	maps.DeleteFunc(p.earlier, func(batch uint64, _ storage.Answers) bool { return batch <= n })
}

// replay executes the batches of the log before the executor answers any query, and waits until the
// core has compared their checkpoints with its votes and certificates.
func (x *executor) replay() {
	var batches []consensus.Exec
	select {
	case batches = <-x.logged:
	case <-x.r.halted:
		return
	}

	for i := range batches {
		x.batchBegan = time.Now()
		x.Execute(new(batches[i]))

		// After a bulk load, the log may hold gigabytes, which must leave memory as the state grows.
		batches[i] = consensus.Exec{}
	}
	x.FinishCheckpoint()

	// The replayed checkpoints are already in the inbox, so the core has seen them by the time that judge runs.
	judged := make(chan struct{})
	judge := func() {
		x.r.judge()
		if x.r.core.Info().Status != message.Halted { // Otherwise the replica halts when this iteration ends.
			close(judged)
		}
	}

	if !x.r.inbox.put(driver.Item{From: driver.FromSelf, Run: judge}) {
		return
	}
	select {
	case <-judged:
	case <-x.stopped:
		return
	case <-x.r.halted:
		return
	}

	if d := x.r.disk; d != nil {
		d.past.checked = true
		d.proceed()
	}
}

// maxUnsavedWork is the time of execution after which the state is saved, however few and small the batches were.
const maxUnsavedWork = 30 * time.Second

// executed compares the results of a batch with those of an earlier run, or records them if the batch has not been
// executed before.
func (d *disk) executed(e *consensus.Exec, blocks []execution.Block) {
	past := &d.past
	r := d.r

	earlier, known := past.earlier[e.N]
	delete(past.earlier, e.N)
	if known && earlier.Batch != e.Digest {
		known = false
		r.log.Warn("an earlier run executed a different batch under this number, so its answers are lost: "+
			"the log is an old copy, or has lost its end", "n", e.N)
	}

	// Setting r.changed makes the replica withhold its results at once, beginning with the replies of this batch.
	if known {
		what := replay.ChangedAnswer(&earlier, r.exec.Engine, blocks)
		if what != "" && r.changed.CompareAndSwap(nil, &what) {
			// This server must not execute any of the answered batches again, so the state that replaces this one has
			// to include them all.
			n := max(e.N, past.replied)
			r.inbox.put(driver.Item{From: driver.FromSelf, Run: func() { r.core.Distrust(n) }})
		}
	} else {
		past.blocks = replay.AppendFingerprints(past.blocks[:0], r.exec.Engine, blocks)
		past.answers.Add(&storage.Answers{N: e.N, View: e.View, Batch: e.Digest, Blocks: past.blocks})
	}

	if e.Batch != nil {
		d.lag.executed(e.N, len(e.Batch.Body))
	}

	// The memory for effects is limited, and it takes a saved state to release them.
	if past.app.Fresh() >= r.saveBytes() {
		past.app.ResetFresh()
		r.exec.Engine.SaveSoon()
	}

	// After a crash, everything since the last save is executed again. Tiny operations can be expensive enough for that
	// to take hours.
	d.unsavedWork += time.Since(r.exec.batchBegan)
	if d.unsavedWork >= maxUnsavedWork {
		d.unsavedWork = 0
		r.exec.Engine.SaveSoon()
	}

	d.proceed()
}

// proceed performs the writes that were waiting for the state to be trusted. Results that are withheld are not
// recorded; otherwise, after one start with the wrong server, the correct server would appear to give wrong answers.
//
// A state replaces the one on disk only after a certificate has confirmed it, so that the replica can always roll back
// to a certified state. The exception is a replica that began a state transfer but then caught up by executing batches:
// its log may be gone by then, and the replica cannot vote until it has saved a newer state.
func (d *disk) proceed() {
	past := &d.past
	if !past.checked || d.r.withheld() != nil {
		return
	}

	if err := past.answers.Flush(); err != nil {
		d.r.diskFailed(err)
	}

	if past.held == nil {
		return
	}
	engine := d.r.exec.Engine
	confirmed := past.held.N() <= d.r.confirmed.Load()
	if confirmed || (engine.VoteAwaitsSave() && engine.Transferring() == 0) {
		d.commit(past.held)
		past.held = nil
	}
}

// save accepts a state, or a part of the history, that the engine has collected for saving. A state that this replica
// computed is held back until proceed releases it.
func (d *disk) save(s *execution.PendingSave) {
	if !s.HasState() || s.Fetched() {
		d.commit(s)
		return
	}

	d.past.held = s
	d.past.app.ResetFresh()
	d.unsavedWork = 0
	d.proceed()
}

// saved forgets the effects and answers of the batches up to n, which the state on disk now contains.
func (d *disk) saved(n uint64) {
	d.lag.saved(n)

	p := &d.past
	p.app.Release(n)
	err := p.answers.Release(n)

	// The effects file of the last stop is needed until the saved state covers its last batch.
	if err == nil && p.written != 0 && p.written <= n {
		p.written = 0
		err = d.store.WriteEffects(nil)
	}

	if err != nil {
		d.r.diskFailed(err)
	}
}

// installed is called when the certified state at n has replaced the replica's own. Until the new
// state is saved, a restart replays the old log, so the answers up to n stay on disk in any case.
func (d *disk) installed(n uint64) {
	past := &d.past
	past.skip(n)

	// The held state is unconfirmed, and may be the very state that was wrong.
	if past.held != nil {
		d.r.exec.Engine.Abandon(past.held)
		past.held = nil
	}

	switch {
	case d.r.changed.Load() != nil:
		// A transfer that was filling a gap in the log may have brought a state that is older than the
		// last answer. The batches above it must still give the answers of the earlier run.
		d.forget(max(n, past.replied))
	case d.r.distrust() != "":
		d.forget(n)
	}
	d.r.changed.Store(nil)
}

// forget discards what a wrong state has left behind: all effects, and the answers above batch n.
func (d *disk) forget(n uint64) {
	p := &d.past
	p.app.Release(math.MaxUint64)
	maps.DeleteFunc(p.earlier, func(batch uint64, _ storage.Answers) bool { return batch > n })

	p.written = 0
	err := p.answers.DropAbove(n)
	if err == nil {
		err = d.store.WriteEffects(nil)
	}
	if err != nil {
		d.r.diskFailed(err)
	}
}

// saveEffects is the last step of a stop, after the event loop and the executor have ended. If the
// replicas disagree, it saves only what is certified, so that a corrected server executes the rest.
// If this replica is known to be wrong, it leaves the effects of the previous stop in place.
func (d *disk) saveEffects() error {
	if d == nil || !d.past.checked || d.r.hasHalted() {
		return nil
	}

	verdict := d.r.core.Verdict()
	wrong := verdict.Diverged || d.r.changed.Load() != nil
	disputed := verdict.Disputed > 0 || verdict.Split > 0
	d.saveEvidence(wrong || disputed)

	last := uint64(math.MaxUint64)
	switch {
	case wrong:
		return nil
	case disputed:
		last = verdict.Confirmed
	}

	if err := d.store.WriteEffects(d.past.app.UpTo(last)); err != nil {
		return fmt.Errorf("replica %d could not save its state, so start it with the same server again: %w",
			d.r.o.Index, err)
	}
	return nil
}

// saveEvidence keeps all effects of a replica whose state is in doubt, so that Compare can tell where it diverged. If
// the state is not in doubt, it removes any such evidence. A failure is only logged, because the replica itself never
// needs the evidence.
func (d *disk) saveEvidence(inDoubt bool) {
	var err error
	if inDoubt {
		err = d.store.KeepDisputed(d.past.app.Effects())
	} else {
		err = d.store.DropDisputed()
	}
	if err != nil {
		d.r.log.Warn("cannot update the record of disputed batches, which the compare command reads", "err", err)
	}
}
