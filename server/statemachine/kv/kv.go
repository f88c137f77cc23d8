// Package kv is a key-value store whose commands have a text form and a JSON form. The text commands and their results
// are:
//
//	put K V         OK
//	get K           the value, or NOT_FOUND
//	delete K        OK, or NOT_FOUND
//	cas K OLD NEW   OK, MISMATCH followed by the current value, or NOT_FOUND
//	list P [AFTER]  OK, or MORE if others remain, followed by up to 1,000 keys with prefix P that sort after AFTER
//
// A value may itself be the text NOT_FOUND, which get returns as it is. New programs should use the JSON form, which
// distinguishes that from a missing key.
//
// Words are separated by a single space. V and NEW extend to the end of the operation, and may contain any bytes. A
// command that is malformed, or for which the state has no room, changes nothing and returns ERROR followed by the
// reason. Once the results of a batch have reached MaxResults bytes, any further command that would return a value
// gets an ERROR too. Otherwise a few bytes of commands could ask for gigabytes. This does not concern commands that
// are sent as reads nor, from version 9 of the rules on, those whose own result has at most 4 KiB.
//
// The JSON form needs version 6 of the rules. It takes any bytes as keys and values, and its results are never
// ambiguous. docs/kv.md defines it. This command creates a key only if it is absent:
//
//	{"op":"cas","key":"my key","old":null,"new":"my value"}
//
// From version 8 on, the JSON form can also add to an integer, and run several steps atomically if some conditions
// hold. A put can then expire too, but not in an application that embeds the store, whose timers remain its own. From
// version 9 on, so can a key that an add creates.
//
// If the cluster has spaces, a command that they forbid also changes nothing and returns an ERROR.
package kv

import (
	"bytes"
	"strconv"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Limits on commands and their results.
const (
	MaxKey     = kvop.MaxKey // maximum length of a key, in bytes
	MaxResults = 16 << 20    // size of a batch's results, in bytes, at which no further large results are given
)

// KV is the key-value store application.
type KV struct {
	commands [window]command
	keys     [window][]byte
	expiryPart
}

// expiryPart gives the embedded field an unexported name.
type expiryPart = private.Part[kvstate.Expiry]

// window is the number of commands whose keys are prefetched at once. It is small enough that their data fits
// in a core's private cache.
const window = 128

// New returns a new key-value store application.
func New() statemachine.StateMachine { return &KV{} }

var (
	okText   = []byte("OK")
	notFound = []byte("NOT_FOUND")
	space    = []byte(" ")
)

const mismatch = "MISMATCH "

// Apply runs the commands in order.
func (kv *KV) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	kv.apply(b, st, r, nil)
}

// apply is like Apply. Unless p is nil, it also lets p save the values that the commands may replace.
func (kv *KV) apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results, p *past) {
	version := statemachine.RulesVersionOf(st)
	expiry := private.Of(kv)

	w := writer{st: st, results: r, past: p, timeUS: b.TimeUS}
	w.spaces, _ = statemachine.SpacesOf(st)
	w.indexBytes = expiry.IndexBytes
	w.expiry = version >= rules.KVAtomicSince && expiry.Allowed
	w.chargesIndex = w.expiry && version >= rules.KVChargedExpirySince
	w.sparesSmall = version >= rules.SmallResultsSince

	if w.expiry {
		for _, timer := range b.Timers {
			w.expire(timer.Key)
		}
	}

	for ops := b.Ops; len(ops) > 0; {
		n := min(window, len(ops))
		for i := range n {
			kv.commands[i].parse(ops[i].Data, version)
			kv.keys[i] = kv.commands[i].key
		}
		st.Prefetch(kv.keys[:n])

		for i := range n {
			if len(w.spaces) > 0 {
				w.name = ops[i].Caller()
			}
			kv.commands[i].run(&w)
		}
		ops = ops[n:]
	}

	// The commands point into the batch, which must not be retained.
	clear(kv.commands[:])
	clear(kv.keys[:])
}

// Read implements statemachine.Reader. It answers get and list, and also a text cas whose OLD and NEW are equal, since
// that changes nothing.
func (kv *KV) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	var c command
	c.parse(op, statemachine.RulesVersionOf(st))
	if result, ok = c.read(st, b); ok {
		return result, true
	}

	// An application that embeds a KV may know more commands, so a mistake is reported only if Apply cannot follow.
	if _, ordered := statemachine.TimeOf(st); ordered && !kvop.IsWrite(op) {
		return append(b, c.mistake()...), true
	}
	return b, false
}

func (c *command) read(st statemachine.View, b []byte) (result []byte, ok bool) {
	switch {
	case c.json != nil && c.json.writes():
		return b, false
	case c.json != nil:
		return c.json.read(st, b), true
	case c.lists(st):
		return c.list(st, b), true
	}

	if len(c.key) == 0 || len(c.key) > MaxKey {
		return b, false
	}

	before, after, complete := bytes.Cut(c.rest, space)
	isGet := string(c.name) == "get" && !c.more
	isComparison := string(c.name) == "cas" && complete && bytes.Equal(before, after)
	if !isGet && !isComparison {
		return b, false
	}

	value, found := st.Get(c.key)
	switch {
	case !found:
		return append(b, notFound...), true
	case isGet:
		return append(b, value...), true
	case bytes.Equal(value, before):
		return append(b, okText...), true
	default:
		return append(append(b, mismatch...), value...), true
	}
}

// command is an operation that has been split at its first two spaces. In the JSON form, it has only key and json.
type command struct {
	name, key, rest []byte
	more            bool // whether a space follows the key
	json            *jsonCommand
}

func (c *command) parse(op []byte, version uint64) {
	// Earlier rules take the JSON form for a malformed text command.
	if version >= rules.KVJSONSince && kvop.IsJSON(op) {
		parsed := parseJSON(op, version)
		*c = command{key: parsed.Key, json: parsed}
		return
	}

	c.json = nil
	c.name, c.rest, _ = bytes.Cut(op, space)
	c.key, c.rest, c.more = bytes.Cut(c.rest, space)
}

func (c *command) run(w *writer) {
	switch {
	case c.json != nil:
		c.json.run(w)
	case c.lists(w.st):
		page := kvop.Op{Verb: kvop.List, Key: c.key, After: c.rest}
		w.give(func() bool { return kvstate.OpMayBeSmall(&page, w.st) }, func(b []byte) []byte { return c.list(w.st, b) })
	case c.mistake() != "":
		w.results.AddString(c.mistake())
	case string(c.name) == "put":
		w.expireIfOverdue(c.key)
		w.put(c.key, c.rest, okText)
	case string(c.name) == "delete":
		w.expireIfOverdue(c.key)
		w.delete(c.key, okText, notFound)
	case string(c.name) == "cas":
		c.compareAndSwap(w)
	default:
		c.get(w)
	}
}

// mistake returns the result of a text command other than list if it is malformed, and "" otherwise.
func (c *command) mistake() string {
	switch {
	case len(c.key) == 0:
		return "ERROR the command needs a key: put K V, get K, delete K, cas K OLD NEW"
	case len(c.key) > MaxKey:
		return "ERROR the key has " + strconv.Itoa(len(c.key)) + " bytes, the most allowed is " + strconv.Itoa(MaxKey)
	}

	switch string(c.name) {
	case "put":
		if !c.more {
			return "ERROR put needs a value: put K V"
		}
	case "get", "delete":
		if c.more {
			return "ERROR " + string(c.name) + " takes a key and nothing else; a key holds no space"
		}
	case "cas":
		if !bytes.Contains(c.rest, space) {
			return "ERROR cas needs the old and the new value: cas K OLD NEW"
		}
	default:
		return "ERROR unknown command: put K V, get K, delete K, cas K OLD NEW"
	}
	return ""
}

func (c *command) get(w *writer) {
	value, found := w.st.Get(c.key)
	if !found {
		w.results.Add(notFound)
		return
	}
	w.giveValue(value, func(b []byte) []byte { return append(b, value...) })
}

func (c *command) compareAndSwap(w *writer) {
	before, after, _ := bytes.Cut(c.rest, space)

	// A cas whose two values are equal changes nothing. Read answers it for everybody, so Apply must do the same.
	reads := bytes.Equal(before, after)
	if !reads {
		w.expireIfOverdue(c.key)
	}

	value, found := w.st.Get(c.key)
	switch {
	case !reads && !w.mayWrite(c.key):
		w.refuse(statemachine.ErrNotWriter)
	case !found:
		w.results.Add(notFound)
	case !bytes.Equal(value, before):
		w.giveValue(value, func(b []byte) []byte { return append(append(b, mismatch...), value...) })
	case reads && (len(w.spaces) > 0 || w.expiry):
		// Writing the value back would cancel its expiry, or be refused if the client is not one of the space's writers.
		w.results.Add(okText)
	default:
		w.put(c.key, after, okText)
	}
}
