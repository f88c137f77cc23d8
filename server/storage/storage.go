// Package storage is the data directory of a replica:
//
//	replica.yaml  the replica and the cluster that it belongs to (marker.go)
//	nodes.yaml    the addresses of the replicas at the last start (nodes.go)
//	LOCK          locked while a process uses the directory
//	damaged/      data that could not be used any more (aside.go)
//	log/          write-ahead log: votes, bodies, view changes (package wal)
//	state/        application state, client table, history (package state)
//
// A vote is sent only after its record is durable: the core's records go through a Writer,
// which reports when they are. The log has everything that the saved state does not contain
// yet. docs/operations.md describes the directory, docs/log-format.md the log.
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
	"github.com/pbft-go/pbft/internal/testhook"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/storage/file"
	"github.com/pbft-go/pbft/server/storage/state"
	"github.com/pbft-go/pbft/server/storage/wal"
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
	Nodes    []config.Node // the present addresses of the replicas
	Limits   message.Limits
	Logger   *slog.Logger
	Failed   func(error) // gets errors of background work, from any goroutine

	Expendable []byte      // tables of the state that the protocol does not need
	Lost       func(error) // gets the damage in these tables, from any goroutine
}

// Storage is an open data directory.
type Storage struct {
	State  *state.DB
	Bodies *wal.Bodies // in the log
	New    bool        // the directory was empty

	o        Options
	disk     *file.Disk
	readOnly bool
	lock     io.Closer
}

// Open locks a data directory, and makes it if it is missing. Replay must follow. Errors name
// the file and what to do. Damage is never repaired.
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
	if s.lock, err = lock(o.Dir, file.Lock); err != nil {
		return s, err
	}
	if err := finishAside(s.disk, o.Dir); err != nil {
		return s, err
	}
	if s.New, err = claim(o.Dir, &o.Identity); err != nil {
		return s, err
	}
	if err := recordNodes(o.Dir, o.Nodes); err != nil {
		return s, err
	}
	// The state is made before the log: if there is a log, there must be a state.
	logged, err := wal.Exists(s.disk, filepath.Join(o.Dir, logName))
	if err != nil {
		return s, fmt.Errorf("write-ahead log: %w", err)
	}
	s.State, err = state.Open(state.Options{Dir: filepath.Join(o.Dir, stateName), MustExist: logged, Logger: o.Logger, Failed: o.Failed, Expendable: o.Expendable, Lost: o.Lost})
	if _, told := errors.AsType[*file.DamageError](err); !told && errors.Is(err, fs.ErrNotExist) {
		return s, file.Damaged(o.Dir, "its state is not all there: %w", err)
	}
	if err != nil {
		return s, fmt.Errorf("state on disk: %w", err)
	}
	return s, nil
}

// lock locks a data directory by file.Lock or file.LockToLook.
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

// Replay calls f for every record of the log, in order, and returns the log, open to append.
// It may be missing only if the state is empty.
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

// CheckContinuity checks that there is no gap between the state of a data directory and its log,
// whose records y has. The log deletes what a saved state contains. If the database loses its
// last saves, because the end of its manifest is damaged, it opens with an older state and
// without an error. Then batches are missing that other replicas may rely on.
func CheckContinuity(dir string, y *consensus.Recovery) error {
	saved, now := y.Reach()
	if now >= saved {
		return nil
	}
	return file.Damaged(dir, "its state is an old one: the log says that the state after batch %d was saved, and state and log together lead to batch %d only", saved, now)
}

func (s *Storage) logOptions() wal.Options {
	// An epoch may have raised the limits of batches. Those in the log were checked when they came.
	limits := message.Limits{MaxBatch: math.MaxInt, MaxBatchBytes: math.MaxInt, Signed: s.o.Limits.Signed}
	segment := cmp.Or(testhook.SegmentBytes(), max(wal.DefaultSegmentBytes, 2*int64(s.o.Limits.MaxBatchBytes)))
	return wal.Options{
		FS: s.disk, Dir: filepath.Join(s.o.Dir, logName), Cluster: s.o.Identity.Cluster, Limits: limits,
		SegmentBytes: (segment + file.Block - 1) / file.Block * file.Block,
		Bodies:       s.Bodies, ReadOnly: s.readOnly,
	}
}

// Close closes and unlocks the directory. The Writer must have closed the log.
func (s *Storage) Close() (err error) {
	s.Bodies.Close()
	if s.State != nil {
		err = s.State.Close()
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	s.State, s.lock = nil, nil
	return err
}

// Sync names the system calls that write the log.
func (s *Storage) Sync() string {
	method, err := s.disk.SyncMethod(filepath.Join(s.o.Dir, logName))
	if err != nil {
		return fmt.Sprintf("%s (%v)", method, err)
	}
	return string(method)
}

// Usage returns the bytes on disk of the log, and of state and history. Segments that the log
// left to the history count for the latter.
func (s *Storage) Usage() (log, state uint64) {
	state = s.State.DiskUsage()
	entries, err := os.ReadDir(filepath.Join(s.o.Dir, logName))
	if err != nil {
		return 0, state
	}
	for _, e := range entries {
		i, err := e.Info()
		switch {
		case err != nil: // it was deleted meanwhile
		case wal.OfHistory(e.Name()):
			state += uint64(i.Size())
		default:
			log += uint64(i.Size())
		}
	}
	return log, state
}
