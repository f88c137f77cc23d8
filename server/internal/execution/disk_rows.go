package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// In layout 4, the application's state is a circular log of rows (see merkle.Delta). Sweeping a bucket makes its
// earlier rows obsolete, so a save is deleted once later ones have swept every bucket. The table's keys only increase,
// and the store never has to merge its files. With a key for each entry, that merging would grow with the state.
//
// An older layout is converted by the first lap of the sweep. Until a bucket is swept, its rows apply on top of
// tableBuckets and tableValues, so the conversion has no steps besides ordinary, atomic saves.

// dropSwept deletes what the sweep of w makes obsolete.
func (s *saver) dropSwept(w *save) (err error) {
	swept := w.disk.swept

	// The tables of the older layout shrink during the first lap, and disappear with the save that completes it. A full
	// save has deleted them already.
	for _, table := range []byte{tableBuckets, tableValues} {
		if swept < merkle.NumBuckets {
			err = w.save.DeleteRange([]byte{table}, bucketKey(table, int(swept)))
		} else if s.disk.swept < merkle.NumBuckets && !w.full {
			err = w.save.DeleteRange([]byte{table}, []byte{table + 1})
		}
		if err != nil {
			return err
		}
	}

	// Every bucket has been rewritten since the saves that lie a whole lap behind.
	if swept > merkle.NumBuckets {
		return w.save.DeleteRange([]byte{tableRows}, keyOf(nil, tableRows, swept-merkle.NumBuckets+1))
	}
	return nil
}

// rowKey returns the key of a bucket's row in the save with the given value of position.swept. It reuses the memory
// of b.
func rowKey(b []byte, swept uint64, bucket int) []byte {
	return crypto.AppendU16(keyOf(b, tableRows, swept), uint16(bucket))
}
