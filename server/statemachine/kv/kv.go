// Package kv is a key-value store whose commands have a text form and a JSON form. The text commands and their results
// are:
//
//	put K V         OK
//	get K           the value, or NOT_FOUND
//	delete K        OK, or NOT_FOUND
//	cas K OLD NEW   OK, MISMATCH followed by the current value, or NOT_FOUND
//	list P [AFTER]  OK, or MORE if others remain, followed by up to 1,000 keys with prefix P that sort after AFTER
//
// A value may itself be the text NOT_FOUND, which get returns as it is. The command "cas K NOT_FOUND NOT_FOUND"
// distinguishes that from a missing key without changing anything.
//
// Words are separated by a single space. V and NEW extend to the end of the operation, and may contain any bytes. A
// command that is malformed, or for which the state has no room, changes nothing and returns ERROR followed by the
// reason. Once the results of a batch have reached MaxResults bytes, any further command that would return a value
// gets an ERROR too. Otherwise a few bytes of commands could ask for gigabytes. This does not concern commands that
// are sent as reads.
//
// The JSON form needs version 6 of the rules. It takes any bytes as keys and values, and its results are never
// ambiguous. docs/kv.md defines it. This command creates a key only if it is absent:
//
//	{"op":"cas","key":"my key","old":null,"new":"my value"}
//
// If the cluster has spaces, a command that they forbid also changes nothing and returns an ERROR.
package kv

import (
	"bytes"
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Limits on commands and their results.
const (
	MaxKey     = kvop.MaxKey // maximum length of a key, in bytes
	MaxResults = 16 << 20    // size of a batch's results, in bytes, at which no further values are returned
)

// KV is the key-value store application.
type KV struct {
	commands [window]command
	keys     [window][]byte
}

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
	allowJSON := hasJSON(st)
	var by author
	by.spaces, _ = statemachine.SpacesOf(st)

	for ops := b.Ops; len(ops) > 0; {
		n := min(window, len(ops))
		for i := range n {
			kv.commands[i].parse(ops[i].Data, allowJSON)
			kv.keys[i] = kv.commands[i].key
		}
		st.Prefetch(kv.keys[:n])

		for i := range n {
			if len(by.spaces) > 0 {
				by.name = ops[i].Caller()
			}
			if p != nil && len(p.watched) > 0 {
				p.remember(&kv.commands[i], st)
			}
			kv.commands[i].run(&by, st, r)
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
	c.parse(op, hasJSON(st))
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
	case c.json != nil && c.json.Verb.Writes():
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

// An author is the client that has submitted a command, together with the spaces that confine it.
type author struct {
	name   string
	spaces statemachine.Spaces
}

func refuse(r *statemachine.Results, reason error) { r.AddString("ERROR " + reason.Error()) }

// command is an operation that has been split at its first two spaces. In the JSON form, it has only key and json.
type command struct {
	name, key, rest []byte
	more            bool // whether a space follows the key
	json            *jsonCommand
}

func (c *command) parse(op []byte, allowJSON bool) {
	if allowJSON && kvop.IsJSON(op) {
		parsed := parseJSON(op)
		*c = command{key: parsed.Key, json: parsed}
		return
	}

	c.json = nil
	c.name, c.rest, _ = bytes.Cut(op, space)
	c.key, c.rest, c.more = bytes.Cut(c.rest, space)
}

func (c *command) run(by *author, st statemachine.State, r *statemachine.Results) {
	switch {
	case c.json != nil:
		c.json.run(by, st, r)
	case c.lists(st):
		give(r, func(b []byte) []byte { return c.list(st, b) })
	case c.mistake() != "":
		r.AddString(c.mistake())
	case string(c.name) == "put":
		put(by, st, r, c.key, c.rest, okText)
	case string(c.name) == "cas":
		c.compareAndSwap(by, st, r)
	default:
		c.getOrDelete(by, st, r)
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

func (c *command) getOrDelete(by *author, st statemachine.State, r *statemachine.Results) {
	value, found := st.Get(c.key)
	switch {
	case c.name[0] == 'd' && !by.spaces.Allows(by.name, c.key):
		refuse(r, statemachine.ErrNotWriter)
	case !found:
		r.Add(notFound)
	case c.name[0] == 'g':
		give(r, func(b []byte) []byte { return append(b, value...) })
	default:
		st.Delete(c.key)
		r.Add(okText)
	}
}

func (c *command) compareAndSwap(by *author, st statemachine.State, r *statemachine.Results) {
	before, after, _ := bytes.Cut(c.rest, space)

	// A cas whose two values are equal changes nothing. Read answers it for everybody, so Apply must do the same.
	reads := bytes.Equal(before, after)
	value, found := st.Get(c.key)
	switch {
	case !reads && !by.spaces.Allows(by.name, c.key):
		refuse(r, statemachine.ErrNotWriter)
	case !found:
		r.Add(notFound)
	case !bytes.Equal(value, before):
		give(r, func(b []byte) []byte { return append(append(b, mismatch...), value...) })
	case reads && len(by.spaces) > 0:
		// Writing the value back would be refused if the client is not one of the space's writers.
		r.Add(okText)
	default:
		put(by, st, r, c.key, after, okText)
	}
}

// put stores a value, and adds either success or an error to the results.
func put(by *author, st statemachine.State, r *statemachine.Results, key, value, success []byte) {
	if err := by.spaces.CheckPut(st, by.name, key, value); err != nil {
		refuse(r, err)
		return
	}
	if !st.Put(key, value) {
		r.AddString("ERROR the state is full: delete keys, or store less under them")
		return
	}
	r.Add(success)
}

// give adds the result that f appends, or an error if the batch's results are already too large. All
// replicas execute the same batch, so they all make the same decision.
func give(r *statemachine.Results, f func(b []byte) []byte) {
	if r.Size() >= MaxResults {
		r.AddString("ERROR the values of this batch have " + strconv.Itoa(MaxResults) +
			" bytes already: ask again, under a new number")
		return
	}
	r.Append(f)
}
