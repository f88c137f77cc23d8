package execution

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/replica/clienttable"
)

// clientUnits is the estimated cost of one client, used to pace a save.
const clientUnits = 4

// saveBucket writes bucket i as it was at the checkpoint. Before layout 4, long values have their own keys, so that
// they are not rewritten when another entry in the bucket changes.
func (s *saver) saveBucket(w *save, i int) (units int, err error) {
	m := w.checkpoint.snapshot.Bucket(i, &s.bucket)
	old := s.large[i]
	delete(s.large, i)
	if w.delta != nil {
		s.key = crypto.AppendU16(keyOf(s.key, tableRows, w.disk.swept), uint16(i))
		row, work := w.delta.AppendRow(s.value[:0], s.e.store, &m)
		s.value = row
		return 1 + max(work, len(row))/unitBytes, w.save.Put(s.key, row)
	}
	s.values = m.LongValues(s.values[:0])
	for values := s.values; err == nil && len(values)+len(old) > 0; units++ {
		s.key = bucketKey(s.key, tableValues, i)
		if len(values) == 0 || (len(old) > 0 && bytes.Compare(values[0].Digest[:], old[0][:]) > 0) {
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
	s.key = bucketKey(s.key, tableBuckets, i)
	if len(m.Entries) == 0 {
		return units + 1, cmp.Or(err, w.save.Delete(s.key))
	}
	return units + 1 + len(m.Entries)/unitBytes, cmp.Or(err, w.save.Put(s.key, m.Entries))
}

// saveClient writes a client as it was at the checkpoint, skipping unchanged pages, or deletes an evicted client.
func (s *saver) saveClient(w *save, c clienttable.Unsaved) (units int, err error) {
	s.key = keyOf(s.key, tableClients, c.ID)
	if c.Client == nil {
		from := keyOf(nil, tablePages, c.ID)
		to := keyOf(nil, tablePages, c.ID+1)
		return 2, cmp.Or(w.save.Delete(s.key), w.save.DeleteRange(from, to))
	}
	s.value = w.checkpoint.clients.AppendEntry(s.value[:0], c.Client)
	units, err = 1, w.save.Put(s.key, s.value)
	w.checkpoint.clients.SavePages(c.Client, w.full, func(index uint64, page []byte) {
		s.key = pageKey(s.key, c.ID, index)
		if page == nil {
			err = cmp.Or(err, w.save.Delete(s.key))
		} else {
			err = cmp.Or(err, w.save.Put(s.key, page))
		}
		units += 1 + len(page)/unitBytes
	})
	return units, err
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
			in = logPlace{segment: segment, offset: offset}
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
