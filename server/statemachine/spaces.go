package statemachine

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol"
)

// A Space is a key prefix with a list of writers and a quota (docs/spaces.md). The administrators define the spaces,
// and the application enforces them, because only it knows what its keys mean. It has these fields:
//
//	Prefix  string
//	Writers []string // the names, as Op.Caller returns them, that may change the keys
//	Endings []string // further names that may do so: "north" stands for all that end in "@north"
//	Quota   int      // the limit on the size of the entries, in bytes
//	Compact bool     // whether the writers may discard history that all spaces share
//
// Its method Lists(caller string) bool reports whether a caller is one of the writers, by its name or by its ending.
//
// The cluster cannot tell whether an application enforces spaces. Check each write before making it:
//
//	spaces, _ := statemachine.SpacesOf(st)
//	if err := spaces.CheckPut(st, op.Caller(), key, value); err != nil {
//		r.AddString("ERROR " + err.Error())
//		continue
//	}
//
// Check a deletion with [Spaces.Allows], and a range with [Spaces.Covers]. Without spaces, the checks allow everything.
// Test them with CheckDeterminismWithSpaces and Cluster.SetSpace of package replicatest. To give each founder a space,
// pass --set own_spaces=SIZE to the server's command assemble.
type Space = protocol.Space

// Spaces is a list of spaces, sorted by prefix, in which no prefix begins with another.
type Spaces []Space

// Find returns the index of the space that contains key, or -1 if there is none.
func (s Spaces) Find(key []byte) int {
	if len(s) == 0 {
		return -1
	}

	// Only the last prefix that does not sort after the key can match. Every write runs this loop, so it is written
	// without a branch that depends on the key.
	i := 0
	for n := len(s); n > 1; n -= n / 2 {
		upper := 0
		if s[i+n/2].Prefix <= string(key) {
			upper = 1
		}
		i += upper * (n / 2)
	}

	if prefix := s[i].Prefix; len(key) < len(prefix) || string(key[:len(prefix)]) != prefix {
		return -1
	}
	return i
}

// Allows reports whether caller may change key. If there are no spaces, everybody may change every key.
func (s Spaces) Allows(caller string, key []byte) bool {
	return len(s) == 0 || s.lists(s.Find(key), caller)
}

func (s Spaces) lists(i int, caller string) bool { return i >= 0 && s[i].Lists(caller) }

// Covers reports whether caller may change start and every other possible key below end. A nil end means no bound.
func (s Spaces) Covers(caller string, start, end []byte) bool {
	if len(s) == 0 {
		return true
	}

	// The range may span several spaces, provided that each begins exactly where the one before it ends.
	for i := s.Find(start); s.lists(i, caller); i = s.Find(start) {
		start = PrefixEnd([]byte(s[i].Prefix))
		if start == nil || (end != nil && string(end) <= string(start)) {
			return true
		}
	}
	return false
}

// These errors are the same on every replica. Their texts never change, so they may be used in results.
var (
	ErrNotWriter = errors.New(protocol.NotWriter)
	ErrQuota     = errors.New(`the quota of the key's space is used up: delete keys, ` +
		`or ask the administrators to raise it`)
)

// CheckPut returns [ErrNotWriter] or [ErrQuota] if the spaces forbid caller to store value under key. A write that adds
// no bytes is never refused for the quota. s must be the result of [SpacesOf] for st.
func (s Spaces) CheckPut(st View, caller string, key, value []byte) error {
	if len(s) == 0 {
		return nil
	}

	i := s.Find(key)
	if !s.lists(i, caller) {
		return ErrNotWriter
	}

	room := max(s[i].Quota-SpaceBytes(st, i), 0)
	if EntryOverhead+len(key)+len(value) <= room {
		return nil
	}

	// Overwriting a key needs room only for the growth of its value. Checking that last spares most writes a lookup.
	if old, ok := st.Get(key); ok && len(value)-len(old) <= room {
		return nil
	}
	return ErrQuota
}

// SpaceView is implemented by states that know the spaces. Applications call [SpacesOf] and [SpaceBytes].
type SpaceView interface {
	Spaces() (spaces Spaces, generation uint64)
	SpaceBytes(i int) int
}

// SpacesOf returns the agreed spaces, which the caller must not modify, and a number that changes whenever they do.
// They change only between batches. The number is 0 as long as rules_version is below 3, which is too old for spaces.
func SpacesOf(st View) (spaces Spaces, generation uint64) {
	if v, ok := find[SpaceView](st); ok {
		return v.Spaces()
	}
	return nil, 0
}

// SpaceBytes returns the part of [Size] that is taken up by the entries and timers whose keys are in space i. The state
// keeps this number up to date, so the application needs no cache.
func SpaceBytes(st View, i int) int {
	if v, ok := st.(SpaceView); ok { // This runs for every write, and is faster than the generic search.
		return v.SpaceBytes(i)
	}
	return need[SpaceView](st, "SpaceBytes").SpaceBytes(i)
}

// SpaceMeter is implemented by applications that store their clients' keys under other keys, so that [SpaceBytes] does
// not apply to them. A replica calls it between batches, for reports only. Such an application tracks the sizes
// itself, and recomputes them in Restored, and whenever the spaces change.
type SpaceMeter interface {
	// SpaceUsage returns the number of bytes that count towards the quota of space i.
	SpaceUsage(st View, i int) int
	// KeysOutside returns the number of keys that do not begin with prefix.
	KeysOutside(st View, prefix string) int
}
