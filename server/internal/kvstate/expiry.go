// Package kvstate holds what the key-value store shares with the replica around it: the measuring of results and of the
// index of timers. Its operations and their encoding, which clients need too, are in package kvop.
package kvstate

import (
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Expiry is the private part of a key-value store, and says whether its keys may expire.
//
// The timer of an entry has the entry's key, and an application that embeds the store may be using such timers for its
// own purposes. Expiry is therefore off, until a replica has found that the store is its whole application.
type Expiry struct {
	Allowed bool
	// IndexBytes measures the index of the timers, for which the store charges its writers. It is nil unless Allowed.
	IndexBytes IndexMeter
}

// AllowExpiry lets the keys of a store expire. The store cannot measure the index of its timers itself, because that
// belongs to the replica, so it is given indexBytes.
func AllowExpiry(store private.Embedder[Expiry], indexBytes IndexMeter) {
	private.Set(store, Expiry{Allowed: true, IndexBytes: indexBytes})
}

// An IndexMeter returns the size of the index of a state's timers, which must be the same at every replica. It counts
// only the timers of one space, unless that is WholeState.
type IndexMeter func(st statemachine.View, space int) int

// WholeState makes an IndexMeter count all timers.
const WholeState = -1

// IndexOverhead is what the index needs for a timer, besides a copy of its key. Programs and kv are charged for it, so
// it must never change.
const IndexOverhead = 96

// A SpaceIndexMeter is the private part of a merkle.Store. It measures a space's part of the index of timers.
type SpaceIndexMeter func(space int) int

// SpaceIndexBytes returns a space's part of the index of a state's timers, in bytes.
func SpaceIndexBytes(st private.Embedder[SpaceIndexMeter], space int) int {
	measure := private.Of(st)
	return measure(space)
}
