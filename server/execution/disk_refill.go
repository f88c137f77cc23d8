package execution

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// refill replaces damaged batches in the history on disk with copies from other replicas. It asks each replica in
// turn which of the batches it has, and then requests their bodies a few at a time. Each body is verified against
// the digest in this replica's own entry. The state does not depend on old batches, so there is no hurry.
type refill struct {
	damage

	source    int               // the replica that is being asked
	below     uint64            // the source has been asked about the batches from this number up
	offered   []message.NDigest // the damaged batches that the source has
	requested []message.NDigest // the batches whose bodies have been requested but have not arrived
	waiting   bool              // whether an answer is outstanding
	answered  bool              // whether any body of the last request has arrived
	askedAt   uint64            // the tick at which the last request was sent

	found    bool   // whether a body has arrived in this round; a round asks every replica once
	failures uint   // the number of consecutive rounds in which no body arrived
	resumeAt uint64 // the tick at which the next round begins
	workedAt uint64 // the tick at which Refill last did a step
}

const (
	refillBatches = 16        // the maximum number of bodies in one request
	refillBytes   = 256 << 10 // the maximum total size of those bodies, unless there is only one
	refillSave    = 4 << 20   // restored bodies are saved once they add up to this many bytes

	refillTicks  = 200       // the timeout for an answer, in ticks
	refillPause  = 100       // the ticks between rounds; the pause doubles after each failed round
	refillRounds = 11        // the search is abandoned after this many failed rounds (about half an hour)
	busyBytes    = 128 << 10 // the replica is busy if it executes more than this between calls to Refill
	busyTicks    = 100       // the ticks between steps while the replica is busy
)

// Refilled reports what became of a set of damaged batches.
type Refilled struct {
	Range        // the first and the last batch of the set
	Batches int  // the number of batches in the set
	Found   bool // true if they are on disk again, false if no other replica supplied them
	Left    int  // the number of damaged batches that are still being looked for
}

// Refill does the next step of finding and restoring damaged batches, if there is anything to do. Call it after Tick,
// and call TakeSave afterwards. It uses post to send queries to other replicas; pass their answers to ReceiveBatches.
func (e *Engine) Refill(post Post) {
	s := e.saver
	if s == nil {
		return
	}
	r, busy := &s.refill, s.executed > busyBytes
	s.executed = 0
	if len(r.batches)+len(r.unchecked) == 0 || s.readErr != nil || e.transfer != nil ||
		busy && e.tick < r.workedAt+busyTicks {
		return
	}
	r.workedAt = e.tick
	s.checkHistory()
	s.dropTrimmed()
	missing := slices.ContainsFunc(r.batches, func(b damagedBatch) bool { return b.restored == nil })
	s.saveRefill(missing && e.tick >= r.resumeAt)
	if missing {
		r.expire(e)
		r.ask(e, post)
	}
}

// dropTrimmed forgets the damaged batches that have been trimmed from the history.
func (s *saver) dropTrimmed() {
	first := uint64(math.MaxUint64)
	if len(s.disk.history) > 0 {
		first = s.disk.history[0].first
	}
	i, _ := s.refill.find(first)
	s.refill.batches = slices.Delete(s.refill.batches, 0, i)
}

// expire ends the outstanding request if it has timed out.
func (r *refill) expire(e *Engine) {
	switch {
	case !r.waiting || e.tick < r.askedAt+refillTicks:
		return
	case len(r.requested) == 0:
		// The source is down, or it has trimmed these batches and therefore all older ones too.
		r.nextSource(e)
	case r.answered:
		// The source has sent as much as it will send at once, so ask again for the rest.
		r.offered = append(r.requested, r.offered...)
	}
	r.requested, r.waiting = nil, false
}

// nextSource moves on to the next replica, and ends the round after the last one.
func (r *refill) nextSource(e *Engine) {
	r.below, r.offered = math.MaxUint64, nil
	r.source = (r.source + 1) % e.cfg.N
	if r.source != int(e.cfg.Self) {
		return
	}
	r.source = (r.source + 1) % e.cfg.N
	r.failures++
	if r.found {
		r.failures = 0
	}
	r.found, r.resumeAt = false, e.tick+refillPause<<r.failures
	if r.failures == refillRounds {
		r.giveUp(e)
	}
}

// giveUp forgets the batches that no other replica has supplied. After a restart, reading one of them starts the
// search again.
func (r *refill) giveUp(e *Engine) {
	var gone []uint64
	r.batches = slices.DeleteFunc(r.batches, func(b damagedBatch) bool {
		if b.restored == nil {
			gone = append(gone, b.N)
		}
		return b.restored == nil
	})
	r.givenUp = append(r.givenUp, e.reportRefill(gone, false))
	r.failures = 0
}

// ask sends the next query. It requests the bodies that the source has offered or, if there are none, asks which of
// the damaged batches the source has. It asks about the newest batches first, because replicas trim the oldest.
func (r *refill) ask(e *Engine, post Post) {
	if r.waiting || e.tick < r.resumeAt || r.restoredBytes() >= refillSave {
		return
	}
	to := message.ReplicaID(r.source)
	if len(r.offered) > 0 {
		post(to, &message.FetchBody{Digests: r.takeOffered()})
	} else {
		first, last, ok := r.nextMissing()
		if !ok {
			r.nextSource(e)
			return
		}
		r.below = first
		post(to, &message.FetchCommitted{From: first, To: last})
	}
	r.waiting, r.answered, r.askedAt = true, false, e.tick
}

// restoredBytes returns the total size of the bodies that have been restored but not saved yet.
func (r *refill) restoredBytes() (bytes int) {
	for i := range r.batches {
		if r.batches[i].restored != nil {
			bytes += r.batches[i].bytes
		}
	}
	return bytes
}

// nextMissing returns the next range of batches to ask the source about. ok is false if none is left.
func (r *refill) nextMissing() (first, last uint64, ok bool) {
	end, _ := r.find(r.below)
	for i := end - 1; i >= 0; i-- {
		switch b := &r.batches[i]; {
		case b.restored != nil:
		case !ok:
			first, last, ok = b.N, b.N, true
		case last-b.N >= message.MaxCommitted:
			return first, last, true
		default:
			first = b.N
		}
	}
	return first, last, ok
}

// takeOffered moves some batches from offered to requested, and returns their digests.
func (r *refill) takeOffered() (digests []crypto.Digest) {
	bytes := 0
	for len(r.offered) > 0 && len(digests) < refillBatches {
		x := r.offered[0]
		if i, ok := r.find(x.N); ok {
			bytes += r.batches[i].bytes
			if bytes > refillBytes && len(digests) > 0 {
				break
			}
		}
		r.offered, r.requested, digests = r.offered[1:], append(r.requested, x), append(digests, x.Digest)
	}
	return digests
}

// ReceiveBatches handles an answer to a query that Refill sent. It ignores anything that was not requested.
func (e *Engine) ReceiveBatches(from message.ReplicaID, m message.Message, post Post) {
	if e.saver == nil || !e.saver.refill.waiting || int(from) != e.saver.refill.source {
		return
	}
	r := &e.saver.refill
	switch m := m.(type) {
	case *message.Committed:
		if len(r.requested) > 0 {
			return
		}
		r.waiting = false
		for _, x := range m.Entries {
			if i, ok := r.find(x.N); ok && r.batches[i].NDigest == x && r.batches[i].restored == nil {
				r.offered = append(r.offered, x)
			}
		}
		if len(r.offered) > 0 {
			r.ask(e, post)
		}
	case *message.Body:
		i := slices.Index(r.requested, message.NDigest{N: m.Batch.Header.N, Digest: m.Batch.Digest})
		if i < 0 {
			return
		}
		r.requested = slices.Delete(r.requested, i, i+1)
		r.waiting, r.answered = len(r.requested) > 0, true
		e.saver.restore(m.Batch)
	}
}

// restore verifies the body of a damaged batch and keeps it for saving. It drops the body if the batch has been
// trimmed in the meantime.
func (s *saver) restore(b *message.Batch) {
	n := b.Header.N
	i, ok := s.refill.find(n)
	key := keyOf(nil, tableHistory, n)
	value, held, err := s.db.Get(key)
	s.readErr = cmp.Or(s.readErr, err)
	if !ok || !held || err != nil {
		return
	}
	x, outcomes, err := parseEntry(key, value)
	if err == nil && s.verifyBody(x, outcomes, b.Body) == nil {
		s.refill.batches[i].restored, s.refill.found = x, true
	}
}

// saveRefill saves the restored batches to the database once enough have accumulated, or straight away if more is
// false, which means that no others are expected soon. The log segment that held them is kept until all of its
// batches have been trimmed.
func (s *saver) saveRefill(more bool) {
	r := &s.refill
	if bytes := r.restoredBytes(); bytes == 0 || more && bytes < refillSave ||
		s.gathering != nil || s.pending != nil || s.lacksRequired() {
		return
	}
	p := &PendingSave{disk: s.disk, aside: true}
	p.save, p.err = s.db.NewSave()
	for i := range r.batches {
		if x := r.batches[i].restored; x != nil && p.err == nil {
			p.refilled = append(p.refilled, x.Header.N)
			p.err = cmp.Or(p.save.Put(keyOf(nil, tableHistory, x.Header.N), appendEntry(nil, x, logPlace{})),
				p.save.Put(keyOf(nil, tableBodies, x.Header.N), x.batch.Body))
		}
	}
	if p.err != nil {
		p.err = fmt.Errorf("execution: restoring damaged batches of the history on disk: %w", p.err)
	}
	s.pending = p
}

// endRefill records that the restored batches with the given numbers are durable.
func (s *saver) endRefill(numbers []uint64) {
	if len(numbers) == 0 {
		return
	}
	s.refill.batches = slices.DeleteFunc(s.refill.batches, func(b damagedBatch) bool {
		_, saved := slices.BinarySearch(numbers, b.N)
		return saved
	})
	s.e.reportRefill(numbers, true)
}

// reportRefill reports what became of the batches with these numbers, and returns their range.
func (e *Engine) reportRefill(numbers []uint64, found bool) Range {
	r := Range{numbers[0], numbers[len(numbers)-1]}
	if e.cfg.Refilled != nil {
		e.cfg.Refilled(Refilled{r, len(numbers), found, len(e.saver.refill.batches)})
	}
	return r
}
