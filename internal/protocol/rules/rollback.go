package rules

import (
	"time"

	"github.com/pbft-go/pbft/crypto"
)

// This file defines what the state remembers of the recoveries that may have lost answered writes, and derives the
// floor from it (docs/internals/recovery.md).
//
// The record is a system entry, which is written under every version of the rules. A release that does not know it
// carries it along like any other system entry, and so computes the same digests.

// A Rollback describes the rollbacks in a state's past. It is zero if there has been none.
type Rollback struct {
	// TimeUS is the time in the plan of the last rollback, in microseconds since 1970.
	TimeUS int64
	// Batch is the last batch that the last rollback has kept. Any higher number may have been used before it.
	Batch uint64
	// First is the Batch of the first rollback. No number up to it has been used twice.
	First uint64
}

// Happened reports whether there has been a rollback.
func (r Rollback) Happened() bool { return r.TimeUS != 0 }

// Floor returns the floor that the last rollback has set, or 0 if there has been none.
func (r Rollback) Floor() int64 { return FloorAt(r.TimeUS) }

// Then returns the record after a further rollback, which has the given time and keeps the batches up to batch.
func (r Rollback) Then(timeUS int64, batch uint64) Rollback {
	// A floor that fell would hand out its numbers again.
	next := Rollback{TimeUS: max(timeUS, r.TimeUS), Batch: batch, First: batch}
	if r.Happened() {
		next.First = r.First
	}
	return next
}

// originUS is the time at which the floor is 0.
var originUS = time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC).UnixMicro()

// stepUS is the time in which the floor rises by 1. This makes 31,250 a second, and keeps it below etcd's highest
// revision, 2^46, until the year 2096.
const stepUS = 32

// FloorAt returns the floor of a rollback with the given time. It exceeds every number that was counted up from 0 or
// from an earlier floor, unless the counter was faster than the floor on average.
func FloorAt(timeUS int64) int64 { return (max(timeUS, originUS) - originUS) / stepUS }

// key is the key of the system entry.
var key = []byte("R")

// A RollbackStore holds system entries.
type RollbackStore interface {
	Mark(key []byte) ([]byte, bool)
	ForceMark(key, value []byte)
}

// ReadRollback returns the record in a store.
func ReadRollback(store RollbackStore) Rollback {
	stored, _ := store.Mark(key) // A missing system entry reads as zeros.
	in := crypto.NewReader(stored)
	return Rollback{TimeUS: int64(in.U64()), Batch: in.U64(), First: in.U64()}
}

// Write replaces the record in a store.
func (r Rollback) Write(store RollbackStore) {
	stored := crypto.AppendU64(nil, uint64(r.TimeUS))
	stored = crypto.AppendU64(stored, r.Batch)
	store.ForceMark(key, crypto.AppendU64(stored, r.First))
}
