// Package state stores sorted keys and values on disk: the application's state, the client table
// and the history, in the layout of package execution. It is a thin layer on Pebble. All changes
// are made by a Save, which is atomic.
//
// The first byte of a key is its table. Each table has files of its own.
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

	"github.com/pbft-go/pbft/server/storage/file"
)

// Options are the arguments of Open. Dir is required.
type Options struct {
	FS        vfs.FS // nil: the operating system's
	Dir       string // made if it is missing
	MustExist bool   // it must hold a DB
	ReadOnly  bool   // it must hold a DB, which nobody has open
	Small     bool   // little memory and small files, for simulations

	Logger *slog.Logger // gets Pebble's messages, at level debug; may be nil

	// Failed gets the first error of background work, or the first damage that a reader
	// found. The DB cannot be used after it: the replica must halt. It is called once,
	// because Pebble reads a damaged file again and again, and from any goroutine. It must
	// not use the DB. It may be nil.
	Failed func(error)

	// Expendable are tables that the replica can lose. A damaged file with keys of one such
	// table is not a failure: all keys from its first to its last one are deleted, and Lost gets
	// the error, unless that is nil. So the keys of these tables should increase from save to save.
	Expendable []byte
	Lost       func(error)
}

// DB is an open database. Any goroutine may call its methods; one at a time those of a Save.
type DB struct {
	o         Options
	fs        vfs.FS
	pebble    *pebble.DB
	sizes     sizes
	tables    sstable.WriterOptions
	scheduler *scheduler
	dead      chan struct{} // closed after a fatal error of Pebble
	spare     chan []byte   // buffers of saves
	opened    chan struct{} // opened is closed once the attempts to open Pebble are over.
	usable    bool          // usable says whether one of them succeeded. It is set before opened is closed.

	mu       sync.Mutex
	saves    uint64    // made so far, for the names of their files
	open     []*Save   // not committed and not aborted
	once     sync.Once // for dead
	reported sync.Once // for Failed
	lost     lost
}

// saveDir is where the files of an unfinished save are.
const saveDir = "save"

// Open opens the database in a directory, and makes both if they are missing. It removes the files
// of an unfinished save. It fails if another process has the database open. If there must be a
// DB and there is none, the error is fs.ErrNotExist.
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
	po, err := d.openPebble(true)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a shortened file may be expendable: whoever reads it finds the damage
		po, err = d.openPebble(false)
	}
	d.usable = err == nil
	close(d.opened)
	if err != nil {
		return nil, d.unopened(err)
	}
	if !o.ReadOnly {
		if err := d.fs.MkdirAll(d.fs.PathJoin(o.Dir, saveDir), 0o755); err != nil {
			return nil, errors.Join(fmt.Errorf("state: %w", err), d.Close())
		}
	}
	d.tables = po.MakeWriterOptions(0, d.pebble.TableFormat())
	d.tables.Compression = sstable.NoCompression // a save competes with batches; what is merged later is compressed
	return d, nil
}

// openPebble opens the database, and may check the sizes of all files before.
func (d *DB) openPebble(check bool) (*pebble.Options, error) {
	d.scheduler = newScheduler()
	o := d.options()
	o.DisableConsistencyCheck = !check
	return o, d.guard(func() (err error) {
		d.pebble, err = pebble.Open(d.o.Dir, o)
		return err
	})
}

// errDead is returned after a fatal error of Pebble.
var errDead = errors.New("an error that was reported before ended the database")

// unopened explains why Pebble could not open the database.
func (d *DB) unopened(err error) error {
	err = plain(err)
	if _, named := errors.AsType[*file.DamageError](err); !named && (pebble.IsCorruptionError(err) || errors.Is(err, fs.ErrNotExist)) { // a file is missing
		err = file.Damaged(d.o.Dir, "%w", err)
	}
	return fmt.Errorf("state: %w", err)
}

// damaged describes a damaged file in one line. Pebble's own text has stack traces.
func damaged(info *pebble.DataCorruptionInfo) error {
	return &file.DamageError{Path: info.Path, Found: info.Details}
}

// plain returns damaged if err is about a damaged file, else err.
func plain(err error) error {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return damaged(info)
	}
	return err
}

// guard calls f, unless the database is dead. After a fatal error of Pebble f does not return, so
// guard does: see Fatalf. Pebble's locks are held forever then.
func (d *DB) guard(f func() error) error {
	select {
	case <-d.dead:
		return errDead
	default:
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-d.dead:
		return errDead
	}
}

// clean removes the files of an unfinished save. It is called before Pebble opens, which must write: on a
// full disk these files may be the only space. Package storage has locked the directory above.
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

// Get reads one key. The value is a copy.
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
	if _, err := d.skipDamaged(err); err != nil {
		return nil, false, d.fail(fmt.Errorf("state: read of %x: %w", key, plain(err)))
	}
	return nil, false, nil
}

// Empty reports whether no save was ever committed.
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

// errEnough ends a scan.
var errEnough = errors.New("enough")

// Scan calls f for every key in [from, to), in order. Key and value are valid until f returns. An
// error of f ends the scan and is returned.
func (d *DB) Scan(from, to []byte, f func(key, value []byte) error) error {
	for {
		done, err := d.scan(from, to, f)
		if err == nil || done {
			return err
		}
		next, err := d.skipDamaged(err)
		if err == nil && bytes.Compare(next, from) <= 0 {
			err = errors.New("a deleted file was read again")
		}
		if err != nil {
			return d.fail(fmt.Errorf("state: scan from %x: %w", from, plain(err)))
		}
		from = next
	}
}

// scan reports whether Scan must return the error: it is that of f, not of the disk.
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
	d.mu.Unlock()
	for _, s := range open {
		s.Abort()
	}
	d.lost.wg.Wait()
	err := d.guard(d.pebble.Close)
	if errors.Is(err, errDead) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	return nil
}

// fail reports the first error to Options.Failed, and returns the error.
func (d *DB) fail(err error) error {
	if d.o.Failed != nil {
		d.reported.Do(func() { d.o.Failed(err) })
	}
	return err
}

// logger receives the messages of Pebble.
type logger struct{ d *DB }

// Infof and Errorf implement pebble.Logger.
func (l *logger) Infof(format string, args ...any) {
	if log := l.d.o.Logger; log != nil && log.Enabled(context.Background(), slog.LevelDebug) {
		log.Debug("pebble: " + fmt.Sprintf(format, args...))
	}
}

// Errorf gets errors that Pebble can handle.
func (l *logger) Errorf(format string, args ...any) { l.Infof(format, args...) }

// Fatalf must not return: Pebble calls it when it cannot continue, for example after a failed write
// of its manifest. The goroutine stays here, with the locks that it holds.
func (l *logger) Fatalf(format string, args ...any) {
	_ = l.d.fail(fmt.Errorf("state: fatal error of pebble: "+format, args...))
	l.d.once.Do(func() { close(l.d.dead) })
	select {}
}
