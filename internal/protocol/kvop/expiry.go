package kvop

// An ExpirySwitch says whether a store lets keys expire. The store embeds it, and so gains no exported name.
//
// The timer of an entry has the entry's key, and an application that embeds the store may be using such timers for its
// own purposes. The switch is therefore off, until a replica has found that the store is its whole application.
type ExpirySwitch struct{ on bool }

func (s *ExpirySwitch) expirySwitch() *ExpirySwitch { return s }

// A Switched is a store that embeds an ExpirySwitch.
type Switched interface{ expirySwitch() *ExpirySwitch }

// AllowExpiry lets the keys of a store expire.
func AllowExpiry(store Switched) { store.expirySwitch().on = true }

// AllowsExpiry reports whether AllowExpiry has been called for a store.
func AllowsExpiry(store Switched) bool { return store.expirySwitch().on }
