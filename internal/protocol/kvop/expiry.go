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

// An IndexMeter returns the size of the index of a state's timers, which must be the same at every replica. It counts
// only the timers of one space, unless that is WholeState.
type IndexMeter func(st statemachine.View, space int) int

// WholeState makes an IndexMeter count all timers.
const WholeState = -1

// IndexOverhead is what the index needs for a timer, besides a copy of its key. Programs and kv are charged for it, so
// it must never change.
const IndexOverhead = 96

// AllowExpiry lets the keys of a store expire.
func AllowExpiry(store Switched, meter IndexMeter) { store.expirySwitch().meter = meter }

// MeterOf returns the meter that was passed to AllowExpiry for a store, or nil if its keys cannot expire.
func MeterOf(store Switched) IndexMeter { return store.expirySwitch().meter }

// A SpaceMeter measures each space's part of the index of timers. A state embeds it, and so gains no exported name.
type SpaceMeter struct{ measure func(space int) int }

// NewSpaceMeter returns a meter that calls measure.
func NewSpaceMeter(measure func(space int) int) SpaceMeter { return SpaceMeter{measure: measure} }

func (m SpaceMeter) spaceIndexBytes(space int) int { return m.measure(space) }

// SpaceIndexBytes returns a space's part of the index of timers, in bytes, given a state that embeds a SpaceMeter.
func SpaceIndexBytes(st interface{ spaceIndexBytes(int) int }, space int) int {
	return st.spaceIndexBytes(space)
}
