package replica

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// The log can be released only up to the saved state. A save writes in small pieces so as not to delay votes, and so
// gets little of a disk that the log keeps busy. Each save would then be later and larger than the last. Once too much
// is unsaved, the log therefore pauses after each write. To the protocol that is merely a slower disk, for which flow
// control already holds the writers back.

const (
	// usualUnsaved is the size of the executed batches that may await a save, in bytes. It exceeds two intervals between
	// saves, so it is reached only if a save is still under way when the next one is due.
	usualUnsaved = 224 << 20
	// Each unsavedStep bytes beyond that lengthen the pause by the duration of the write. The increase is gradual, so
	// that the primary has time to reduce what it keeps in flight.
	unsavedStep = 16 << 20
	// briefLag is how long the excess is tolerated. A fast disk takes in that much within the normal time of a save.
	briefLag = time.Second
	// lagWarningPause is the time between two warnings.
	lagWarningPause = 10 * time.Minute
)

// saveLag tracks how far the saved state is behind execution. The zero value is ready for use.
type saveLag struct {
	mu      sync.Mutex
	batches []unsavedBatch
	bytes   int       // bytes is the total size of batches.
	since   time.Time // since is when bytes last rose above usualUnsaved.

	// These fields belong to the log's writer.
	grace  wait.Grace
	warned time.Time
}

type unsavedBatch struct {
	n     uint64
	bytes int
}

// executed records that batch n awaits a save.
func (l *saveLag) executed(n uint64, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.bytes <= usualUnsaved && l.bytes+bytes > usualUnsaved {
		l.since = time.Now()
	}
	l.batches = append(l.batches, unsavedBatch{n: n, bytes: bytes})
	l.bytes += bytes
}

// saved records that the state on disk contains the batches up to n.
func (l *saveLag) saved(n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.batches = slices.DeleteFunc(l.batches, func(b unsavedBatch) bool { return b.n <= n })
	l.bytes = 0
	for _, b := range l.batches {
		l.bytes += b.bytes
	}
}

// excess returns the number of unsaved bytes beyond usualUnsaved, or 0 unless that excess has lasted.
func (l *saveLag) excess() int {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.bytes <= usualUnsaved || time.Since(l.since) < briefLag {
		return 0
	}
	return l.bytes - usualUnsaved
}

// yield leaves the disk to a late save, after a write to the log that took the given time. It pauses for at most limit.
func (l *saveLag) yield(took, limit time.Duration, log *slog.Logger) {
	excess := l.excess()
	if excess == 0 {
		return
	}

	now := time.Now()
	if _, lasting := l.grace.Note(now); lasting && now.Sub(l.warned) >= lagWarningPause {
		l.warned = now
		log.Warn("the disk cannot save the state as fast as clients change it, so this replica is slowing down writes; "+
			"use a faster disk, or write less (docs/operations.md#disks)",
			"unsaved_bytes", usualUnsaved+excess, "limit_bytes", usualUnsaved)
	}

	steps := float64(excess) / unsavedStep
	time.Sleep(min(time.Duration(steps*float64(took)), limit))
}

// synced runs on the log's writer after each append.
func (d *disk) synced(took time.Duration) {
	r := d.r
	r.syncs.observe(took)

	// Votes wait for the pause, which must not look like a failure of the primary.
	d.lag.yield(took, r.config().ViewChangeTimeout/2, r.log)
}
