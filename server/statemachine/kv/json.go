package kv

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

var okJSON = kvop.OK.Append(nil)

// hasJSON reports whether the rules in force have the JSON form. Earlier rules take it for a malformed text command.
func hasJSON(st statemachine.View) bool { return statemachine.RulesVersionOf(st) >= rules.KVJSONSince }

// A jsonCommand is an operation in the JSON form.
type jsonCommand struct {
	kvop.Op
	malformed error // If malformed is set, Op is zero.
}

func parseJSON(op []byte) *jsonCommand {
	parsed, err := kvop.Parse(op)
	return &jsonCommand{Op: parsed, malformed: err}
}

// read appends the result of a command that does not write.
func (c *jsonCommand) read(st statemachine.View, b []byte) []byte {
	if c.malformed != nil {
		return append(b, "ERROR "+c.malformed.Error()...)
	}
	if c.Verb == kvop.List {
		return kvop.AppendPage(b, keysAfter(st, c.Key, c.After), cmp.Or(c.Limit, kvop.MaxListed))
	}

	value, found := st.Get(c.Key)
	if !found {
		return kvop.NotFound.Append(b)
	}
	return kvop.OK.AppendWith(b, value)
}

func (c *jsonCommand) run(by *author, st statemachine.State, r *statemachine.Results) {
	switch {
	case c.malformed != nil:
		refuse(r, c.malformed)
	case !c.Verb.Writes():
		give(r, func(b []byte) []byte { return c.read(st, b) })
	case !by.spaces.Allows(by.name, c.Key):
		refuse(r, statemachine.ErrNotWriter)
	case c.Verb == kvop.Put:
		put(by, st, r, c.Key, c.Value, okJSON)
	case c.Verb == kvop.Delete:
		c.delete(st, r)
	default:
		c.compareAndSwap(by, st, r)
	}
}

func (c *jsonCommand) delete(st statemachine.State, r *statemachine.Results) {
	if _, found := st.Get(c.Key); !found {
		r.Append(kvop.NotFound.Append)
		return
	}

	st.Delete(c.Key)
	r.Add(okJSON)
}

func (c *jsonCommand) compareAndSwap(by *author, st statemachine.State, r *statemachine.Results) {
	switch value, found := st.Get(c.Key); {
	case !found && !c.IfAbsent:
		r.Append(kvop.NotFound.Append)
	case found && (c.IfAbsent || !bytes.Equal(value, c.Old)):
		give(r, func(b []byte) []byte { return kvop.Mismatch.AppendWith(b, value) })
	default:
		put(by, st, r, c.Key, c.Value, okJSON)
	}
}
