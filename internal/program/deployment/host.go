package deployment

import "iter"

// ChargedTimersSince is the first language in which the memory for indexing timers counts towards max_state_bytes.
const ChargedTimersSince = 1

// An Identity holds what the cluster knows about a caller, beyond its name.
type Identity struct {
	Organisation  string // Organisation is empty if the caller belongs to none.
	Administrator string // Administrator is the caller's public key, if that is an administrator's.
}

// A Host answers the questions of programs that package statemachine has no function for. Its answers are the same on
// every replica. It changes nothing, so a state that wraps another need not intercept it.
type Host interface {
	// Signer identifies who has signed an operation of the current batch.
	Signer(client string, number uint64) Identity
	// OrganisationOf returns the organisation of a granted name, or "".
	OrganisationOf(name string) string
	// Organisations returns the sorted names of the present organisations. The caller must not change them.
	Organisations() []string
	// OrganisationID returns the id of a present organisation; see [OrganisationIDs].
	OrganisationID(name string) string
	// KeysDescending is like statemachine.Keys, but begins with the last key.
	KeysDescending(start, end []byte) iter.Seq[[]byte]
	// Timers returns the key and the time of every timer, in the order in which they will fire.
	Timers() iter.Seq2[[]byte, int64]
	// TimerIndexBytes returns the memory that the timers need beyond their part of statemachine.Size.
	TimerIndexBytes() int
	// SpaceIndexBytes returns the part of TimerIndexBytes that belongs to the timers of a space.
	SpaceIndexBytes(space int) int
}

// Hosted is implemented by every state that a replica passes to its application.
type Hosted interface{ Host() Host }
