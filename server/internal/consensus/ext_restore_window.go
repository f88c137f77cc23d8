package consensus

// Window returns what the records say about each sequence number above the low watermark, in ascending order, so that
// a seal can keep the batches that may have been answered (docs/internals/recovery.md).
//
// A batch that is known to be committed appears as a RecCommitted. One that the latest view began with, or that was
// accepted in that view, appears as a RecAccept. Batch is nil for the null batch, and if the body is missing.
func (y *Recovery) Window() []Record {
	r := y.r
	chosen := make(map[uint64]choice, len(y.chosen))
	for _, c := range y.chosen {
		chosen[c.n] = c
	}

	var records []Record
	for n := r.h + 1; r.inWindow(n); n++ {
		s := r.peek(n)
		if s == nil {
			continue
		}

		record := Record{Kind: RecAccept, N: n, View: r.view}
		prepare := y.prepares[n%r.c.Window]
		selected, isSelected := chosen[n]
		switch {
		case s.committed:
			record = Record{Kind: RecCommitted, N: n, View: s.committedView, Digest: s.committedDigest}
		case prepare.gen == r.gen():
			record.Digest = prepare.digest
		case isSelected:
			record.Digest = selected.digest
		default:
			continue // The latest view would have selected this batch if an earlier one had committed it.
		}

		record.Batch = s.body(record.Digest)
		records = append(records, record)
	}
	return records
}
