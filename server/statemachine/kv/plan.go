package kv

import (
	"bytes"
	"fmt"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A plan is the outcome of an atomic operation, or of one step alone, worked out without changing the state.
//
// Running the steps on the state and undoing them would be simpler. But a few hundred bytes could then delete a hundred
// large values and fail, again and again, and have every replica copy all of them twice.
type plan struct {
	op     *kvop.Op
	steps  []kvop.Op
	values [][]byte // values holds what each step returns, or nil. They may point into the state.
	writes []write  // writes has one element for each key that is written.
	got    int      // got is the total size of the values that the steps get.

	// If the operation has failed, either status or err is set, and at is the index of the condition or the step.
	status kvop.Status
	err    error
	at     int
}

// A write is the content that a key has after all steps.
type write struct {
	key, value []byte
	exists     bool
	step       int // step is the last step that has written the key.

	keepsExpiry bool          // keepsExpiry is set if the key was only added to.
	ttl         time.Duration // ttl is otherwise the time after which the entry expires, or 0.
}

// newPlan returns a plan that has yet to be evaluated. An operation other than kvop.Atomic is its own only step.
func newPlan(op *kvop.Op) *plan {
	if op.Verb == kvop.Atomic {
		return &plan{op: op, steps: op.Steps}
	}
	return &plan{op: op, steps: []kvop.Op{*op}}
}

// evaluate checks the conditions, and plans the steps until one fails.
func (p *plan) evaluate(st statemachine.View) {
	for i := range p.op.Conditions {
		if c := &p.op.Conditions[i]; !c.Holds(st.Get(c.Key)) {
			p.status = kvop.Mismatch
			p.at = i
			return
		}
	}

	p.values = make([][]byte, len(p.steps))
	for i := 0; i < len(p.steps) && !p.failed(); i++ {
		p.at = i
		switch step := &p.steps[i]; step.Verb {
		case kvop.Put:
			p.set(write{key: step.Key, value: step.Value, exists: true, ttl: step.TTL})
		case kvop.Delete:
			p.set(write{key: step.Key})
		case kvop.Add:
			p.add(step, st)
		case kvop.Get:
			p.got += p.get(step, st)
		default:
			unknownVerb(step.Verb)
		}

		if p.got > kvop.MaxGot {
			p.err = fmt.Errorf("the operation gets %d bytes of values, but the limit is %d; get fewer keys at once",
				p.got, kvop.MaxGot)
		}
	}
}

func (p *plan) failed() bool { return p.status != "" || p.err != nil }

// mayBeSmall reports false if the result is sure to be large.
func (p *plan) mayBeSmall() bool { return p.failed() || p.got <= rules.SmallResult }

// fail records that a step cannot be executed.
func (p *plan) fail(step int, err error) {
	p.at = step
	p.err = err
}

// written returns the write of a key so far, or nil.
func (p *plan) written(key []byte) *write {
	for i := range p.writes {
		if bytes.Equal(p.writes[i].key, key) {
			return &p.writes[i]
		}
	}
	return nil
}

// current returns the value that a key has after the steps so far.
func (p *plan) current(key []byte, st statemachine.View) (value []byte, exists bool) {
	if w := p.written(key); w != nil {
		return w.value, w.exists
	}
	return st.Get(key)
}

// set records the write of the current step.
func (p *plan) set(w write) {
	w.step = p.at
	if earlier := p.written(w.key); earlier != nil {
		*earlier = w
		return
	}
	p.writes = append(p.writes, w)
}

// get plans a step that gets a value, and returns the value's size.
func (p *plan) get(step *kvop.Op, st statemachine.View) int {
	value, exists := p.current(step.Key, st)
	if !exists {
		return 0
	}

	if value == nil {
		value = []byte{} // In a result, nil stands for an absent key.
	}
	p.values[p.at] = value
	return len(value)
}

func (p *plan) add(step *kvop.Op, st statemachine.View) {
	value, exists := p.current(step.Key, st)
	if !exists {
		value = []byte("0")
	}

	// A value that is no integer stays an error, and is not overwritten.
	if n, ok := kvop.ParseInteger(value); ok && step.FromFloor {
		value = strconv.AppendInt(nil, max(n, statemachine.FloorOf(st)), 10)
	}

	sum, err := kvop.Sum(value, step.Amount)
	if err != nil {
		p.err = err
		return
	}
	if step.Min != nil && sum < *step.Min {
		p.status = kvop.BelowMin
		return
	}

	w := write{key: step.Key, value: strconv.AppendInt(nil, sum, 10), exists: true, keepsExpiry: true}
	switch earlier := p.written(step.Key); {
	case !exists && step.TTL > 0: // Only the add that creates a key sets its expiry, so a limiter's window does not slide.
		w.keepsExpiry = false
		w.ttl = step.TTL
	case earlier != nil:
		w.keepsExpiry = earlier.keepsExpiry
		w.ttl = earlier.ttl
	}
	p.set(w)
	p.values[p.at] = w.value
}

// appendResult appends the operation's result.
func (p *plan) appendResult(b []byte) []byte {
	alone := p.op.Verb != kvop.Atomic
	switch {
	case p.err != nil && alone:
		return fmt.Appendf(b, "ERROR %v", p.err)
	case p.err != nil:
		return fmt.Appendf(b, "ERROR steps[%d]: %v", p.at, p.err)
	case p.status != "" && alone:
		return p.status.Append(b)
	case p.status != "":
		return p.status.AppendPlace(b, p.at)
	case p.op.Verb == kvop.Add:
		return kvop.OK.AppendWith(b, p.values[0])
	case alone:
		return kvop.OK.Append(b)
	default:
		return kvop.AppendValues(b, p.values)
	}
}
