package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// disk is the data that survives a power failure: the production log and state database, each on an in-memory
// file system that loses unsynced data. The timing of writes is simulated in persist.go.
//
// The database runs goroutines of its own, but they do not affect the run: its contents depend only on the
// committed saves, and commits are synchronous.
type disk struct {
	h     *host
	files *crashfs.Disk // files holds the log's files.
	log   *wal.Log      // log is nil while the power is off.
	state stateFiles
	db    *state.DB

	proofs epochproof.Chain // proofs stands in for the file of proofs, which is replaced atomically.

	// marked stands in for the file that permits founding the cluster (mark.go).
	marked bool
	// replaced means that the replica has lost its first disk.
	replaced bool

	opsLeft   int  // opsLeft counts down the log's file operations until power fails. Zero means never.
	corrupted bool // corrupted means that a record in the log is damaged.
	failed    bool // failed means that an operation has failed since the last start.

	backup *disk // backup is an older copy of the files, or nil.

	logWriter
}

const (
	logDir   = "log"
	stateDir = "state"
)

func newDisk(h *host) *disk {
	d := &disk{h: h}
	d.clear()
	d.marked = !h.w.plan.hits(LateMark, h.id)
	return d
}

// clear replaces the disk with an empty one.
func (d *disk) clear() {
	d.files = crashfs.New()
	if d.h.liar != nil || d.h.w.plan.losesData(d.h.id) {
		d.files.Undo = maxLostWrites
	}
	d.state.fs = vfs.NewCrashableMem()
	d.corrupted = false
	d.proofs = nil
	d.marked = false
}

// crashed makes CrashClone drop all unsynced data when it copies the database's files.
var crashed vfs.CrashCloneCfg

// maxLostWrites is the maximum number of synced writes that a disk can lose.
const maxLostWrites = 16

// contents is what a replica restored from its disk.
type contents struct {
	core    *consensus.Replica
	engine  *execution.Engine
	loaded  *execution.Loaded
	records []consensus.Record
}

// open restores a replica as package replica does. Power may fail while it does so.
func (d *disk) open() (c contents, err error) {
	d.logWriter = logWriter{}
	d.failed = false

	if d.db, err = state.Open(state.Options{FS: d.state.wrap(d), Dir: stateDir, Small: true}); err != nil {
		return c, err
	}
	return d.restore()
}

// reopen restores a replica from what a power failure would leave of its log. If the database is open, it
// stays open, because its commits are synchronous and opening it is expensive.
func (d *disk) reopen() (contents, error) {
	d.files = d.files.Crash(crashfs.Power{})
	d.opsLeft = 0
	d.h.diskError = nil
	if d.db == nil {
		return d.open()
	}
	return d.restore()
}

// restore restores a replica from the open database and the log.
func (d *disk) restore() (c contents, err error) {
	h := d.h
	p := d.h.w.plan
	d.files.OnOp = d.beforeOp
	of := h.w.engineConfig(h.id)
	of.Refilled = d.refilled
	if h.w.lossy {
		if err := d.loseBodies(); err != nil {
			return c, err
		}
	}
	if c.engine, c.loaded, err = execution.Open(of, p.application(), d.db); err != nil {
		return c, err
	}
	if h.w.lossy {
		c.engine.CheckHistory()
	}
	recovery, err := consensus.NewRecovery(h.config(false), h.w.keys.signer(h.id), c.loaded.Restored())
	if err != nil {
		return c, err
	}
	d.log, err = wal.Open(wal.Options{
		FS: d.files, Dir: logDir, Cluster: clusterID, Limits: p.Limits, SegmentBytes: p.SegmentBytes,
		ID: [16]byte{1, byte(h.id)},
	}, func(r *consensus.Record) error {
		c.records = append(c.records, *r)
		return recovery.Take(r)
	})
	if err != nil {
		return c, err
	}
	if err := storage.CheckContinuity(stateDir, recovery); err != nil {
		return c, err
	}
	c.core = recovery.Replica()
	c.core.GuardPast(c.engine.Committed(int(recovery.Position().Self), c.loaded.N, c.loaded.N, 1))
	d.newQueue(c.loaded.N, recovery.Position())
	return c, nil
}

// beforeOp decides whether an operation on the log's files fails.
func (d *disk) beforeOp(op crashfs.Op) error {
	if d.opsLeft > 0 {
		d.opsLeft--
		if d.opsLeft == 0 {
			d.h.w.cover.add("power failed: " + strings.SplitN(op.String(), " ", 2)[0])
			return crashfs.ErrCrash
		}
	}
	err := d.h.diskError
	if err != nil && (op.Kind == crashfs.Create || (op.Kind == crashfs.Write && !errors.Is(err, syscall.ENOSPC))) {
		d.failed = true
		return err
	}
	return nil
}

// powerFails reduces the disk to what survives a power failure. A write or a save that is in progress is
// interrupted at a random point.
func (d *disk) powerFails() {
	w := d.h.w
	switch {
	case d.log == nil || d.h.diskError != nil:
	case d.newSegment != nil && w.rnd.IntN(2) == 0:
		d.opsLeft = 1
		d.newSegment.Make()
	case d.busy:
		d.opsLeft = 1 + w.rnd.IntN(3)
		d.immediate = true
		_, _ = d.queue.Finish() // The outcome is lost with the process.
	}
	d.opsLeft = 0
	fs := d.state.fs
	if d.saving != nil && d.h.diskError == nil {
		fs = d.cutCommit()
	} else {
		fs = fs.CrashClone(crashed)
	}
	d.close()
	d.state.fs = fs
	d.files = d.files.Crash(d.drawCrash())
}

// drawCrash draws which of the unsynced writes survive a power failure.
func (d *disk) drawCrash() crashfs.Power {
	r := d.h.w.rnd
	switch r.IntN(5) {
	case 0:
		return crashfs.Power{}
	case 1:
		return crashfs.Everything()
	case 2:
		return crashfs.Prefix(r.IntN(2) == 0, r.IntN(2*largestWrite))
	}
	return crashfs.Random(r)
}

// largestWrite is the approximate size of the largest append, in bytes.
const largestWrite = 8 << 10

// close closes the database, which then no longer writes to its files.
func (d *disk) close() {
	d.log = nil
	if d.db == nil {
		return
	}
	if err := d.db.Close(); err != nil {
		d.h.w.check.fail("I17", "replica %d: cannot close the database: %v", d.h.id, err)
	}
	d.db = nil
}

// backUp takes a backup of the files in their current state, unless the power is off.
func (d *disk) backUp() {
	if d.log == nil {
		return
	}
	d.backup = &disk{
		files: d.files.Copy(), proofs: d.proofs, marked: d.marked, state: stateFiles{fs: d.state.fs.CrashClone(crashed)},
	}
}

// restoreBackup replaces the files with the backup, and reports whether there was one.
func (d *disk) restoreBackup() bool {
	b := d.backup
	if b == nil {
		return false
	}

	d.files = b.files.Copy().Crash(crashfs.Power{})
	d.state.fs = b.state.fs.CrashClone(crashed)
	d.proofs = b.proofs
	d.marked = b.marked
	return true
}

// corrupt flips one bit in a random frame of the log. It spares the last two frames, because damage there
// could be mistaken for an incomplete write, and the power failure may already have cut one of them short. It
// returns false if the log has no other frames.
func (d *disk) corrupt() bool {
	frames := d.frames()
	if len(frames) < 3 {
		return false
	}
	r := d.h.w.rnd
	f := frames[r.IntN(len(frames)-2)]
	if err := d.files.Flip(f.file, f.at+r.Int64N(f.size), byte(1)<<r.IntN(8)); err != nil {
		panic(err)
	}
	d.corrupted = true
	return true
}

// frame is the location of a frame in the log's files.
type frame struct {
	file     string
	at, size int64
}

// frames finds the frames of the log by their headers (see docs/internals/log-format.md).
func (d *disk) frames() (list []frame) {
	const header = 64
	names, _ := d.files.List(logDir)
	next := uint64(0)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		name = path.Join(logDir, name)
		b := must(d.files.Content(name))
		for at := 0; at < len(b) && string(b[at:at+4]) == "pblg"; {
			counter := binary.BigEndian.Uint64(b[at+24:])
			if next != 0 && counter != next {
				break // This is a stale frame in a recycled file.
			}
			size := header + int(binary.BigEndian.Uint32(b[at+56:]))
			size = (size + file.Block - 1) / file.Block * file.Block
			list = append(list, frame{file: name, at: int64(at), size: int64(size)})
			next = counter + 1
			at += size
		}
	}
	return list
}

// stateFiles are the files of the database.
type stateFiles struct {
	fs *vfs.MemFS

	mu sync.Mutex
	// cut collects the files as a power failure would leave them during cutCommit: cut[0] after the commit, and
	// the other entries part-way through it. It is nil at other times, and is guarded by mu.
	cut []*vfs.MemFS
}

// wrap returns the file system for the database. It injects errors only into the operations of a commit,
// because those are synchronous. The database's background goroutines would see an error at an unpredictable
// time.
func (s *stateFiles) wrap(d *disk) vfs.FS {
	fs := s.fs
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		link := op.Kind == errorfs.OpLink // A commit links its files into the database's directory.
		sync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		manifest := sync && strings.HasPrefix(path.Base(op.Path), "MANIFEST") // The manifest lists the files.
		if (link && len(s.cut) == 1) || (manifest && len(s.cut) == 2) {
			s.cut = append(s.cut, fs.CrashClone(crashed))
		}
		if link {
			return d.h.diskError
		}
		return nil
	}))
}

// cutCommit makes power fail before, during or after the commit of a save, and returns the files that survive.
func (d *disk) cutCommit() *vfs.MemFS {
	s := &d.state
	p := d.saving
	before := s.fs.CrashClone(crashed)
	s.mu.Lock()
	s.cut = []*vfs.MemFS{nil}
	s.mu.Unlock()
	if err := p.Commit(); err != nil {
		panic(fmt.Sprintf("sim: saving the state at batch %d: %v", p.N(), err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut[0] = s.fs.CrashClone(crashed)
	cut := append(s.cut, before)
	s.cut = nil
	i := d.h.w.rnd.IntN(len(cut))
	when := "during"
	switch i {
	case 0:
		when = "after"
	case len(cut) - 1:
		when = "before"
	}
	d.h.w.cover.add("power failed: " + when + " a save")
	return cut[i]
}

// isPowerLoss reports whether an operation failed because of a power failure.
func isPowerLoss(err error) bool { return errors.Is(err, crashfs.ErrCrash) }
