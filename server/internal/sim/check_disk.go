package sim

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// The checker tracks the durable records of each replica. Every vote that a replica sends must have a durable
// record, and a restart must bring all such records back.

// durableState summarises a replica's durable records. R4 to R9 refer to section 5.1 of protocol.md.
type durableState struct {
	records map[recordKey]crypto.Digest
	// bodies is the set of batches whose bodies have been written, including writes that are not durable yet.
	bodies map[crypto.Digest]bool
	// seen has a bit for each peer from which the replica has recorded a vote (R8).
	seen uint64
	// stable is the sequence number of the latest stable checkpoint (R7).
	stable uint64
	// view is the highest view that the replica has entered (R5).
	view uint64
	// viewChange is the highest view that the replica has asked for (R4) or entered.
	viewChange uint64
	// mustNotVote means that the replica lost votes, or entered the epoch without the right to vote and has not
	// joined since (R8).
	mustNotVote bool
	// lostVotes means that the replica has recorded a loss of votes, and has not rejoined since (R8).
	lostVotes bool
	// saved is the sequence number of the saved state (R9).
	saved uint64
	// epoch is the proof of the recorded epoch, or nil in the first epoch (R8).
	epoch       *message.EpochStart
	epochRecord consensus.Record
}

func newDurableState() durableState {
	return durableState{records: map[recordKey]crypto.Digest{}, bodies: map[crypto.Digest]bool{}}
}

// beginEpoch applies the record of a new epoch, and forgets the views of the previous one.
func (l *durableState) beginEpoch(r *consensus.Record) {
	l.epochRecord = *r
	l.epoch = r.Msg.(*message.EpochStart)
	l.view = 0
	l.viewChange = 0
	l.mustNotVote = !r.Selected
	l.lostVotes = l.lostVotes && !r.Selected
	l.stable = max(l.stable, r.N)
	maps.DeleteFunc(l.records, func(k recordKey, _ crypto.Digest) bool {
		switch k.kind {
		case consensus.RecViewChange, consensus.RecNewView, consensus.RecStarted, consensus.RecJoined, consensus.RecLost:
			return true
		}
		return false
	})
}

// recordKey identifies a record.
type recordKey struct {
	kind    consensus.RecordKind
	view, n uint64
}

// add updates the state with a record that has become durable.
func (l *durableState) add(r *consensus.Record) {
	key := recordKey{kind: r.Kind, view: r.View, n: r.N}
	d := r.Digest
	switch r.Kind {
	case consensus.RecCheckpoint, consensus.RecCommitted:
		key.view = 0
	case consensus.RecStable:
		l.stable = max(l.stable, r.N)
	case consensus.RecViewChange:
		key.n = 0
		d = crypto.Digest{}
		l.viewChange = max(l.viewChange, r.View)
	case consensus.RecNewView:
		key.n = 0
		d = r.Msg.(*message.NewView).DecisionDigest
		l.view = max(l.view, r.View)
		l.viewChange = max(l.viewChange, r.View)
	case consensus.RecSeen:
		l.seen |= 1 << r.Replica
	case consensus.RecLost:
		l.mustNotVote = true
		l.lostVotes = true
	case consensus.RecJoined:
		l.mustNotVote = l.lostVotes
	case consensus.RecEpoch:
		l.beginEpoch(r)
	}
	l.records[key] = d
	if r.Batch != nil {
		l.bodies[r.Batch.Digest] = true
	}
}

// addRecord adds a durable record of a replica.
func (k *checker) addRecord(h *host, r *consensus.Record) {
	k.replicas[h.id].add(r)
	if r.Kind == consensus.RecJoined && h.liar == nil {
		k.joined(h)
	}
	if r.Kind == consensus.RecPrepared && k.correct(h.id) {
		k.votesFor(r.N, r.View, r.Digest).durable |= 1 << h.id
	}
	if r.Kind == consensus.RecAccept && k.correct(h.id) {
		k.votesFor(r.N, r.View, r.Digest).accepted |= 1 << h.id
	}
}

// restored checks that a replica that restarts from its disk still has everything that was durable (I7, I14, I16).
func (k *checker) restored(h *host, c *contents) {
	s := &k.replicas[h.id]
	started := s.records != nil
	before := s.durableState
	saw := s.sawVotesOf
	if !started || h.lostAll || h.lostPart || h.liar != nil {
		complete := s.executed == 0 && c.loaded.N == 0
		k.started(h)
		s.complete = complete
	}

	s.durableState = newDurableState()
	s.notDurable = nil
	s.saved = c.loaded.N
	for i := range c.records {
		k.addRecord(h, &c.records[i])
	}
	if m := s.durableState.epoch; numberOf(m) > s.epoch { // Power failed before the replica entered this epoch.
		before.beginEpoch(&s.epochRecord)
		s.enterEpoch(m)
		k.rejoined(h, m)
	}

	if started && h.correct() {
		k.w.cover.add("restarts from the disk")
		k.checkRestored(h, &before)
		// The log drops old records, and keeps some only inside the record of a new view.
		maps.Copy(s.records, before.records)
	}
	k.restoredViewChange(h, c.records)

	s.executed = c.loaded.N
	s.certified = s.stable
	s.status.VCView = s.viewChange
	s.status.LastExecuted = c.loaded.N
	s.status.LastCommitted = 0

	for i := range k.replicas {
		if forgotten := saw &^ s.seen; forgotten&(1<<i) != 0 {
			k.replicas[i].voteSeenBy &^= 1 << h.id
		}
	}
	s.sawVotesOf = s.seen
	s.barred = s.mustNotVote
	s.barredAtStart = s.mustNotVote
}

// checkRestarts ends a run by restoring every correct replica from its disk, as if power had failed (I17).
// Otherwise a log that cannot be restored would be noticed only if the plan happened to reboot its replica.
func (k *checker) checkRestarts() {
	for _, h := range k.w.hosts {
		if len(k.violations) == 0 && h.disk != nil && h.core != nil && h.liar == nil && !h.lostPart && !h.disk.corrupted {
			k.checkRestart(h)
		}
	}
}

func (k *checker) checkRestart(h *host) {
	defer h.reportPanic()
	k.w.cover.add("logs restored at the end")
	c, err := h.disk.reopen()
	if err != nil {
		k.fail("I17", "replica %d failed to restart at the end of the run: %v", h.id, err)
		return
	}
	running := h.core
	h.core = c.core
	k.restored(h, &c)
	h.core = running
	c.core.Step(&consensus.Input{Kind: consensus.InStart}, &consensus.Effects{})
	if err := c.core.CheckInvariants(); err != nil {
		k.fail("I15", "replica %d, restarted at the end of the run: %v", h.id, err)
	}
}

// checkRestored compares the restored records with those that were durable before.
func (k *checker) checkRestored(h *host, before *durableState) {
	s := &k.replicas[h.id]
	viewChange := max(before.viewChange, s.sentViewChange)
	switch {
	case s.saved < before.saved:
		k.fail("I16", "replica %d saved its state at batch %d, but restarted at batch %d", h.id, before.saved, s.saved)
		return
	case before.seen&^s.seen != 0:
		k.fail("I20", "replica %d restarted without its record that replicas %b have voted", h.id, before.seen&^s.seen)
		return
	case s.stable < before.stable || s.view < before.view || s.viewChange < viewChange:
		k.fail("I14", "replica %d restarted with h=%d, view %d, view change %d; want %d, %d, %d",
			h.id, s.stable, s.view, s.viewChange, before.stable, before.view, viewChange)
		return
	}
	// Each record is checked independently, and the first failure is enough.
	for r, d := range before.records { //maporder: any failing record will do
		switch r.kind {
		case consensus.RecAccept, consensus.RecPrepared, consensus.RecCommitted, consensus.RecCheckpoint:
			if r.n <= s.stable || (r.kind == consensus.RecCommitted && r.n <= s.saved) {
				continue
			}
		case consensus.RecStarted, consensus.RecJoined, consensus.RecLost:
		default:
			continue
		}
		if got, ok := s.records[r]; !ok || got != d {
			k.fail("I7", "replica %d restarted without its durable record of kind %d for batch %d", h.id, r.kind, r.n)
			return
		}
	}
}

// restoredViewChange treats a restored view change as sent, because this replica's new view may refer to it
// before any other replica receives it. A view change that survives only inside the record of a new view is durable
// too.
func (k *checker) restoredViewChange(h *host, records []consensus.Record) {
	s := &k.replicas[h.id]
	for i := range records {
		for _, m := range records[i].Set {
			if int(m.Replica) == h.id && m.Epoch == s.epoch {
				s.records[recordKey{kind: consensus.RecViewChange, view: m.NewView}] = crypto.Digest{}
			}
		}
		m, ok := records[i].Msg.(*message.ViewChange)
		if !ok {
			continue
		}
		_, _ = k.w.open(m, m.Epoch)
		if m.NewView == s.viewChange && s.view < s.viewChange && h.liar == nil {
			k.checkViewChange(h, m)
			s.sentViewChange = max(s.sentViewChange, m.NewView)
		}
	}
}

// saved records that a state is durable.
func (k *checker) saved(h *host, n uint64) { k.replicas[h.id].saved = n }

// checkRestorable checks that a replica that votes for a checkpoint can restore that state from its disk
// (I16). The disk must hold either the state itself, or an older state and all batches since.
func (k *checker) checkRestorable(h *host, n uint64) {
	s := &k.replicas[h.id]
	if h.disk == nil || s.saved >= n {
		return
	}
	s.released = max(s.released, h.disk.queue.Released())
	if s.released > s.saved {
		k.fail("I16", "replica %d voted for checkpoint %d, but its saved state is at batch %d and its log begins after "+
			"batch %d",
			h.id, n, s.saved, s.released)
		return
	}
	for m := s.saved + 1; m <= n; m++ {
		if _, ok := s.records[recordKey{kind: consensus.RecCommitted, n: m}]; !ok {
			k.fail("I16", "replica %d voted for checkpoint %d, but its saved state is at batch %d and it has no record of "+
				"batch %d",
				h.id, n, s.saved, m)
			return
		}
	}
}

// checkViewChange checks a replica's first view change for a view (I9). It must list everything above h that
// the sender durably prepared or accepted in lower views.
func (k *checker) checkViewChange(h *host, m *message.ViewChange) {
	s := &k.replicas[h.id]
	if m.NewView <= s.sentViewChange || !k.correct(h.id) {
		return
	}
	// Each record is checked independently, and the first failure is enough.
	for r, d := range s.records { //maporder: any failing record will do
		named := r.n <= m.H || r.view >= m.NewView
		switch r.kind {
		case consensus.RecPrepared:
			named = named || slices.ContainsFunc(m.P, func(e message.PQ) bool {
				return e.N == r.n && (e.View > r.view || (e.View == r.view && e.Digest == d))
			})
		case consensus.RecAccept:
			named = named || slices.ContainsFunc(m.Q, func(e message.PQ) bool {
				return e.N == r.n && e.Digest == d && e.View >= r.view
			})
		default:
			continue
		}
		if !named {
			k.fail("I9", "replica %d has a record of kind %d for %s at batch %d in view %d, which is missing from its view "+
				"change for view %d",
				h.id, r.kind, d, r.n, r.view, m.NewView)
			return
		}
	}
}

// checkPrepared checks that an executed batch would survive a crash of all replicas (I16): a quorum must have
// durably recorded it as prepared, or all voters as accepted. Faulty replicas count as having such a record.
func (k *checker) checkPrepared(h *host, x *consensus.Exec) {
	if k.w.plan.Exceeds() {
		return
	}
	prepared := 0
	unanimous := false
	for _, e := range k.votes[x.N] {
		if e.digest == x.Digest {
			prepared = max(prepared, bits.OnesCount64(e.durable&^k.faulty))
			unanimous = unanimous || k.isUnanimous(x.N, &e)
		}
	}
	epoch := k.w.epochOf(x.N)
	switch q := k.w.quorum(epoch); {
	case prepared+k.w.countMembers(epoch, k.faulty) >= q:
	case unanimous:
		k.w.cover.add("batches executed before a quorum was prepared")
	default:
		k.fail("I16", "replica %d executed batch %d, which only %d correct replicas have durably prepared; the quorum is %d",
			h.id, x.N, prepared, q)
	}
}
