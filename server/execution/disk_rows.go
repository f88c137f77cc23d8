package execution

import (
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// In layout 4, the application's state is a circular log of rows (see merkle.Delta). Sweeping a bucket makes its
// earlier rows obsolete, so a save is deleted once later ones have swept every bucket. The table's keys only increase,
// and the store never has to merge its files. With a key for each entry, that merging would grow with the state.
//
// An older layout is converted by the first lap of the sweep. Until a bucket is swept, its rows apply on top of
// tableBuckets and tableValues, so the conversion has no steps besides ordinary, atomic saves.

// rowsSince is the rules version from which layout 4 is written. No program that lacks the layout supports that
// version, so an operator can go back to such a program for as long as the versions allow it.
const rowsSince = 3

// dropSwept deletes what the sweep of w makes obsolete.
func (s *saver) dropSwept(w *save) (err error) {
	swept := w.disk.swept
	for _, t := range []byte{tableBuckets, tableValues} {
		if swept > 0 && swept < merkle.NumBuckets {
			err = cmp.Or(err, w.save.DeleteRange([]byte{t}, bucketKey(nil, t, int(swept))))
		} else if swept > 0 && s.disk.swept < merkle.NumBuckets && !w.full {
			err = cmp.Or(err, w.save.DeleteRange([]byte{t}, []byte{t + 1}))
		}
	}
	if swept > merkle.NumBuckets {
		err = cmp.Or(err, w.save.DeleteRange([]byte{tableRows}, keyOf(nil, tableRows, swept-merkle.NumBuckets+1)))
	}
	return err
}

// loadRows applies the rows that are not obsolete. swept is that of the position.
func (s *saver) loadRows(loader *merkle.Loader, swept uint64) error {
	return scanTable(s.db, tableRows, func(key, row []byte) error {
		r := crypto.NewReader(key[1:])
		then := r.U64()
		bucket := r.U16()
		if uint64(bucket-uint16(then)) < swept-then { // The sweep has passed the bucket since then.
			return nil
		}
		if err := cmp.Or(r.Done(), loader.AddRow(int(bucket), row)); err != nil {
			return damaged("row %x of the application's state: %w", key, err)
		}
		return nil
	})
}
