package state

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// A damaged file that belongs to an expendable table is deleted from the database, so that neither readers nor
// compactions run into it again. Only the keys in that file's range are lost.

// lost tracks the damaged files that have been, or are being, deleted.
type lost struct {
	// files maps each file's path to a func() error that deletes the file, at most once.
	files sync.Map
	// wg counts the deletions that are running in the background.
	wg sync.WaitGroup
}

// expendable reports whether all keys in a damaged file belong to a single expendable table.
func (d *DB) expendable(info *pebble.DataCorruptionInfo) bool {
	first, last := info.Bounds.Start, info.Bounds.End.Key
	return len(first) > 0 && len(last) > 0 && first[0] == last[0] && bytes.IndexByte(d.o.Expendable, first[0]) >= 0
}

// dropDamaged deletes the damaged file that caused err, and returns the range of keys that it covered. If err is not
// about an expendable file, it returns err.
func (d *DB) dropDamaged(err error) (pebble.KeyRange, error) {
	info := pebble.ExtractDataCorruptionInfo(err)
	if info == nil || !d.expendable(info) {
		return pebble.KeyRange{}, err
	}
	return rangeOf(info), d.excise(info)
}

// rangeOf returns the range of keys that a damaged file covers. Its end is exclusive.
func rangeOf(info *pebble.DataCorruptionInfo) pebble.KeyRange {
	return pebble.KeyRange{Start: info.Bounds.Start, End: append(bytes.Clone(info.Bounds.End.Key), 0)}
}

// excise reports a damaged file to Options.Lost and deletes it. In a read-only database, it only reports the file.
func (d *DB) excise(info *pebble.DataCorruptionInfo) error {
	f, _ := d.lost.files.LoadOrStore(info.Path, sync.OnceValue(func() error {
		if d.o.Lost != nil {
			d.o.Lost(fmt.Errorf("%s is damaged: %w", info.Path, info.Details)) // the replica can carry on
		}
		if d.o.ReadOnly {
			return nil
		}
		return d.guard(func() error {
			if err := d.pebble.Excise(context.Background(), rangeOf(info)); err != nil {
				return fmt.Errorf("state: delete %s, which is damaged: %w", info.Path, err)
			}
			return nil
		})
	}))
	return f.(func() error)()
}

// onCorruption is called by Pebble when it finds a damaged file.
func (d *DB) onCorruption(info pebble.DataCorruptionInfo) {
	if !d.expendable(&info) {
		_ = d.fail(fmt.Errorf("state: %w", damaged(&info)))
		return
	}
	d.lost.wg.Go(func() {
		<-d.opened // Pebble starts reading files in the background before Open has returned the database.
		if !d.usable {
			return
		}
		if err := d.excise(&info); err != nil {
			_ = d.fail(err)
		}
	})
}

// onBackgroundError is called by Pebble when background work fails.
func (d *DB) onBackgroundError(err error) {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil && d.expendable(info) {
		return // onCorruption handles it
	}
	_ = d.fail(fmt.Errorf("state: in the background: %w", plain(err)))
}

// onePerTable is a span policy that keeps Pebble from mixing the keys of different tables in one file.
func onePerTable(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if len(first) > 0 && first[0] < 0xff {
		end = []byte{first[0] + 1}
	}
	return policy, end, nil
}
