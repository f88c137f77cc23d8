package kv

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

var (
	okJSON       = kvop.OK.Append(nil)
	notFoundJSON = kvop.NotFound.Append(nil)
)

// hasJSON reports whether the rules in force have the JSON form.
func hasJSON(st statemachine.View) bool { return statemachine.RulesVersionOf(st) >= rules.KVJSONSince }

// A jsonCommand is an operation in the JSON form.
type jsonCommand struct {
	kvop.Op
	malformed error // If malformed is set, Op is zero.
}

func parseJSON(op []byte, version uint64) *jsonCommand {
	parsed, err := kvop.ParseUnder(version, op)
	return &jsonCommand{Op: parsed, malformed: err}
}

// writes reports whether the command can change the store.
func (c *jsonCommand) writes() bool { return c.malformed == nil && c.Writes() }

// unknownVerb stops a replica whose grammar has accepted a verb that it cannot execute, which no input can cause. Any
// result would become replicated state.
func unknownVerb(verb kvop.Verb) {
	panic("kv: the verb " + verb + " is not implemented (a bug: please report it)")
}

// read appends the result of a command that does not write.
func (c *jsonCommand) read(st statemachine.View, b []byte) []byte {
	limit := cmp.Or(c.Limit, kvop.MaxListed)
	switch {
	case c.malformed != nil:
		return append(b, "ERROR "+c.malformed.Error()...)
	case c.Verb == kvop.List && c.Values:
		return kvop.AppendEntries(b, kvstate.KeysAfter(st, c.Key, c.After), limit, st.Get)
	case c.Verb == kvop.List:
		return kvop.AppendPage(b, kvstate.KeysAfter(st, c.Key, c.After), limit)
	case c.Verb == kvop.Atomic:
		p := newPlan(&c.Op)
		p.evaluate(st)
		return p.appendResult(b)
	case c.Verb != kvop.Get:
		unknownVerb(c.Verb)
	}

	value, found := st.Get(c.Key)
	if !found {
		return kvop.NotFound.Append(b)
	}
	return kvop.OK.AppendWith(b, value)
}

func (c *jsonCommand) run(w *writer) {
	switch {
	case c.malformed != nil:
		w.refuse(c.malformed)
	case !c.Writes():
		w.give(func() bool { return kvstate.OpMayBeSmall(&c.Op, w.st) }, func(b []byte) []byte { return c.read(w.st, b) })
	case c.Verb == kvop.Atomic, c.Verb == kvop.Add, c.TTL > 0:
		w.runAtomically(&c.Op)
	case c.Verb == kvop.Put:
		w.expireIfOverdue(c.Key)
		w.put(c.Key, c.Value, okJSON)
	case c.Verb == kvop.Delete:
		w.expireIfOverdue(c.Key)
		w.delete(c.Key, okJSON, notFoundJSON)
	case c.Verb == kvop.CAS:
		w.expireIfOverdue(c.Key)
		c.compareAndSwap(w)
	default:
		unknownVerb(c.Verb)
	}
}

func (c *jsonCommand) compareAndSwap(w *writer) {
	switch value, found := w.st.Get(c.Key); {
	case !w.mayWrite(c.Key):
		w.refuse(statemachine.ErrNotWriter)
	case !found && !c.IfAbsent:
		w.results.Add(notFoundJSON)
	case found && (c.IfAbsent || !bytes.Equal(value, c.Old)):
		w.giveValue(value, func(b []byte) []byte { return kvop.Mismatch.AppendWith(b, value) })
	default:
		w.put(c.Key, c.Value, okJSON)
	}
}
