package statemachine

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
)

// Scanner is implemented by states whose entries can be listed. Applications call [Scan].
type Scanner interface {
	// Scan lists entries as described for the function [Scan].
	Scan(prefix []byte) iter.Seq2[[]byte, []byte]
}

// Scan returns the keys that start with prefix, and their values, in ascending order of the keys. The order
// depends on nothing but the keys, so Scan is safe to use in Apply, Read and Restored alike.
//
// The keys and values are copies, which the caller may keep. The body of the loop may change the state: a key that it
// deletes is skipped, a key that it adds is not visited, and each value is read when its key is reached.
//
// The state is a hash table, so Scan looks at all keys, however few of them match, unless the application has declared
// the prefix with [Ordered]. Without that, do not use it for every request.
//
// Scan panics if st is not a [Scanner]. Both a replica's state and the result of execution.NewStore are Scanners.
func Scan(st View, prefix []byte) iter.Seq2[[]byte, []byte] {
	return need[Scanner](st, "Scan").Scan(prefix)
}

// Ordered is implemented by applications that list keys often.
type Ordered interface {
	// OrderedPrefixes returns the prefixes under which a replica indexes the keys. Within one of them, the cost of
	// [Scan], [Range] and [Keys] follows the number of keys visited. No result depends on the prefixes.
	// Clients can mirror only the keys under these prefixes (docs/feeds.md). The index takes memory, and the changes
	// to those keys take room in the history.
	OrderedPrefixes() []string
}

// Ranger is implemented by states whose keys can be listed from any point. Applications call [Range] or [Keys].
type Ranger interface {
	KeysIn(start, end []byte) iter.Seq[[]byte]
}

// Keys is like [Range], but does not read the values.
func Keys(st View, start, end []byte) iter.Seq[[]byte] {
	return need[Ranger](st, "Range").KeysIn(start, end)
}

// Range is like [Scan], but lists the entries from start up to, but not including, end. A nil end means no bound.
// It panics if st is not a [Ranger].
func Range(st View, start, end []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for key := range Keys(st, start, end) {
			if value, _ := st.Get(key); !yield(key, bytes.Clone(value)) {
				return
			}
		}
	}
}

// PrefixEnd returns the end of the range of all keys that start with prefix.
func PrefixEnd(prefix []byte) []byte {
	// A byte of 0xff cannot be incremented, so it is dropped. If no byte is left, the range has no end.
	for i, c := range slices.Backward(prefix) {
		if c < 0xff {
			return append(prefix[:i:i], c+1)
		}
	}
	return nil
}

// Sizer is implemented by states that know their size. Applications call [Size].
type Sizer interface {
	// Size returns the number of bytes in use.
	Size() int
	// Limit returns the largest size to which the state may grow, in bytes.
	Limit() int
}

// EntryOverhead is the number of bytes that an entry or a timer adds to the size of the state, on top of its key and
// value. The value of a timer takes 8 bytes.
const EntryOverhead = 8

// Size returns the number of bytes that the entries and timers of st take up, and the limit for that number, which is
// the setting max_state_bytes. Both are the same on every replica. used can exceed limit if the limit was lowered.
//
// Size panics if st is not a [Sizer]. Both a replica's state and the result of execution.NewStore are Sizers.
func Size(st View) (used, limit int) {
	s := need[Sizer](st, "Size")
	return s.Size(), s.Limit()
}

// A wrapper is a state, defined in this package, that wraps another state to add a feature.
type wrapper interface{ unwrap() View }

// find returns the outermost state that implements T, looking through the wrappers of this package.
func find[T any](st View) (T, bool) {
	for {
		t, ok := st.(T)
		w, wraps := st.(wrapper)
		if ok || !wraps {
			return t, ok
		}
		st = w.unwrap()
	}
}

// need is like find, but panics if no state implements T. function names the caller in the panic message.
func need[T any](st View, function string) T {
	t, ok := find[T](st)
	if !ok {
		panic(fmt.Sprintf("statemachine: a state of type %T does not support %s; in tests, use execution.NewStore",
			st, function))
	}
	return t
}
