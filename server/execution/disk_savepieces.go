package execution

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/replica/clienttable"
)

// clientUnits is the estimated cost of one client, used to pace a save.
const clientUnits = 4

// saveBucket writes bucket i as it was at the checkpoint. Before layout 4, long values have their own keys, so that
// they are not rewritten when another entry in the bucket changes.
func (s *saver) saveBucket(w *save, i int) (units int, err error) {
	bucket := w.checkpoint.snapshot.Bucket(i, &s.bucket)
	old := s.large[i]
	delete(s.large, i)

	if w.delta != nil {
		s.key = rowKey(s.key, w.disk.swept, i)
		row, work := w.delta.AppendRow(s.value[:0], s.e.store, &bucket)
		s.value = row
		return 1 + max(work, len(row))/unitBytes, w.save.Put(s.key, row)
	}

	// The bucket's long values and those on disk are both sorted by digest. Merging the two lists deletes the values
	// that are gone and writes the new ones, in the ascending order that a save requires.
	s.values = bucket.LongValues(s.values[:0])
	for values := s.values; err == nil && len(values)+len(old) > 0; units++ {
		s.key = bucketKey(s.key, tableValues, i)
		oldIsGone := len(values) == 0 || (len(old) > 0 && bytes.Compare(values[0].Digest[:], old[0][:]) > 0)
		if oldIsGone {
			err = w.save.Delete(append(s.key, old[0][:]...))
			old = old[1:]
			continue
		}

		v := takeFirst(&values)
		s.large[i] = append(s.large[i], v.Digest)
		if len(old) > 0 && v.Digest == old[0] {
			old = old[1:]
			continue
		}

		value := s.e.store.LongValue(v)
		units += len(value) / unitBytes
		err = w.save.Put(append(s.key, v.Digest[:]...), value)
	}
	if err != nil {
		return units, err
	}

	s.key = bucketKey(s.key, tableBuckets, i)
	if len(bucket.Entries) == 0 {
		return units + 1, w.save.Delete(s.key)
	}
	return units + 1 + len(bucket.Entries)/unitBytes, w.save.Put(s.key, bucket.Entries)
}

// saveClient writes a client as it was at the checkpoint, skipping unchanged pages, or deletes an evicted client.
func (s *saver) saveClient(w *save, c clienttable.Unsaved) (units int, err error) {
	s.key = keyOf(s.key, tableClients, c.ID)
	if c.Client == nil {
		if err := w.save.Delete(s.key); err != nil {
			return 1, err
		}
		from := keyOf(nil, tablePages, c.ID)
		to := keyOf(nil, tablePages, c.ID+1)
		return 2, w.save.DeleteRange(from, to)
	}

	s.value = w.checkpoint.clients.AppendEntry(s.value[:0], c.Client)
	if err := w.save.Put(s.key, s.value); err != nil {
		return 1, err
	}

	units = 1
	w.checkpoint.clients.SavePages(c.Client, w.full, func(index uint64, page []byte) {
		if err != nil {
			return
		}

		s.key = pageKey(s.key, c.ID, index)
		if page == nil {
			err = w.save.Delete(s.key)
		} else {
			err = w.save.Put(s.key, page)
		}
		units += 1 + len(page)/unitBytes
	})
	return units, err
}

// saveEntry writes one batch of the history. It includes the body unless the write-ahead log holds it.
func (s *saver) saveEntry(w *save, entry *LogEntry) (units int, err error) {
	units, err = s.saveAttachments(&w.PendingSave, entry)
	if err != nil {
		return 1, err
	}

	// The position lists each segment that an entry refers to. Otherwise the log would delete the only copy of the
	// body.
	place := entry.place
	if s.e.cfg.Bodies != nil && entry.batch != nil && !entry.isSpilled() {
		if segment, offset, ok := s.e.cfg.Bodies.Find(entry.Digest); ok {
			place = logPlace{segment: segment, offset: offset}
		}
	}
	if place.segment != 0 {
		w.disk.useSegment(place.segment, entry.Header.N)
	}

	s.key = keyOf(s.key, tableHistory, entry.Header.N)
	s.value = appendEntry(s.value[:0], entry, place)
	if err := w.save.Put(s.key, s.value); err != nil {
		return units + 1, err
	}
	if entry.batch == nil || place.segment != 0 {
		return units + 1, nil
	}

	s.key = keyOf(s.key, tableBodies, entry.Header.N)
	return units + 1 + (len(s.value)+len(entry.batch.Body))/unitBytes, w.save.Put(s.key, entry.batch.Body)
}
