package app

import (
	"bytes"
	"math"

	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/statemachine"
)

func (c *call) get(args script.Args) script.Value {
	value, exists := c.lookUp(c.bytes("the key", args.String(0), maxKey, hashPrice))
	switch {
	case exists:
		return value
	case args.Given(1):
		return args.Value(1)
	}
	return script.None
}

// lookUp returns a copy of an entry's value.
func (c *call) lookUp(key []byte) (value string, exists bool) {
	c.thread.Pay(1, readPrice)
	stored, exists := c.reading().Get(key)

	c.thread.Pay(len(stored), copyPrice)
	return string(stored), exists
}

func (c *call) put(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), maxKey, keptPrice)
	value := c.bytes("the value", c.content("value", args.Value(1)), maxValue, keptPrice)

	if !c.overwriting(key).Put(key, value) {
		c.check(statemachine.ErrFull)
	}
	return script.None
}

func (c *call) delete(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), maxKey, keptPrice)
	c.overwriting(key).Delete(key)
	return script.None
}

// overwriting is like writing, but also pays for the key's old value. The store copies that, and if the call fails, has
// to put it back and hash it again.
func (c *call) overwriting(key []byte) statemachine.State {
	st := c.writing()
	old, _ := st.Get(key)
	c.thread.Pay(len(old), hashPrice)
	return st
}

func (c *call) scan(args script.Args) script.Value {
	var start []byte
	if args.Given(0) {
		start = c.bytes("the prefix", args.String(0), maxKey, keptPrice)
	}
	end := statemachine.PrefixEnd(start)

	limit := int64(math.MaxInt64)
	if args.Given(1) {
		limit = args.Int(1)
	}
	if limit < 0 {
		c.fail("the limit must not be negative, got %d", limit)
	}

	if args.Given(2) {
		// Appending a zero gives the smallest key that follows.
		next := append(c.bytes("after", args.String(2), maxKey, keptPrice), 0)
		if bytes.Compare(next, start) > 0 {
			start = next
		}
	}

	c.thread.Pay(1, scanPrice)
	var pairs []script.Value
	for key := range statemachine.Keys(c.reading(), start, end) {
		if int64(len(pairs)) == limit {
			break
		}

		c.thread.Pay(len(key), parsePrice)
		value, _ := c.lookUp(key)
		pairs = append(pairs, c.thread.Tuple(string(key), value))
	}
	return c.thread.List(pairs...)
}

// checkSpace fails unless the spaces let the caller store a value under a key or, without a value, delete the key.
func (c *call) checkSpace(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), maxKey, hashPrice)
	c.thread.Pay(2, readPrice)
	spaces, _ := statemachine.SpacesOf(c.reading())

	if args.Given(1) {
		value := c.bytes("the value", c.content("value", args.Value(1)), maxValue, copyPrice)
		c.check(spaces.CheckPut(c.view, c.who(), key, value))
	} else if !spaces.Allows(c.who(), key) {
		c.check(statemachine.ErrNotWriter)
	}
	return script.None
}
