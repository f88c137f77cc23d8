// Package storage manages the data directory of a replica, which contains:
//
//	replica.yaml  the replica and cluster that the directory belongs to (marker.go)
//	nodes.yaml    the replicas' addresses as of the last start (nodes.go)
//	proofs        the proofs of the epochs that changed the settings or voters (proofs.go)
//	LOCK          locked while a process is using the directory
//	may-found.tmp present while the replica may found its cluster (founder.go)
//	SEALED        present between sealing and the start of the next epoch (seal.go)
//	RETIRED       present once the replica has left its cluster (proofs.go)
//	remembers     present if no client had been evicted at the last seal or restore (remembers.go)
//	seals         which batches each seal has left unchanged (server/internal/seals)
//	halted        present once the core has halted (package offline)
//	voted-*       copies of the records of the key's votes in seals and restores (package pbftd)
//	damaged/      data that was set aside as unusable (aside.go)
//	log/          the write-ahead log of votes, bodies and view changes (package wal), and
//	              the records that a replay is checked against (answers.go, effects.go)
//	state/        the application state, client table and history (package state)
//
// A vote is sent only after its record is durable. The core's records go through a Queue (queue.go), which a
// Writer (writer.go) drives and which reports when they have become durable. The log holds everything that the
// saved state does not yet contain; retention.go decides when the rest can be released. inspect.go opens a
// directory read-only, space.go computes how much free space a replica needs, and presence.go notices if the directory
// disappears.
//
// docs/operations.md#disks describes the directory for operators, and docs/internals/log-format.md describes the log.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

const (
	lockName  = "LOCK"
	logName   = "log"
	stateName = "state"
)

// Options are the arguments of Open.
type Options struct {
	Dir      string
	Identity Identity
	// Nodes lists the current addresses of the replicas.
	Nodes  []config.Node
	Limits message.Limits
	Logger *slog.Logger
	// Failed receives errors from background work. It may be called from any goroutine.
	Failed func(error)

	// Expendable lists the tables of the state that the protocol can do without.
	Expendable []byte
	// Lost receives reports of damage to those tables. It may be called from any goroutine.
	Lost func(error)
}

// Storage is an open data directory. It owns the directory's lock, the state database and the index of batch
// bodies, and Close releases all three. It does not own the write-ahead log or the AnswerLog: Replay and
// OpenAnswers hand those to the caller, who must close them first.
//
// A replica calls Open and then Replay, passes the log to a Writer, and at shutdown closes the Writer before
// the Storage. Storage has no lock of its own, because its fields do not change between Open and Close. State
// and Bodies are safe for concurrent use.
//
// The directory obeys these invariants, on which the detection of lost data relies:
//
//   - Only one process at a time opens it for writing, and only as the replica that its marker names.
//   - The marker is written before the state is created, and the state is created before the log. A log without
//     a state is therefore damage, and so is a non-empty state without a log, unless the directory is sealed.
//   - The log records each saved state before it releases the batches in it, so that CheckContinuity can tell
//     if the database has lost a save.
type Storage struct {
	State *state.DB
	// Bodies locates the batch bodies in the log.
	Bodies *wal.Bodies
	// New is set if Open found the directory empty.
	New bool

	o        Options
	disk     *file.Disk
	readOnly bool
	lock     io.Closer
}

// Open locks and opens a data directory, creating it if necessary. It must be followed by Replay. Open never
// repairs damage; its errors name the file concerned and say what to do.
func Open(o Options) (s *Storage, err error) {
	s = &Storage{o: o, disk: file.OS()}
	s.Bodies = wal.NewBodies(s.disk, filepath.Join(o.Dir, logName))
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()

	if err := s.disk.MkdirAll(o.Dir); err != nil {
		return s, fmt.Errorf("data directory %s: %w", o.Dir, err)
	}
	s.lock, err = lock(o.Dir, file.Lock)
	if err != nil {
		return s, err
	}

	// Setting data aside moves the marker too, so it has to be complete before the marker is read.
	if err := finishAside(s.disk, o.Dir); err != nil {
		return s, err
	}

	s.New, err = claim(o.Dir, &o.Identity)
	if err != nil {
		return s, err
	}
	if err := recordNodes(o.Dir, o.Nodes); err != nil {
		return s, err
	}

	// The state is created before the log, so if there is a log, there must also be a state.
	logged, err := wal.Exists(s.disk, filepath.Join(o.Dir, logName))
	if err != nil {
		return s, fmt.Errorf("write-ahead log: %w", err)
	}
	s.State, err = state.Open(state.Options{
		Dir: filepath.Join(o.Dir, stateName), MustExist: logged, Logger: o.Logger, Failed: o.Failed,
		Expendable: o.Expendable, Lost: o.Lost,
	})
	_, isDamage := errors.AsType[*file.DamageError](err)
	if !isDamage && errors.Is(err, fs.ErrNotExist) {
		return s, file.Damaged(o.Dir, "its state is incomplete: %w", err)
	}
	if err != nil {
		return s, fmt.Errorf("state on disk: %w", err)
	}
	return s, nil
}

// lock locks a data directory using take, which is file.Lock or file.LockReadOnly.
func lock(dir string, take func(name string) (io.Closer, error)) (io.Closer, error) {
	l, err := take(filepath.Join(dir, lockName))
	switch {
	case errors.Is(err, file.ErrLocked):
		return nil, fmt.Errorf("data directory %s is in use: %w", dir, err)
	case err != nil:
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	return l, nil
}

// Replay calls f for every record in the log, in order, and returns the log ready for appending. A missing log
// is an error unless the state is empty.
func (s *Storage) Replay(f func(*consensus.Record) error) (*wal.Log, error) {
	isNew, err := s.State.Empty()
	if err != nil {
		return nil, fmt.Errorf("state on disk: %w", err)
	}

	o := s.logOptions()
	o.MustExist = !isNew
	l, err := wal.Open(o, f)
	if err != nil {
		return nil, fmt.Errorf("write-ahead log: %w", err)
	}
	return l, nil
}

// CheckContinuity checks that there is no gap between a data directory's state and its log, whose records have
// been passed to recovery. The log drops the batches that a saved state contains. If the database then loses its last
// saves, because the end of its manifest is damaged, it opens with an older state and reports no error. Batches
// that other replicas may rely on would then be missing.
func CheckContinuity(dir string, recovery *consensus.Recovery) error {
	saved, reached := recovery.Reach()
	if reached >= saved {
		return nil
	}
	return file.Damaged(dir, "its state is outdated: the log says that the state after batch %d was saved, but the "+
		"state and the log together only reach batch %d", saved, reached)
}

func (s *Storage) logOptions() wal.Options {
	// An epoch may have raised the batch limits, so none are applied here. The batches in the log were checked
	// when they arrived.
	limits := message.Limits{
		MaxBatch: math.MaxInt, MaxBatchBytes: math.MaxInt, Signed: s.o.Limits.Signed, Programs: true, OrderedReads: true,
		IdempotencyKeys: true,
	}

	// Segments grow with the batch limit, because a frame that does not fit needs an oversized one, which is never
	// reused.
	segment := cmp.Or(testhook.SegmentBytes(), max(wal.DefaultSegmentBytes, 2*int64(s.o.Limits.MaxBatchBytes)))

	return wal.Options{
		FS:           s.disk,
		Dir:          filepath.Join(s.o.Dir, logName),
		Cluster:      s.o.Identity.Cluster,
		Limits:       limits,
		SegmentBytes: (segment + file.Block - 1) / file.Block * file.Block,
		Bodies:       s.Bodies,
		ReadOnly:     s.readOnly,
	}
}

// Close closes and unlocks the directory. The Writer must already have closed the log.
func (s *Storage) Close() (err error) {
	s.Bodies.Close()
	if s.State != nil {
		err = s.State.Close()
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}

	s.State = nil
	s.lock = nil
	return err
}

// Sync describes the method by which log writes are made durable and, if it is a fallback, the reason.
func (s *Storage) Sync() string {
	method, err := s.disk.SyncMethod(filepath.Join(s.o.Dir, logName))
	if err != nil {
		return fmt.Sprintf("%s (%v)", method, err)
	}
	return string(method)
}

// Usage returns the number of bytes that the log and the state, including the history, occupy on disk. Segments
// that the log has handed over to the history count towards the state.
func (s *Storage) Usage() (log, state uint64) {
	state = s.State.DiskUsage()
	entries, err := os.ReadDir(filepath.Join(s.o.Dir, logName))
	if err != nil {
		return 0, state
	}

	for _, e := range entries {
		info, err := e.Info()
		switch {
		case err != nil:
			// The file has been renamed or deleted since it was listed.
		case wal.OfHistory(e.Name()):
			state += uint64(info.Size())
		default:
			log += uint64(info.Size())
		}
	}
	return log, state
}
