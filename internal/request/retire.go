package request

import "fmt"

// A client retires one of its ids by submitting RetireOp under that id with the number MaxNumber. That number ends the
// id's useful life in any case, and an ordinary operation is valid for every release, so no peer needs to know about
// retiring in order to accept the batch. From version 2 of the rules on, execution keeps it from the application.

// RetireOp is the operation that retires a client id.
const RetireOp = "pbft: retire this client id"

// Retires reports whether r asks to retire its client id.
func (r *Request) Retires() bool {
	return r.Number == MaxNumber && r.Kind == KindOperation && string(r.Op) == RetireOp
}

// CheckRetirable returns an error unless id is of the kind that can be retired. Its verdict is part of the rules and
// must not change, but its text may.
func CheckRetirable(id string) error {
	switch NameOf(id) {
	case AdminClient:
		return fmt.Errorf("client id %q cannot be retired, because it belongs to the administrators", id)
	case id:
		return fmt.Errorf("client id %q cannot be retired, because it is a name, which holds the grant: "+
			"give a whole id of the form NAME/..., as \"pbft ids\" lists it", id)
	}
	return nil
}
