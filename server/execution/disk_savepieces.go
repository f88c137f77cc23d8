package execution

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// These are the costs of some operations, in units of work.
const (
	getUnits    = 4 // the cost of one read from disk
	clientUnits = 4 // the estimated cost of one client, used to pace a save
)

// saveBucket writes bucket i as it was at the checkpoint. Long values are stored under their own keys, so that they
// are not rewritten when another entry in the bucket changes.
func (s *saver) saveBucket(w *save, i int) (units int, err error) {
	m := w.checkpoint.snapshot.Bucket(i, &s.bucket)
	s.values = m.LongValues(s.values[:0])
	if units, err = s.saveValues(w, i, s.values); err != nil {
		return 0, err
	}
	s.large[i] = len(s.values) > 0
	s.key = bucketKey(s.key, tableBuckets, i)
	if len(m.Entries) == 0 {
		return units + 1, w.save.Delete(s.key)
	}
	return units + 1 + len(m.Entries)/unitBytes, w.save.Put(s.key, m.Entries)
}

// saveValues writes and deletes long values so that bucket i has exactly the given ones on disk. values must be
// sorted by digest and free of duplicates.
func (s *saver) saveValues(w *save, i int, values []merkle.LongValue) (units int, err error) {
	var old []crypto.Digest
	if s.large[i] {
		units += getUnits
		if old, err = s.valuesOnDisk(i); err != nil {
			return 0, err
		}
	}
	for err == nil && len(values)+len(old) > 0 {
		switch {
		case len(values) == 0 || len(old) > 0 && bytes.Compare(values[0].Digest[:], old[0][:]) > 0:
			s.key = append(bucketKey(s.key, tableValues, i), old[0][:]...)
			err = w.save.Delete(s.key)
			old = old[1:]
			units++
		case len(old) > 0 && values[0].Digest == old[0]:
			values, old = values[1:], old[1:]
		default:
			s.key = append(bucketKey(s.key, tableValues, i), values[0].Digest[:]...)
			v := s.e.store.LongValue(values[0])
			err = w.save.Put(s.key, v)
			values = values[1:]
			units += 1 + len(v)/unitBytes
		}
	}
	return units, err
}

// valuesOnDisk returns the sorted digests of the long values that bucket i has on disk.
func (s *saver) valuesOnDisk(i int) ([]crypto.Digest, error) {
	data, ok, err := s.db.Get(bucketKey(nil, tableBuckets, i))
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, damaged("bucket %d of the application's state is missing", i)
	}
	list, err := merkle.ValueDigests(data)
	if err != nil {
		return nil, damaged("bucket %d of the application's state: %w", i, err)
	}
	slices.SortFunc(list, func(a, b crypto.Digest) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(list), nil
}

// saveClient writes a client as it was at the checkpoint, skipping unchanged pages, or deletes an evicted client.
func (s *saver) saveClient(w *save, c clientSave) (units int, err error) {
	s.key = keyOf(s.key, tableClients, c.id)
	if c.client == nil {
		if err := w.save.Delete(s.key); err != nil {
			return 0, err
		}
		return 2, w.save.DeleteRange(keyOf(nil, tablePages, c.id), keyOf(nil, tablePages, c.id+1))
	}
	m := s.e.clients.clientAt(w.checkpoint.clients, c.client)
	s.value = m.appendHead(s.value[:0])
	if m.grant != nil {
		s.value = m.grant.Append(s.value)
	}
	if err := w.save.Put(s.key, s.value); err != nil {
		return 0, err
	}
	units = 1
	pages := uint64(len(m.pages))
	first := m.low / pageSize
	if c.client.onDisk > 0 { // Delete the pages that have fallen below the window or become empty.
		old := (c.client.onDisk - 1) / pageSize
		for i := old; i < old+pages && i <= first; i++ {
			if i == first && m.pages.find(i) != nil {
				break
			}
			s.key = pageKey(s.key, c.id, i)
			if err := w.save.Delete(s.key); err != nil {
				return 0, err
			}
			units++
		}
	}
	for i := first; i < first+pages; i++ {
		p := m.pages.find(i)
		if p == nil || p.saved && !w.full {
			continue
		}
		s.key = pageKey(s.key, c.id, i)
		s.value = p.append(s.value[:0])
		if err := w.save.Put(s.key, s.value); err != nil {
			return 0, err
		}
		p.saved = true
		units += 1 + len(s.value)/unitBytes
	}
	c.client.onDisk = m.low + 1
	return units, nil
}

// saveEntry writes one batch of the history. It includes the body unless the write-ahead log holds it.
func (s *saver) saveEntry(w *save, x *LogEntry) (units int, err error) {
	units, err = s.saveAttachments(&w.PendingSave, x)
	if err != nil {
		return 1, err
	}
	in := x.place
	if s.e.cfg.Bodies != nil && x.batch != nil && !x.isSpilled() {
		if segment, offset, ok := s.e.cfg.Bodies.Find(x.Digest); ok {
			in = logPlace{segment, offset}
		}
	}
	if in.segment != 0 {
		w.disk.useSegment(in.segment, x.Header.N)
	}
	s.key = keyOf(s.key, tableHistory, x.Header.N)
	s.value = appendEntry(s.value[:0], x, in)
	if err := w.save.Put(s.key, s.value); err != nil || x.batch == nil || in.segment != 0 {
		return units + 1, err
	}
	s.key = keyOf(s.key, tableBodies, x.Header.N)
	return units + 1 + (len(s.value)+len(x.batch.Body))/unitBytes, w.save.Put(s.key, x.batch.Body)
}
