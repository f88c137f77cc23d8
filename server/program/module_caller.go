package program

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/statemachine"
)

func (c *call) callerName(script.Args) script.Value { return c.who() }

func (c *call) organisation(script.Args) script.Value { return c.identity().Organisation }

// organisationID returns the id of the named organisation, or else of the caller's.
func (c *call) organisationID(args script.Args) script.Value {
	var name string
	if args.Given(0) {
		name = args.String(0)
	} else {
		name = c.identity().Organisation
	}

	c.thread.Pay(1, readPrice)
	if _, present := slices.BinarySearch(c.host().Organisations(), name); !present {
		return ""
	}
	return c.host().OrganisationID(name)
}

// organisationName is the inverse of organisationID.
func (c *call) organisationName(args script.Args) script.Value {
	id := args.String(0)
	c.thread.Pay(1, basePrice)

	for _, name := range c.host().Organisations() {
		c.thread.Pay(1, readPrice)
		if c.host().OrganisationID(name) == id {
			return name
		}
	}
	return ""
}

func (c *call) administrator(script.Args) script.Value { return c.identity().Administrator }

// who returns the caller's name. A read asks for it only when the program does, because a replica that does not know
// the reader then has to have the read ordered.
func (c *call) who() string {
	switch view := c.reading(); {
	case c.op != nil:
		return c.op.Caller()
	case c.isRead:
		return statemachine.CallerOf(view)
	}
	return ""
}

func (c *call) identity() deployment.Identity {
	name := c.who()
	c.thread.Pay(1, readPrice)

	// A read carries only a name, which all administrators share.
	if name == request.AdminClient {
		c.ordered()
	}
	if c.op == nil {
		return deployment.Identity{Organisation: c.host().OrganisationOf(name)}
	}
	return c.host().Signer(c.op.Client, c.op.Number)
}

// requestID returns the arguments of "pbft receipt". It is a string, because a request's number may exceed an int.
func (c *call) requestID(script.Args) script.Value {
	c.ordered()
	if c.op == nil {
		return ""
	}

	c.thread.Pay(1, basePrice)
	c.thread.Pay(len(c.op.Client), copyPrice)
	return fmt.Sprintf("%s %d", c.op.Client, c.op.Number)
}
