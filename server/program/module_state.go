package program

import (
	"bytes"
	"iter"
	"math"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/internal/protocol/rules"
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
	c.record(deployment.PutTopic, key, value)
	return script.None
}

func (c *call) delete(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), maxKey, keptPrice)
	st := c.overwriting(key)
	if _, exists := st.Get(key); exists {
		c.record(deployment.DeleteTopic, key, nil)
	}
	st.Delete(key)
	return script.None
}

// record emits the event that says who has made a write. It costs no fuel, or raising the version of the rules could
// make a call fail that used to succeed. The price of the write bounds its size.
func (c *call) record(topic string, key, value []byte) {
	st := c.view.(statemachine.State)
	if statemachine.RulesVersionOf(st) < rules.ProgramWritesSince {
		return
	}

	w := deployment.Write{Key: key, Value: value}
	if c.op == nil {
		w.Function = []byte(c.Function)
	} else {
		w.Client = []byte(c.op.Client)
		w.Number = c.op.Number
	}
	statemachine.Emit(st, topic, w.Encode())
}

// overwriting is like writing, but also pays for the key's old value. The store copies that, and if the call fails, has
// to put it back and hash it again.
func (c *call) overwriting(key []byte) statemachine.State {
	st := c.writing()
	old, _ := st.Get(key)
	c.thread.Pay(len(old), hashPrice)
	return st
}

func (c *call) scanForwards(args script.Args) script.Value { return c.scan(args, false) }

func (c *call) scanEitherWay(args script.Args) script.Value {
	return c.scan(args, args.Given(3) && args.Bool(3))
}

func (c *call) scan(args script.Args, reverse bool) script.Value {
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
		start, end = narrow(start, end, c.bytes("after", args.String(2), maxKey, keptPrice), reverse)
	}

	prices := c.tariff()
	c.thread.Pay(1, prices.scan)
	var pairs []script.Value
	for key := range c.keys(start, end, reverse) {
		if int64(len(pairs)) == limit {
			break
		}

		c.thread.Pay(len(key), prices.scannedByte)
		value, _ := c.lookUp(key)
		pairs = append(pairs, c.thread.Tuple(string(key), value))
	}
	return c.thread.List(pairs...)
}

// narrow returns the part of a range that a scan reaches after the given key, which must not be nil.
func narrow(start, end, after []byte, reverse bool) (from, to []byte) {
	switch {
	case !reverse && bytes.Compare(after, start) >= 0:
		return append(after, 0), end // Appending a zero gives the smallest key that follows.
	case reverse && (end == nil || bytes.Compare(after, end) < 0):
		return start, after
	}
	return start, end
}

func (c *call) keys(start, end []byte, reverse bool) iter.Seq[[]byte] {
	if reverse {
		return c.host().KeysDescending(start, end)
	}
	return statemachine.Keys(c.reading(), start, end)
}

// A chargedView is a view in which each space also holds its timers' places in the index.
type chargedView struct {
	statemachine.View
	host deployment.Host
}

func (v chargedView) Spaces() (statemachine.Spaces, uint64) { return statemachine.SpacesOf(v.View) }

func (v chargedView) SpaceBytes(i int) int {
	return statemachine.SpaceBytes(v.View, i) + v.host.SpaceIndexBytes(i)
}

// quotaView returns the view against which quotas are checked. If they left out the index, the timers of one space
// could fill the state.
func (c *call) quotaView() statemachine.View {
	if c.language < deployment.ChargedTimersSince || statemachine.RulesVersionOf(c.view) < rules.ChargedSpacesSince {
		return c.view
	}
	return chargedView{View: c.view, host: c.host()}
}

// checkSpace fails unless the spaces let the caller store a value under a key or, without a value, delete the key.
func (c *call) checkSpace(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), maxKey, hashPrice)
	c.thread.Pay(2, readPrice)
	spaces, _ := statemachine.SpacesOf(c.reading())

	if args.Given(1) {
		value := c.bytes("the value", c.content("value", args.Value(1)), maxValue, copyPrice)
		c.check(spaces.CheckPut(c.quotaView(), c.who(), key, value))
	} else if !spaces.Allows(c.who(), key) {
		c.check(statemachine.ErrNotWriter)
	}
	return script.None
}
