package kvop

import "github.com/pbft-go/pbft/server/statemachine"

// An ExpirySwitch says whether a store lets keys expire. The store embeds it, and so gains no exported name.
//
// The timer of an entry has the entry's key, and an application that embeds the store may be using such timers for its
// own purposes. The switch is therefore off, until a replica has found that the store is its whole application.
type ExpirySwitch struct{ meter IndexMeter }

func (s *ExpirySwitch) expirySwitch() *ExpirySwitch { return s }

// A Switched is a store that embeds an ExpirySwitch.
type Switched interface{ expirySwitch() *ExpirySwitch }

// An IndexMeter returns the size of the index of a state's timers, which must be the same at every replica.
type IndexMeter func(statemachine.View) int

// AllowExpiry lets the keys of a store expire.
func AllowExpiry(store Switched, meter IndexMeter) { store.expirySwitch().meter = meter }

// MeterOf returns the meter that was passed to AllowExpiry for a store, or nil if its keys cannot expire.
func MeterOf(store Switched) IndexMeter { return store.expirySwitch().meter }
