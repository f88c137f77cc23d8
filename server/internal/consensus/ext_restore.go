package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file restores a replica from an intact disk (storage.md section 5). Applying the records in the order
// in which they were written restores all its votes, so that it never contradicts them. The view comes from the newest
// record of a new view or an epoch, and is never inferred from votes.

// Recovery restores a replica from the records of its log.
type Recovery struct {
	r        *Replica
	at       Restored
	prepares []vote   // prepares holds this replica's Prepare from the highest view for each n, at index n mod L.
	chosen   []choice // chosen holds the batches that the current view began with.
	// replay holds what is needed to execute the batches above the state on disk again. The low watermark may be many
	// windows above that state. This disk alone must still be able to restore the batches in between, because the
	// replica's checkpoint votes promise that it can.
	replay map[uint64]*slot
	first  uint64 // first is the epoch that the data began with.
	ckpt   uint64 // ckpt is the highest checkpoint that this replica voted for.
	saved  uint64 // saved is the number of the newest state that was on this disk, according to the log.

	joined, lost bool // joined and lost reflect the records RecJoined and RecLost.
}

// Restored describes the state on the host's disk.
type Restored struct {
	N          uint64         // N is the last batch that the state includes, or 0 if there is no state.
	LastTimeUS int64          // LastTimeUS is the agreed time of that batch, in microseconds.
	Windows    []Window       // Windows covers all clients.
	Next       *message.Epoch // Next is the next epoch if one has been ordered, or nil.
	WakeUS     int64          // WakeUS is the same as Executed.WakeUS after batch N.
	Clock      Clock          // Clock is the same as Executed.Clock after batch N.
}

// NewRecovery starts a recovery from the state on disk. Call Take for each record, and then Replica.
func NewRecovery(c Config, sign SignFunc, at Restored) (*Recovery, error) {
	c.Fresh = false
	y := &Recovery{at: at, first: c.Epoch, replay: make(map[uint64]*slot)}

	r, err := New(c, sign)
	if err != nil {
		return y, err
	}
	y.begin(r)
	return y, nil
}

// begin continues the recovery with r, a replica at the start of an epoch whose log is empty.
func (y *Recovery) begin(r *Replica) {
	y.r = r
	y.prepares = make([]vote, r.c.Window)
	y.chosen = nil
	r.restart.restored = true

	// Execution resumes from the state on disk, whichever epoch the records have reached.
	r.lastExec = y.at.N
	r.execSent = y.at.N
	r.lastTimeUS = y.at.LastTimeUS
	r.wake.atUS = y.at.WakeUS
	r.wake.clock = y.at.Clock
	for i := range y.at.Windows {
		r.pend.setWindow(&y.at.Windows[i])
	}

	// The state may be several epochs old, in which case the boundary that it names is not this epoch's.
	if next := y.at.Next; next != nil && next.Number == r.c.Epoch+1 {
		r.epoch.next = next
		r.epoch.boundary = next.Boundary
	}
}

// takeEpoch applies the record of a later epoch. Votes before it are void.
func (y *Recovery) takeEpoch(rec *Record) error {
	m, ok := rec.Msg.(*message.EpochStart)
	if !ok || m.Number() != rec.epoch() || m.State.N != rec.N {
		return fmt.Errorf("the record of epoch %d holds an unexpected %T", rec.epoch(), rec.Msg)
	}
	if rec.Replica != y.r.c.Self {
		return foreign(rec.Replica)
	}
	if m.Number() <= y.r.c.Epoch {
		return nil // This is a copy of an earlier record.
	}

	r, err := newForEpoch(&y.r.c, y.r.sign, m)
	if err != nil {
		return fmt.Errorf("epoch %d: %w", m.Number(), err)
	}

	// The request to rejoin outlasts an epoch, and so does the knowledge of which peers have ever voted.
	r.rejoin.nonce = y.r.rejoin.nonce
	for i := range min(len(r.peers), len(y.r.peers)) {
		r.peers[i].hasVoted = y.r.peers[i].hasVoted
	}

	y.begin(r)
	y.r.adoptStart(m)

	// Lost votes cease to matter only in an epoch in which the replica may vote.
	y.joined = rec.votes()
	y.lost = y.lost && !rec.votes()
	return nil
}

// isOver reports whether the log has the record of an epoch after the given one. Earlier releases could write votes
// and new views of the old epoch after that record. These are void, just like the ones before it.
func (y *Recovery) isOver(epoch uint64) bool { return y.r.epoch.began != nil && epoch < y.r.c.Epoch }

// SavedRecord returns a record stating that the state at n is on the disk of replica self, so that the log up to n
// may be discarded. It takes the form of a RecSeen for the replica itself.
func SavedRecord(self message.ReplicaID, n uint64) Record {
	return Record{Kind: RecSeen, Replica: self, N: n}
}

// Reach returns two sequence numbers. saved is the newest state that was on this disk according to the log, and now
// is the last batch up to which the disk can currently restore the state. A state that was fetched but never saved
// does not count towards saved, so now is less than saved only if the state on disk is an old copy.
func (y *Recovery) Reach() (saved, now uint64) {
	return y.saved, y.r.lastExec + uint64(len(y.batchesUpTo(y.saved)))
}

// Take applies the next record. If it returns an error, the log is damaged or belongs to another replica, and the
// replica must not start.
func (y *Recovery) Take(rec *Record) error {
	switch rec.Kind {
	case RecAccept, RecPrepared, RecCommitted, RecBody:
		return y.takeNumbered(rec)
	case RecViewChange:
		return y.takeViewChange(rec)

	case RecNewView:
		return y.takeNewView(rec)
	case RecCheckpoint:
		return y.takeCheckpoint(rec)
	case RecStable:
		y.takeStable(rec.Certificate)
	case RecStarted:
		y.r.started = 1 // All restored records count as batch 1.
	case RecSeen:
		return y.takeSeen(rec)

	case RecJoined:
		y.joined = true
	case RecLost:
		y.lost = true
	case RecEpoch:
		return y.takeEpoch(rec)
	case RecRejoin:
		y.r.rejoin.nonce = rec.nonce()
	default:
		return fmt.Errorf("a record has the unknown kind %d", rec.Kind)
	}
	return nil
}

// takeViewChange applies the record of one of this replica's view changes.
func (y *Recovery) takeViewChange(rec *Record) error {
	m, ok := rec.Msg.(*message.ViewChange)
	if !ok || m.NewView != rec.View {
		return fmt.Errorf("the record of a view change to view %d holds an unexpected %T", rec.View, rec.Msg)
	}
	if m.Replica != y.r.c.Self {
		return foreign(m.Replica)
	}

	// The message itself is kept, so that the replica resends it rather than signing a different one for the same view.
	if rec.View > y.r.views.asked && !y.isOver(m.Epoch) {
		y.r.views.asked = rec.View
		y.r.views.own = m
	}
	return nil
}

// takeStable applies the record of a stable checkpoint, which moves the window.
func (y *Recovery) takeStable(certificate *message.Certificate) {
	n := certificate.N()
	if n <= y.r.h {
		return
	}

	// The numbers that enter the window reuse these places, and must not inherit their Prepares.
	for old := y.r.h + 1; old <= n && y.r.inWindow(old); old++ {
		y.prepares[old%y.r.c.Window] = vote{}
	}

	// The state on disk may be too old to name the boundary, but the replica must still not vote beyond it.
	y.r.ckpt.stable = certificate
	if v := &certificate.Votes[0]; v.Epoch == y.r.c.Epoch && v.Boundary != 0 {
		y.r.epoch.boundary = v.Boundary
	}
	y.r.truncate(n)
}

// takeSeen applies the record that a peer has voted, or a SavedRecord.
func (y *Recovery) takeSeen(rec *Record) error {
	if int(rec.Replica) >= y.r.c.N {
		return fmt.Errorf("a record names replica %d, but there are only %d replicas", rec.Replica, y.r.c.N)
	}

	p := &y.r.peers[rec.Replica]
	p.hasVoted = true
	if rec.Replica == y.r.c.Self { // This is a SavedRecord.
		y.saved = max(y.saved, rec.N)
	} else if rec.N > 0 {
		p.highestVote = message.PQ{N: rec.N, Digest: rec.Digest, View: rec.View}
	}
	return nil
}

// foreign returns the error for a log whose own votes were signed by replica id, which is not this replica.
func foreign(id message.ReplicaID) error {
	return fmt.Errorf("the log belongs to replica %d", id)
}

// takeNumbered applies a record about one sequence number.
func (y *Recovery) takeNumbered(rec *Record) error {
	r := y.r

	// The window moves only after its certificate has been recorded, so an intact log has no record above it.
	if rec.N > r.h+r.c.Window {
		return fmt.Errorf("a record has sequence number %d, but the window ends at %d", rec.N, r.h+r.c.Window)
	}

	y.keepForReplay(rec)
	if !r.inLog(rec.N) {
		return nil // The batch is stable and executed, or far above the state on disk.
	}

	s := r.slot(rec.N)
	if rec.Batch != nil {
		s.addBody(rec.Batch)
		s.takeUnrecorded(rec.Batch.Digest) // This record contains the body.
	}

	switch {
	case rec.Kind == RecCommitted:
		if s.committed && s.committedDigest != rec.Digest {
			return fmt.Errorf("batch %d is recorded as committed with both digest %s and digest %s",
				rec.N, s.committedDigest.Hex(), rec.Digest.Hex())
		}
		s.committed = true
		s.committedDigest = rec.Digest
		s.committedView = rec.View
	case !r.inWindow(rec.N): // The number is stable, so its votes no longer matter.
	case rec.Kind == RecAccept:
		// The current view is known only after the last record, so the Prepare is set aside for restoreVotes.
		s.addToQ(rec.Digest, rec.View, !rec.Selected)
		if v := &y.prepares[rec.N%r.c.Window]; rec.View+1 > v.gen {
			*v = vote{gen: rec.View + 1, digest: rec.Digest}
		}
	case rec.Kind == RecPrepared && (s.p.N == 0 || rec.View >= s.p.View):
		s.p = message.PQ{N: rec.N, Digest: rec.Digest, View: rec.View}
	}
	return nil
}

// keepForReplay keeps the parts of a record that are needed to re-execute a batch above the state on disk.
func (y *Recovery) keepForReplay(rec *Record) {
	if rec.N <= y.r.lastExec || rec.Kind == RecPrepared {
		return
	}

	s := y.replay[rec.N]
	if s == nil {
		s = &slot{n: rec.N}
		y.replay[rec.N] = s
	}

	if rec.Batch != nil {
		s.addBody(rec.Batch)
	}
	if rec.Kind == RecCommitted {
		s.committed = true
		s.committedDigest = rec.Digest
		s.committedView = rec.View
	}
}

// batchesUpTo returns the batches that follow the state on disk, up to last. It stops at the first batch that is
// missing from the records.
func (y *Recovery) batchesUpTo(last uint64) (list []logged) {
	for n := y.r.lastExec + 1; n <= last; n++ {
		s := y.replay[n]
		if s == nil || !s.committed {
			break
		}

		epoch, ok := y.epochOf(s)
		if !ok {
			break
		}
		list = append(list, logged{slot: s, epoch: epoch})
	}
	return list
}

// epochOf returns the epoch of a committed batch, or false if its body is missing. The state on disk may be several
// epochs old, and the epoch of a null batch can only be determined from the batch's digest.
func (y *Recovery) epochOf(s *slot) (epoch uint64, ok bool) {
	if b := s.body(s.committedDigest); b != nil {
		return b.Header.Epoch, true
	}

	// Without a body, this is the null batch of one of the epochs that the data has been through, or else a batch that
	// cannot be executed.
	for epoch = y.r.epochOf(s.n); s.committedDigest != y.r.c.Cluster.NullDigest(epoch, s.n); epoch-- {
		if epoch <= y.first {
			return 0, false
		}
	}
	return epoch, true
}

// takeNewView applies the record of a new view. It repeats the decision in order to restore the chosen digests,
// which count as pre-prepared in that view.
func (y *Recovery) takeNewView(rec *Record) error {
	r := y.r
	m, ok := rec.Msg.(*message.NewView)
	if !ok || m.View != rec.View || len(rec.Set) != len(m.ViewChanges) {
		return fmt.Errorf("the record of new view %d holds an unexpected %T with %d view changes",
			rec.View, rec.Msg, len(rec.Set))
	}
	if y.isOver(m.Epoch) {
		return nil
	}

	procedure := decider{c: &r.c, f: r.f, q: r.q, set: rec.Set}
	decided, err := procedure.decideAs(m.DecisionDigest)
	if err != nil {
		return fmt.Errorf("record of new view %d: %w", rec.View, err)
	}
	if rec.View < r.view {
		return fmt.Errorf("the record of new view %d comes after that of view %d", rec.View, r.view)
	}

	r.view = rec.View
	r.views.asked = max(r.views.asked, rec.View)
	r.maxS = decided.maxS
	r.views.last = m
	r.views.lastSet = rec.Set

	// Installing the view put these digests into Q, but each gets a record of its own only with its Prepare, which may
	// still have been waiting for the body.
	y.chosen = decided.chosen
	for _, c := range decided.chosen {
		if r.inWindow(c.n) {
			r.slot(c.n).addToQ(c.digest, rec.View, false)
		}
	}
	return nil
}

// takeCheckpoint applies the record of one of this replica's checkpoint votes.
func (y *Recovery) takeCheckpoint(rec *Record) error {
	r := y.r
	m, ok := rec.Msg.(*message.Checkpoint)
	switch {
	case !ok || m.N != rec.N:
		return fmt.Errorf("the record of checkpoint %d holds an unexpected %T", rec.N, rec.Msg)
	case m.Replica != r.c.Self:
		return foreign(m.Replica)
	case y.isOver(m.Epoch):
		return nil
	case m.N%r.c.Interval != 0:
		return fmt.Errorf("there is a record of checkpoint %d, but epoch %d has a checkpoint every %d batches",
			m.N, r.c.Epoch, r.c.Interval)
	}

	if r.inWindow(m.N) {
		v := r.ckpt.at(m.N)
		v.own = m
		v.sent = true
		v.votes[r.c.Self] = m
	}

	// checkOwnSignature takes any signature above the highest recorded vote as proof that votes were lost.
	y.ckpt = max(y.ckpt, m.N)
	return nil
}

// Replica returns the restored replica. Only InTick may precede InStart.
func (y *Recovery) Replica() *Replica {
	r := y.r

	// The restored records count as batch 1, which is durable.
	r.recorded = 1
	r.durable = 1
	r.ckpt.highestVote = max(y.ckpt, r.h)

	r.lastCommitted = max(r.h, r.lastExec)
	r.highest = r.lastCommitted
	r.awaited = r.lastCommitted
	r.advanceCommitted()

	// The committed batches above the state on disk are executed again, but their clients may have been answered.
	r.restart.answeredUpTo = r.lastCommitted
	r.restart.batches = y.batchesUpTo(r.h)

	// eachSlot stops at highest, so that number has to be found without it.
	for i := range r.slots {
		r.highest = max(r.highest, r.slots[i].n)
	}
	r.restart.highestRecorded = r.highest
	r.eachSlot(func(s *slot) {
		y.restoreVotes(s)
		if s.committed || s.accepted {
			r.awaited = max(r.awaited, s.n)
		}
	})

	r.restart.chosen = y.chosen
	r.spendNonce()
	y.restoreStatus()
	return r
}

// restoreStatus decides what the replica must find out before it votes.
func (y *Recovery) restoreStatus() {
	r := y.r

	// A replica that entered its epoch without a vote has to rejoin, unless it may merely have started late.
	mustRejoin := !y.joined && r.epoch.began != nil && !r.mayBeNew()
	y.lost = y.lost || mustRejoin

	// An invited replica joins only at a checkpoint, so one that has joined without any is a founder, whatever its file
	// says by now. If all founders waited for a state, none would ever make one.
	if y.joined && !y.lost && r.h == 0 {
		r.c.Invited = false
	}

	switch {
	case y.lost:
		r.status = message.Learner
		r.rejoin.lost = true
	case r.c.N == 1: // There is nobody to ask.
	case r.isInvited() && !y.joined: // The cluster has run without this replica, which needs the state first.
		r.status = message.Learner
		r.restart.restored = false
	case y.joined: // The disk may be an old copy, so the replica asks which of its votes the peers hold.
		r.status = message.Starting
	default: // The replica has never voted, so it asks whether it is new.
		r.status = message.Starting
		r.restart.restored = false
	}
}

// Position is where the replica stands according to its log.
type Position struct {
	Epoch                                uint64
	View, Asked                          uint64 // View is the installed view, and Asked the highest view asked for.
	LowWatermark, LastCommitted, Highest uint64
	Voted                                uint64 // Voted is the highest checkpoint that the replica may have voted for.
	Joined, Lost                         bool
	Self                                 message.ReplicaID
	Saved                                uint64 // Saved is the number in the newest SavedRecord, or 0.
}

// Position returns where the replica stands. Call it after Replica.
func (y *Recovery) Position() Position {
	r := y.r
	return Position{
		Epoch:         r.c.Epoch,
		View:          r.view,
		Asked:         r.views.asked,
		LowWatermark:  r.h,
		LastCommitted: r.lastCommitted,
		Highest:       r.highest,
		Voted:         max(y.ckpt, r.h), // Votes up to h are not kept.
		Joined:        y.joined,
		Lost:          y.lost,
		Self:          r.c.Self,
		Saved:         y.saved,
	}
}

// restoreVotes restores this replica's votes in the current view at one entry.
func (y *Recovery) restoreVotes(s *slot) {
	r := y.r
	own := y.prepares[s.n%r.c.Window]
	if !r.inWindow(s.n) || own.gen != r.gen() {
		return
	}

	// The Prepare may have been sent. The replica must therefore accept no other digest here in this view, and its read
	// floor must cover the batch, which others may have committed early.
	s.accepted = true
	s.digest = own.digest
	s.prepareOK = true
	s.prepares[r.c.Self] = own
	r.acceptedUpTo = max(r.acceptedUpTo, s.n)

	// A batch above max-s was proposed in this view, so it still counts towards window_bytes.
	if b := s.body(own.digest); b != nil && s.n > r.maxS {
		s.freshSize = len(b.Body)
		r.freshBytes += s.freshSize
		r.lastProposed = max(r.lastProposed, s.n)
	}

	// An entry in P from this view is the record that the Commit was waiting for.
	if s.p.N != 0 && s.p.View == r.view {
		s.prepared = true
		s.commitOK = true
		r.preparedUpTo = max(r.preparedUpTo, s.n)
		s.commits[r.c.Self] = own
	}
}
