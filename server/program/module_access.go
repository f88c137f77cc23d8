package program

import (
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file connects the module's functions with the evaluator, and decides what each kind of call may touch.

func newModule(language uint64) *script.Module {
	functions := script.Functions{}
	for signature, body := range membersIn(language) {
		name, _, _ := strings.Cut(signature, "(")
		functions[signature] = func(t *script.Thread, args script.Args) script.Value {
			t.Pay(1, basePrice)

			c := t.Host().(*call)
			c.thread = t
			c.member = name
			return body(c, args)
		}
	}
	return script.NewModule("pbft", functions)
}

// fail ends the call because the program has misused the module.
func (c *call) fail(format string, args ...any) {
	c.thread.Failf("pbft.%s: %s", c.member, fmt.Sprintf(format, args...))
}

// check ends the call if the state has refused something. Such an error concerns the client, so it names no function.
func (c *call) check(err error) {
	if err != nil {
		c.thread.Fail(err)
	}
}

// bytes checks the length of an argument, pays the given price for each of its bytes, and returns a copy.
func (c *call) bytes(what, text string, limit, price int) []byte {
	if len(text) > limit {
		c.fail("%s has %d bytes, but the limit is %d", what, len(text), limit)
	}

	c.thread.Pay(len(text), price)
	return []byte(text)
}

// content returns an argument that is to be stored or published, and so must be a string.
func (c *call) content(name string, v script.Value) string {
	text, ok := v.(string)
	if !ok {
		c.fail("%s must be a string, but has the type %s; use str or json.encode", name, script.TypeOf(v))
	}
	return text
}

// untrusted returns an argument that may come straight from a client's JSON. Any other type than a string gives "",
// which is malformed as a key, a signature or a time.
func untrusted(v script.Value) string {
	text, _ := v.(string)
	return text
}

// reading returns the state. The top level has none, because each replica runs it at different times.
func (c *call) reading() statemachine.View {
	if c.view == nil {
		c.fail("this is not available at the top level; call it from apply, timer or upgrade")
	}
	return c.view
}

func (c *call) host() deployment.Host { return c.reading().(deployment.Hosted).Host() }

// ordered returns the batch. A read that has none ends here, and its client has it ordered.
func (c *call) ordered() *batch {
	c.reading()
	if c.batch == nil {
		c.needsBatch = true
		c.fail("this read must be ordered")
	}
	return c.batch
}

// writing pays for one change, and returns the state in which to make it.
func (c *call) writing() statemachine.State { return c.changing(writePrice) }

// changing is like writing, but takes the price.
func (c *call) changing(price int) statemachine.State {
	c.ordered()
	if c.isRead {
		c.writes = true
		c.fail("a read cannot change anything")
	}

	c.thread.Pay(1, price)
	return c.view.(statemachine.State)
}
