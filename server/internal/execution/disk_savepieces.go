package execution

import "github.com/pbft-go/pbft/server/internal/execution/clienttable"

// clientUnits is the estimated cost of one client, used to pace a save.
const clientUnits = 4

// saveBucket writes the row of bucket i, as it was at the checkpoint.
func (s *saver) saveBucket(w *save, i int) (units int, err error) {
	bucket := w.checkpoint.snapshot.Bucket(i, &s.bucket)
	row, work := w.delta.AppendRow(s.value[:0], s.e.store, &bucket)
	s.key = rowKey(s.key, w.disk.swept, i)
	s.value = row
	return 1 + max(work, len(row))/unitBytes, w.save.Put(s.key, row)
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
