// Package kvop defines the JSON form of the operations and results of the application kv (docs/kv.md).
//
// Which operations are valid, the errors for all others, and the bytes of every result are replicated state since
// version 6 of the rules, which later versions have extended. They must not change with the release of Go, so replicas
// do not use encoding/json for them.
//
// # Adding an operation
//
// A new operation needs a version of the rules that has not been released. The history holds no changes for kv, so
// every write must be derivable from its operation and its result. That is why add returns its sum.
//
//  1. In grammar.go, add the form to that version's grammar, or to its steps. If the version has no grammar yet, add
//     one with steps of its own, list it in grammars, and say there what it adds, for the advice to older clusters.
//  2. Read any new field in parse.go, and write it in encode.go, with the fields sorted. If the verb only reads, list
//     it in [Op.Writes]. If it returns values, measure them in server/internal/kvstate.
//  3. Derive its writes in change.go. Until you do, its batches are gaps, which make the mirrors start afresh.
//  4. Execute it in server/statemachine/kv: a step in plan.go, and an operation in json.go.
//  5. Add it to the model in internal/testing/kvmodel. The tests of server/statemachine/kv fail until the model, the
//     store and the derived mirror agree.
//  6. Pin its encoding and errors in parse_test.go, with those that the earlier version gives.
//  7. Offer it in client/pbftkv, the two libraries and client/command, with the same bytes, so that a write can be
//     repeated through any of them. Describe it in docs/kv.md and docs/internals/encoding.md.
package kvop

import (
	"bytes"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// Limits on operations.
const (
	MaxKey    = 1024 // the maximum length of a key, in bytes
	MaxListed = 1000 // the maximum number of keys in one result of List

	MaxExpiringKey = 256                        // the maximum length of a key that expires, which names its timer
	MaxTTL         = 100 * 365 * 24 * time.Hour // the longest time after which a key may expire

	MaxConditions = 100     // the maximum number of conditions of an Atomic
	MaxSteps      = 100     // the maximum number of steps of an Atomic
	MaxGot        = 1 << 20 // the maximum total size of the values that the steps of an Atomic get, in bytes
)

// A Verb says what an operation does.
type Verb string

// The verbs. The text form has the first five too.
const (
	Put    Verb = "put"
	Get    Verb = "get"
	Delete Verb = "delete"
	CAS    Verb = "cas"
	List   Verb = "list"
	Add    Verb = "add"
	Atomic Verb = "atomic"
)

// An Op is an operation, or a step of one.
type Op struct {
	Verb  Verb
	Key   []byte        // Key is the key or, for List, the prefix.
	Value []byte        // Value is what Put or CAS stores.
	TTL   time.Duration // TTL is the time after which the entry expires that a Put writes or an Add creates, or 0.

	Old      []byte // Old is the value that CAS expects.
	IfAbsent bool   // IfAbsent makes CAS expect that the key does not exist.

	After  []byte // After is the key after which List begins.
	Limit  int    // Limit is the most keys that List returns, or 0 for MaxListed.
	Values bool   // Values makes List return the values too.

	Amount    int64  // Amount is what Add adds.
	Min       *int64 // Min, if it is set, is the lowest value that Add may leave.
	FromFloor bool   // FromFloor makes Add count from the floor of the last rollback if the value is lower.

	Conditions []Condition // Conditions must all hold before the steps of an Atomic run.
	Steps      []Op
}

// A Condition demands that a key is absent, that it exists, or that it has a given value.
type Condition struct {
	Key      []byte
	Exists   bool
	HasValue bool // HasValue implies Exists.
	Value    []byte
}

// Holds reports whether a key's content meets the condition.
func (c *Condition) Holds(value []byte, exists bool) bool {
	return exists == c.Exists && (!c.HasValue || bytes.Equal(value, c.Value))
}

// Writes reports whether the operation can change the store. Only the verbs that are known to be reads cannot.
func (o *Op) Writes() bool {
	switch o.Verb {
	case Get, List:
		return false
	case Atomic:
		return slices.ContainsFunc(o.Steps, func(step Op) bool { return step.Writes() })
	default:
		return true
	}
}

// Keys returns the keys that the operation names, in its conditions and then in its steps. Some may occur twice.
func (o *Op) Keys() [][]byte {
	if o.Verb != Atomic {
		return [][]byte{o.Key}
	}

	keys := make([][]byte, 0, len(o.Conditions)+len(o.Steps))
	for i := range o.Conditions {
		keys = append(keys, o.Conditions[i].Key)
	}
	for i := range o.Steps {
		keys = append(keys, o.Steps[i].Key)
	}
	return keys
}

// IsJSON reports whether an operation is meant to be in the JSON form. None of these is valid in the text form.
func IsJSON(op []byte) bool {
	s := newScanner(op)
	return s.take("{")
}

// IsWrite reports whether an operation in either form asks to change the store.
func IsWrite(op []byte) bool {
	if IsJSON(op) {
		o, err := Parse(op)
		return err == nil && o.Writes()
	}

	// In the text form, a cas with two equal values is a read.
	words := bytes.SplitN(op, []byte(" "), 4)
	verb := Verb(words[0])
	compares := verb == CAS && len(words) == 4 && bytes.Equal(words[2], words[3])
	return verb == Put || verb == Delete || (verb == CAS && !compares)
}

// IsBatchFull reports whether a result says that its batch had no room for the value. A stored value can look the same.
func IsBatchFull(result []byte) bool {
	return string(result) == phrase.BatchFull
}

// IsPlainPut reports whether an operation begins as a put does in the text form, from the encoder, or with its fields
// sorted. A second "op" makes an operation invalid, so that beginning cannot disguise another verb.
func IsPlainPut(op []byte) bool {
	s := scanner{in: op}
	if s.sees("put ") || s.sees(`{"op":"put",`) {
		return true
	}
	if !s.takeHere(`{"key":"`) {
		return false
	}

	s.in = s.in[:min(len(s.in), 2*MaxKey)]
	s.literal()
	return s.sees(`","op":"put",`)
}
