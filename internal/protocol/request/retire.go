package request

import "fmt"

// A client retires one of its ids by submitting RetireOp under that id with the number MaxNumber. No higher number
// exists, so the id is of no further use in any case. The request is an ordinary operation, which every release
// considers valid, so a peer can accept the batch without knowing about retirement. From version 2 of the rules on,
// execution does not pass it to the application.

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
			"specify a full id of the form NAME/..., as listed by \"pbft ids\"", id)
	}
	return nil
}
