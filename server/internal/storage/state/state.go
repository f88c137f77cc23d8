// Package state stores sorted keys and values on disk: the application's state, the client table and the history, in
// the layout that package execution defines. It is a thin layer over Pebble. All changes are made through a Save, which
// is atomic.
//
// The first byte of a key identifies its table. Each table is stored in files of its own.
//
//	state.go       DB: opening, reading and fatal errors
//	save.go        Save, which collects changes and commits them
//	writer.go      the goroutine that writes a save's files
//	expendable.go  recovery from damage to tables that a replica can do without
//	room.go        disk space, and the scheduling of compactions
//	options.go     Pebble's options
//	tables.go      the file systems that Pebble is given
//	markers.go     syncing a directory before Pebble changes its markers
package state

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Options are the arguments of Open. Dir is required.
type Options struct {
	// FS is the file system to use. Nil means that of the operating system.
	FS vfs.FS
	// Dir is the database's directory. It is created if it does not exist.
	Dir string
	// MustExist makes it an error if Dir does not contain a database.
	MustExist bool
	// ReadOnly opens an existing database, which nobody else may have open, without changing it.
	ReadOnly bool
	// Small selects minimal memory use and small files, for simulations.
	Small bool

	// Logger receives Pebble's messages, at debug level. It may be nil.
	Logger *slog.Logger

	// Failed receives the first error from background work, or the first damage that a reader finds. The DB is
	// unusable afterwards, and the replica must halt. Failed is called only once, even though Pebble rereads a
	// damaged file again and again. It may be called from any goroutine, must not use the DB, and may be nil.
	Failed func(error)

	// Expendable lists the tables that the replica can afford to lose. A damaged file whose keys all belong to one
	// such table is not a failure. Instead, every key from the file's first to its last is deleted, and the error
	// is passed to Lost, if that is not nil. To keep such losses small, the keys of these tables should increase
	// from one save to the next.
	Expendable []byte
	Lost       func(error)
}

// DB is an open database. It owns the Pebble instance, and the directory in which unfinished saves keep their files.
//
// The methods of a DB, except for Close, may be called from any goroutine. Those of a Save must be called by
// one goroutine at a time. Each open Save has a goroutine that writes its files, and Pebble runs compactions on
// goroutines of its own. mu guards saves and open; the scheduler has its own lock.
//
// Data enters the database only when a Save is committed, as a set of files that Pebble ingests atomically.
// Pebble's log is disabled and its memtables stay empty, so after a crash the database holds whole saves only.
//
// Pebble reports a fatal error by calling a logger method that must not return, while it may be holding locks.
// The DB parks that goroutine forever and closes dead. Calls that might need those locks go through guard,
// which returns an error instead of hanging, so that the replica can still shut down.
type DB struct {
	o         Options
	fs        vfs.FS
	pebble    *pebble.DB
	sizes     sizes
	tables    sstable.WriterOptions
	scheduler *scheduler
	// dead is closed after a fatal error in Pebble.
	dead chan struct{}
	// cause wraps errDead and describes that error. It is written before dead is closed.
	cause error
	// spare holds empty buffers for saves to reuse.
	spare chan []byte
	// opened is closed once the attempts to open Pebble are over.
	opened chan struct{}
	// usable is set if one of those attempts succeeded. It is written before opened is closed.
	usable bool

	mu sync.Mutex
	// saves counts the saves begun so far, to give their files unique names.
	saves uint64
	// open lists the saves that have been neither committed nor aborted.
	open []*Save
	// once ensures that dead is closed only once.
	once sync.Once
	// reported ensures that Options.Failed is called only once.
	reported sync.Once
	lost     lost
}

// saveDir is the subdirectory that holds the files of unfinished saves.
const saveDir = "save"

// Open opens the database in a directory, creating both if necessary, and removes the files of any unfinished
// save. It fails if another process has the database open. If the options require an existing database and
// there is none, the error wraps fs.ErrNotExist.
func Open(o Options) (*DB, error) {
	d := &DB{
		o: o, fs: o.FS, sizes: o.sizes(),
		dead: make(chan struct{}), opened: make(chan struct{}), spare: make(chan []byte, maxQueued),
	}
	if d.fs == nil {
		d.fs = osFS()
	}
	if o.ReadOnly {
		d.fs = lookFS{d.fs}
	} else {
		d.fs = markerFS{d.fs}
	}

	if o.ReadOnly || o.MustExist {
		if desc, err := pebble.Peek(o.Dir, d.fs); err != nil || !desc.Exists {
			return nil, fmt.Errorf("state: there is no database in %s: %w", o.Dir, cmp.Or(err, fs.ErrNotExist))
		}
	}
	if !o.ReadOnly {
		if err := d.clean(); err != nil {
			return nil, fmt.Errorf("state: %w", err)
		}
	}

	pebbleOptions, err := d.openPebble(true)
	if err != nil {
		// A truncated or missing file fails the size check, but may be expendable. Open the database without the check,
		// and leave it to whoever reads the file to find the damage.
		d.lost.missing = errors.Is(err, fs.ErrNotExist)
		pebbleOptions, err = d.openPebble(false)
	}

	// Deletions that onCorruption has started in the meantime are waiting for this outcome.
	d.usable = err == nil
	close(d.opened)
	if err != nil {
		return nil, d.unopened(err)
	}

	if d.lost.missing {
		if err := d.dropMissing(); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	if !o.ReadOnly {
		if err := d.fs.MkdirAll(d.fs.PathJoin(o.Dir, saveDir), 0o755); err != nil {
			return nil, errors.Join(fmt.Errorf("state: %w", err), d.Close())
		}
	}

	d.tables = pebbleOptions.MakeWriterOptions(0, d.pebble.TableFormat())
	// A save competes with batches for the CPU, so compression is left to later compactions.
	d.tables.Compression = sstable.NoCompression
	return d, nil
}

// openPebble opens Pebble. If check is set, Pebble verifies the sizes of all files.
func (d *DB) openPebble(check bool) (*pebble.Options, error) {
	d.scheduler = newScheduler()
	o := d.options()
	o.DisableConsistencyCheck = !check
	return o, d.guard(func() (err error) {
		d.pebble, err = pebble.Open(d.o.Dir, o)
		return err
	})
}

// errDead is returned after a fatal error in Pebble.
var errDead = errors.New("the database was closed after an earlier error")

// unopened converts Pebble's failure to open the database into the error that Open returns.
func (d *DB) unopened(err error) error {
	err = plain(err)

	// A missing file counts as damage too.
	_, named := errors.AsType[*file.DamageError](err)
	if !named && (pebble.IsCorruptionError(err) || errors.Is(err, fs.ErrNotExist)) {
		err = file.Damaged(d.o.Dir, "%w", err)
	}
	return fmt.Errorf("state: %w", err)
}

// damaged describes a damaged file in one line, without the stack traces that Pebble's own message has.
func damaged(info *pebble.DataCorruptionInfo) error {
	return &file.DamageError{Path: info.Path, Found: info.Details}
}

// plain returns a one-line DamageError if err is about a damaged file, and err itself otherwise.
func plain(err error) error {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return damaged(info)
	}
	return err
}

// guard calls f, unless the database is dead. If Pebble hits a fatal error, f may never return (see logger.Fatalf) and
// Pebble's locks stay held forever, so guard runs f on another goroutine and returns errDead in that case.
func (d *DB) guard(f func() error) error {
	select {
	case <-d.dead:
		return d.cause
	default:
	}

	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-d.dead:
		return d.cause
	}
}

// clean removes the files of unfinished saves. It runs before Pebble is opened, because Pebble has to write
// when it opens, and on a full disk these files may be the only space to be had. This is safe without Pebble's
// lock, because package storage has locked the parent directory.
func (d *DB) clean() error {
	dir := d.fs.PathJoin(d.o.Dir, saveDir)
	names, err := d.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for _, name := range names {
		err = errors.Join(err, d.fs.Remove(d.fs.PathJoin(dir, name)))
	}
	return err
}

// Get returns a copy of the value of a key, and reports whether the key exists.
func (d *DB) Get(key []byte) (value []byte, ok bool, err error) {
	v, closer, err := d.pebble.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err == nil {
		value = slices.Clone(v)
		err = closer.Close()
	}
	if err == nil {
		return value, true, nil
	}

	// If the damaged file is expendable, the key is lost with it, and is reported as absent.
	if _, err := d.dropDamaged(err); err != nil {
		return nil, false, d.fail(fmt.Errorf("state: read of %x: %w", key, plain(err)))
	}
	return nil, false, nil
}

// Empty reports whether the database contains no keys, as is the case until the first save is committed.
func (d *DB) Empty() (bool, error) {
	empty := true
	err := d.Scan([]byte{0}, []byte{0xff}, func(_, _ []byte) error {
		empty = false
		return errEnough
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return empty, err
}

// errEnough ends a scan early.
var errEnough = errors.New("enough")

// Scan calls f for every key in [from, to), in order. The key and value are valid only until f returns. If f
// returns an error, Scan stops and returns that error.
func (d *DB) Scan(from, to []byte, f func(key, value []byte) error) error {
	// from always holds the smallest key that has not been visited, so that a pass that runs into a damaged file can be
	// resumed without repeating any. Appending a zero byte to a key gives its successor.
	from = bytes.Clone(from)
	visit := func(key, value []byte) error {
		from = append(append(from[:0], key...), 0)
		return f(key, value)
	}

	inRange := func(key []byte) bool { return to == nil || bytes.Compare(key, to) < 0 }
	for inRange(from) {
		began := bytes.Clone(from)
		done, err := d.scan(from, to, visit)
		if err == nil || done {
			return err
		}

		// If the damaged file lies outside the range of this pass, skipping it would make no progress, and the loop
		// might never end.
		lost, err := d.dropDamaged(err)
		if err == nil && (bytes.Compare(lost.End, began) <= 0 || !inRange(lost.Start)) {
			err = errors.New("a deleted file was read again")
		}
		if err != nil {
			return d.fail(fmt.Errorf("state: scan from %x: %w", from, plain(err)))
		}

		// The iterator reads ahead in every level, so it may have failed before delivering the keys that precede
		// the damaged file.
		if err := d.Scan(from, lost.Start, f); err != nil {
			return err
		}

		if bytes.Compare(lost.End, from) > 0 {
			from = lost.End
		}
	}
	return nil
}

// scan makes one pass for Scan. done is set if the error came from f rather than from the disk, in which case
// Scan must return it.
func (d *DB) scan(from, to []byte, f func(key, value []byte) error) (done bool, err error) {
	it, err := d.pebble.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return false, err
	}
	defer func() {
		if closing := it.Close(); closing != nil && err == nil {
			err = closing
		}
	}()

	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		if err := f(it.Key(), value); err != nil {
			return true, err
		}
	}
	return false, nil // the deferred Close returns the iterator's error
}

// Close closes the database, which must not be in use. Open saves are aborted.
func (d *DB) Close() error {
	d.mu.Lock()
	open := slices.Clone(d.open)
	d.lost.closing = true
	d.mu.Unlock()

	for _, s := range open {
		s.Abort()
	}
	d.lost.wg.Wait()

	err := d.guard(d.pebble.Close)

	// Fatalf has already reported the failure, and a dead database cannot be closed.
	if errors.Is(err, errDead) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	return nil
}

// fail passes err to Options.Failed if it is the first error, and returns it.
func (d *DB) fail(err error) error {
	if d.o.Failed != nil {
		d.reported.Do(func() { d.o.Failed(err) })
	}
	return err
}

// logger receives Pebble's log messages.
type logger struct{ d *DB }

// Infof implements pebble.Logger.
func (l *logger) Infof(format string, args ...any) {
	if log := l.d.o.Logger; log != nil && log.Enabled(context.Background(), slog.LevelDebug) {
		log.Debug("pebble: " + fmt.Sprintf(format, args...))
	}
}

// Errorf implements pebble.Logger. It is called for errors that Pebble can handle itself.
func (l *logger) Errorf(format string, args ...any) { l.Infof(format, args...) }

// Fatalf implements pebble.Logger. Pebble calls it when it cannot continue, for example after failing to write
// its manifest, and it must not return. The calling goroutine therefore blocks here forever, along with any
// locks that it holds.
func (l *logger) Fatalf(format string, args ...any) {
	_ = l.d.fail(fmt.Errorf("state: fatal error in Pebble: "+format, args...))
	l.d.once.Do(func() {
		l.d.cause = fmt.Errorf("%w: %s", errDead, fmt.Sprintf(format, args...))
		close(l.d.dead)
	})
	select {}
}
