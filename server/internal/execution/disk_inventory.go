package execution

import (
	"cmp"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
)

// The inventory says which parts of which batches are on disk, so that a replica knows its gaps without reading its
// whole history. It is saved together with the position, under a key of its own, which old data lacks.

var inventoryKey = []byte{tablePosition, 'h'}

// keepLimit returns the maximum size of the history on disk, in bytes.
func keepLimit(c *Config) int64 {
	if c.HistoryKeep < 0 {
		return math.MaxInt64
	}
	return c.HistoryKeep
}

// heldAfter returns what the disk will hold once p is durable.
func (s *saver) heldAfter(p *PendingSave) archive.Holdings {
	return s.held.Union(p.gained).Without(p.disk.trimmed()).Without(s.withdrawnAfter(p))
}

// withdrawnAfter returns the batches that will still be withdrawn once p is durable.
func (s *saver) withdrawnAfter(p *PendingSave) archive.Ranges {
	return s.withdrawn.Minus(p.replaced).Minus(p.disk.trimmed())
}

// adopt updates the saver's picture of the disk, now that p is durable.
func (s *saver) adopt(p *PendingSave) {
	s.disk = p.disk
	s.held = s.heldAfter(p)
	s.withdrawn = s.withdrawnAfter(p)
}

// trimmed returns the batches that precede the history on disk.
func (p *position) trimmed() archive.Ranges {
	if len(p.history) == 0 {
		return archive.Span(1, p.state.N)
	}
	return archive.Span(1, p.history[0].first-1)
}

// putPosition completes a save with its position and its inventory.
func (s *saver) putPosition(p *PendingSave) error {
	disk := &p.disk
	disk.counted = disk.counted.Union(p.gained[archive.Batch]).Minus(disk.trimmed())
	disk.withdrawn = s.withdrawnAfter(p)

	b := crypto.AppendU64(make([]byte, checksumBytes), disk.state.N)
	b = crypto.AppendU64(crypto.AppendU64(b, uint64(keepLimit(&s.e.cfg))), disk.floor)
	b = disk.counted.Append(b)
	for _, batches := range s.heldAfter(p) {
		b = batches.Append(b)
	}
	if len(disk.withdrawn) > 0 { // The list is optional.
		b = disk.withdrawn.Append(b)
	}

	if err := disk.put(p.save, &s.e.cfg); err != nil {
		return err
	}
	return p.save.Put(inventoryKey, withChecksum(&crypto.Digest{}, b))
}

// loadInventory reads the inventory, and adds any batches that an old release has saved without listing them.
func (s *saver) loadInventory() error {
	disk := &s.disk
	b, _, err := s.db.Get(inventoryKey)
	if err != nil {
		return err
	}

	// If the inventory is missing or damaged, nothing counts as listed, and it is rebuilt from the whole history.
	listed := uint64(0)
	if hasChecksum(&crypto.Digest{}, b) {
		in := crypto.NewReader(b[checksumBytes:])
		listed = in.U64()

		// The floor is forgotten if HistoryKeep has been raised, because there is now room for older batches.
		keep := int64(in.U64())
		floor := in.U64()
		if keepLimit(&s.e.cfg) <= keep {
			disk.floor = floor
		}

		disk.counted, _ = archive.ReadRanges(&in) // The checksum vouches for the lists.
		for p := range s.held {
			s.held[p], _ = archive.ReadRanges(&in)
		}
		if in.Len() > 0 {
			disk.withdrawn, _ = archive.ReadRanges(&in)
			s.withdrawn = disk.withdrawn
		}
	}

	found, err := s.list(listed + 1)
	s.held = s.held.Union(found).Without(disk.trimmed())
	disk.counted = disk.counted.Union(found[archive.Batch]).Minus(disk.trimmed())
	return err
}

// list returns the batches from first on that an old release has saved. To be quick, it verifies nothing.
func (s *saver) list(first uint64) (found archive.Holdings, err error) {
	if first > s.disk.state.N {
		return found, nil
	}

	var nulls, outputs archive.Ranges
	err = s.scan(first, s.disk.state.N+1, false, func(x *LogEntry) bool {
		n := x.Header.N
		found[archive.Batch].Add(archive.Range{First: n, Last: n})
		if x.null {
			nulls.Add(archive.Range{First: n, Last: n})
		}
		return true
	})
	if err != nil {
		return found, err
	}

	err = s.db.Scan(keyOf(nil, tableOutputs, first), []byte{tableOutputs + 1}, func(key, _ []byte) error {
		n := new(crypto.NewReader(key[1:])).U64()
		outputs.Add(archive.Range{First: n, Last: n})
		return nil
	})

	// An old release may have trimmed a batch and left its outputs behind. A null batch has no outputs, so it counts
	// as complete.
	outputs = outputs.Intersect(found[archive.Batch]).Union(nulls)
	found[archive.Results] = outputs
	found[archive.Events] = outputs
	return found, err
}

// count adds the size of an old batch to the spans, which the caller has copied. It does nothing and reports false if
// that batch and all newer ones would exceed limit. A span grows only up to spanBytes.
func (p *position) count(n uint64, size, limit, spanBytes int64) bool {
	if p.counted.Contains(n) {
		return true
	}

	// The history is trimmed span by span, so filling a gap inside a span should not make that span too large.
	i, _ := slices.BinarySearchFunc(p.history, n, func(h span, n uint64) int { return cmp.Compare(h.last, n) })
	if i < len(p.history) && p.history[i].first < n && p.history[i].bytes+size > spanBytes {
		i += p.split(i, n)
	}

	newer := size
	for _, h := range p.history[i:] {
		newer += h.bytes
	}
	switch {
	case newer > limit:
		return false
	case i < len(p.history) && (p.history[i].first <= n || p.history[i].bytes+size <= spanBytes):
		p.history[i].first = min(p.history[i].first, n)
		p.history[i].bytes += size
	default:
		p.history = slices.Insert(p.history, i, span{first: n, last: n, bytes: size})
	}

	p.counted = p.counted.Union(archive.Span(n, n))
	return true
}

// split divides span i at the gap that contains n, and returns the number of spans that this adds.
func (p *position) split(i int, n uint64) int {
	h := p.history[i]
	older := p.counted.Intersect(archive.Span(h.first, n))
	newer := p.counted.Intersect(archive.Span(n, h.last))
	if len(older) == 0 || len(newer) == 0 {
		return 0
	}

	// The sizes of single batches are not recorded, so the bytes are divided in proportion to the number of batches.
	bytes := int64(float64(h.bytes) * float64(older.Count()) / float64(older.Count()+newer.Count()))
	p.history = slices.Replace(p.history, i, i+1,
		span{first: h.first, last: older.Bounds().Last, bytes: bytes},
		span{first: newer[0].First, last: h.last, bytes: h.bytes - bytes})
	return 1
}
