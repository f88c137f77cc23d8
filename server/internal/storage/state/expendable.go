package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// A damaged file that belongs to an expendable table is deleted from the database, so that neither readers nor
// compactions run into it again. Only the keys in that file's range are lost.

// lost tracks the damaged files that have been, or are being, deleted.
type lost struct {
	// files maps each file's name to a func() error that deletes the file, at most once.
	files sync.Map
	// wg counts the deletions that are running in the background.
	wg sync.WaitGroup
	// closing is set, under DB.mu, once no further deletion may begin.
	closing bool
	// missing is set if the database was opened although some of its files were missing.
	missing bool
}

// expendable reports whether all keys in a damaged file belong to a single expendable table.
func (d *DB) expendable(info *pebble.DataCorruptionInfo) bool {
	r := rangeOf(info)
	if len(r.Start) == 0 {
		return false
	}

	tableID := r.Start[0]
	return bytes.IndexByte(d.o.Expendable, tableID) >= 0 && bytes.Compare(r.End, []byte{tableID + 1}) <= 0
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

// despiteDamage calls f again for as long as it fails on an expendable file that it has not met before.
func (d *DB) despiteDamage(f func() error) error {
	met := make(map[string]bool)
	for {
		err := d.guard(f)
		info := pebble.ExtractDataCorruptionInfo(err)
		if info == nil || met[nameOf(info)] {
			return err
		}

		met[nameOf(info)] = true
		if _, err := d.dropDamaged(err); err != nil {
			return err
		}
	}
}

// rangeOf returns the range of keys that a damaged file covers. Its end is exclusive. The bounds are copies,
// because those in info are shared with Pebble and with the goroutine that deletes the file.
func rangeOf(info *pebble.DataCorruptionInfo) pebble.KeyRange {
	r := pebble.KeyRange{Start: bytes.Clone(info.Bounds.Start), End: bytes.Clone(info.Bounds.End.Key)}
	if info.Bounds.End.IsUpperBoundFor(bytes.Compare, r.End) {
		// Pebble's bound is inclusive, so the range ends at the next possible key.
		r.End = append(r.End, 0)
	}
	return r
}

// nameOf identifies a damaged file. The path is not enough, because deleting a range from the middle of a file leaves
// two that share it.
func nameOf(info *pebble.DataCorruptionInfo) string { return fmt.Sprint(info.Path, rangeOf(info)) }

// excise deletes a damaged file, and then reports it to Options.Lost. In a read-only database, it only reports it.
func (d *DB) excise(info *pebble.DataCorruptionInfo) error {
	// A reader and onCorruption may both come here for the same file. One of them deletes and reports it, while the
	// other waits for the result.
	once, _ := d.lost.files.LoadOrStore(nameOf(info), sync.OnceValue(func() error {
		if !d.o.ReadOnly {
			if err := d.exciseRange(rangeOf(info)); err != nil {
				return fmt.Errorf("state: delete %s, which is damaged: %w", info.Path, err)
			}
		}

		if d.o.Lost != nil {
			d.o.Lost(fmt.Errorf("%s is damaged: %w", info.Path, info.Details))
		}
		return nil
	}))
	return once.(func() error)()
}

// exciseRange deletes a range of an expendable table. Pebble has to read the files that straddle either end. If one of
// them is damaged too, the range grows to include it.
func (d *DB) exciseRange(r pebble.KeyRange) error {
	for {
		err := d.guard(func() error { return d.pebble.Excise(context.Background(), r) })
		info := pebble.ExtractDataCorruptionInfo(err)
		if info == nil || !d.expendable(info) {
			return err
		}

		switch other := rangeOf(info); {
		case bytes.Compare(other.Start, r.Start) < 0:
			r.Start = other.Start
		case bytes.Compare(other.End, r.End) > 0:
			r.End = other.End
		default:
			// The range already includes that file, so another attempt would fail in the same way.
			return err
		}
	}
}

// dropMissing deletes the keys of the expendable files that are missing, and fails if any other file is. Pebble reveals
// the range of a missing file only to a reader, so dropMissing has to read everything.
func (d *DB) dropMissing() error {
	return d.Scan([]byte{0}, nil, func(_, _ []byte) error { return nil })
}

// onCorruption is called by Pebble when it finds a damaged file.
func (d *DB) onCorruption(info pebble.DataCorruptionInfo) {
	if !d.expendable(&info) {
		_ = d.fail(fmt.Errorf("state: %w", damaged(&info)))
		return
	}

	d.mendLater(func() error { return d.excise(&info) })
}

// mendLater calls mend on another goroutine, because Pebble may be holding its locks when it reports damage. The
// database fails if mend does.
func (d *DB) mendLater(mend func() error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lost.closing {
		return // The damage will be found again after the next Open.
	}

	d.lost.wg.Go(func() {
		// Pebble starts reading files in the background before Open has returned the database.
		<-d.opened
		if !d.usable {
			return
		}
		if err := mend(); err != nil {
			_ = d.fail(err)
		}
	})
}

// onBackgroundError is called by Pebble when background work fails.
func (d *DB) onBackgroundError(err error) {
	info := pebble.ExtractDataCorruptionInfo(err)
	if info != nil && d.expendable(info) {
		return // onCorruption handles it
	}
	if d.lost.missing && errors.Is(err, fs.ErrNotExist) {
		return // dropMissing handles it
	}

	// Pebble does not call onCorruption if it meets a damaged index while it is estimating sizes. Only the text of the
	// error then tells which file it was.
	named := fileNumber.FindStringSubmatch(err.Error())
	if info == nil && pebble.IsCorruptionError(err) && named != nil {
		d.mendLater(func() error { return d.traceDamage(named[1], err) })
		return
	}

	_ = d.fail(fmt.Errorf("state: in the background: %w", plain(err)))
}

// fileNumber finds the number of a file in the text of an error.
var fileNumber = regexp.MustCompile(phrase.PebbleFile)

// traceDamage calls onCorruption for each part of the numbered file that the database still uses.
func (d *DB) traceDamage(number string, details error) error {
	levels, err := d.pebble.SSTables()
	if d.lost.missing && errors.Is(err, fs.ErrNotExist) {
		return nil // Until the missing files have been dropped, the damage is left to whoever reads the file next.
	}
	if err != nil {
		return fmt.Errorf("state: look for file %s, which is damaged: %w", number, err)
	}

	for _, table := range slices.Concat(levels...) {
		if table.BackingSSTNum.String() != number {
			continue
		}

		info := pebble.DataCorruptionInfo{Path: d.fs.PathJoin(d.o.Dir, number+tableExt), Details: details}
		info.Bounds.Start = table.Smallest.UserKey
		info.Bounds.End.Key = table.Largest.UserKey
		if !table.Largest.IsExclusiveSentinel() {
			// The zero value of a bound is exclusive, so it has to be the next possible key.
			info.Bounds.End.Key = append(bytes.Clone(table.Largest.UserKey), 0)
		}
		d.onCorruption(info)
	}
	return nil
}

// onePerTable is a span policy that keeps Pebble from mixing the keys of different tables in one file.
func onePerTable(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if len(first) > 0 && first[0] < 0xff {
		end = []byte{first[0] + 1}
	}
	return policy, end, nil
}
