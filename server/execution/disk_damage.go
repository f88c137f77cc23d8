package execution

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// This file finds damaged batches in the history on disk; disk_refill.go fetches them from other replicas. Damage is
// discovered when a batch is read. Since a damaged file holds many batches, the rest of the history is then checked
// too, a few batches at a time.

// damage tracks the damaged batches that have been found.
type damage struct {
	batches   []damagedBatch // in ascending order of number
	unchecked []Range        // the ranges that still have to be checked
	givenUp   []Range        // the ranges with damaged batches that no other replica could supply
}

// damagedBatch is a batch whose body cannot be read.
type damagedBatch struct {
	message.NDigest
	bytes    int       // the size of the body
	restored *LogEntry // the entry with the body from another replica, or nil until that arrives
}

const (
	maxDamaged   = 8192      // the maximum length of damage.batches; checking pauses near this limit
	checkBatches = 64        // the maximum number of batches that are checked in one step
	checkBytes   = 256 << 10 // a step also ends once it has read this many bytes of bodies
)

func (d *damage) find(n uint64) (i int, ok bool) {
	return slices.BinarySearchFunc(d.batches, n, func(b damagedBatch, n uint64) int { return cmp.Compare(b.N, n) })
}

// noteDamage records that the body of entry x cannot be read back. It ignores x if the entry itself is damaged: the
// entry held the batch's view, time and outcomes, which other replicas cannot prove, so such a batch stays lost.
func (s *saver) noteDamage(x *LogEntry, outcomes []byte) {
	d, n, c := &s.refill.damage, x.Header.N, &s.e.cfg
	if c.N < 2 || n == 0 || x.Digest != x.Header.Digest(c.Cluster) ||
		len(outcomes) > 0 && len(outcomes) != int(x.Header.Count) {
		return
	}
	i, known := d.find(n)
	if known || len(d.batches) == maxDamaged ||
		slices.ContainsFunc(d.givenUp, func(r Range) bool { return r.First <= n && n <= r.Last }) {
		return
	}
	d.batches = slices.Insert(d.batches, i, damagedBatch{
		NDigest: message.NDigest{N: n, Digest: x.Digest}, bytes: int(x.Header.Bytes),
	})
	s.refill.failures, s.refill.resumeAt = 0, 0
	if len(d.unchecked) == 0 && len(s.disk.history) > 0 {
		d.unchecked = []Range{{n + 1, s.disk.state.N}, {s.disk.history[0].first, n - 1}}
	}
}

// CheckHistory makes Refill check the whole history on disk. Call it when part of the history may be damaged.
func (e *Engine) CheckHistory() {
	if s := e.saver; s != nil && len(s.disk.history) > 0 {
		s.refill.unchecked = []Range{{s.disk.history[0].first, s.disk.state.N}}
	}
}

// checkHistory reads the next few unchecked batches. The scan itself records any damage.
func (s *saver) checkHistory() {
	d := &s.refill.damage
	if len(d.unchecked) == 0 || len(d.batches) > maxDamaged-checkBatches {
		return
	}
	part, bytes := &d.unchecked[0], 0
	from, ok := s.firstEntry(part.First, part.Last+1)
	if !ok {
		d.unchecked = d.unchecked[1:]
		return
	}
	next := min(from+checkBatches, part.Last+1)
	s.readErr = s.scan(from, next, true, func(x *LogEntry) bool {
		bytes += int(x.Header.Bytes)
		if bytes >= checkBytes {
			next = x.Header.N + 1
		}
		return bytes < checkBytes
	})
	part.First = next
}

// firstEntry returns the number of the first batch on disk in [from, to).
func (s *saver) firstEntry(from, to uint64) (n uint64, ok bool) {
	_ = s.db.Scan(keyOf(nil, tableHistory, from), keyOf(nil, tableHistory, to), func(key, _ []byte) error {
		r := crypto.NewReader(key[1:])
		n, ok = r.U64(), true
		return errStop
	})
	return n, ok
}
