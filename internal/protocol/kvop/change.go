package kvop

import "bytes"

// ExpiredTopic is the topic of the event that announces an expiry, whose data is the key. A timer is no part of the
// history, but this event is, so every change of the store follows from the certified history.
//
// Within a batch, a key's expiry always precedes its writes, because a write first deletes an entry that is overdue.
const ExpiredTopic = "expired"

// A Change is a write that an operation has made.
type Change struct {
	Verb       Verb // Verb is Put or Delete.
	Key, Value []byte
}

var okBegin = OK.begin(nil)

// AppendChanges appends the writes that an operation in either form has made, given its result. Their slices may point
// into both. It reports false if it does not know what a successful operation has done.
func AppendChanges(changes []Change, op, result []byte) (_ []Change, known bool) {
	if string(result) == string(OK) && !IsJSON(op) && IsWrite(op) {
		o := SplitText(op)
		return o.appendChange(changes, nil)
	}
	if !bytes.HasPrefix(result, okBegin) || !IsJSON(op) {
		return changes, true
	}

	// An operation that has succeeded is valid, and means the same under all later rules.
	o, err := Parse(op)
	if err != nil {
		return changes, false
	}
	if !o.Writes() {
		return changes, true
	}

	s := scanner{in: result, at: len(okBegin)}
	if o.Verb != Atomic {
		s.take(`,"value":`)
		return o.appendChange(changes, s.returned())
	}

	s.take(`,"values":[`)
	for i := range o.Steps {
		if changes, known = o.Steps[i].appendChange(changes, s.returned()); !known {
			return changes, false
		}
		s.take(",")
	}
	return changes, true
}

// returned reads a value in a result, or returns nil if there is none.
func (s *scanner) returned() []byte {
	if s.take("null") {
		return nil
	}
	value, _ := s.data()
	return value
}

// appendChange appends the write, if any, of an operation or a step that has succeeded with the given value.
func (o *Op) appendChange(changes []Change, returned []byte) (_ []Change, known bool) {
	switch o.Verb {
	case Put, CAS:
		return append(changes, Change{Verb: Put, Key: o.Key, Value: o.Value}), true
	case Add:
		return append(changes, Change{Verb: Put, Key: o.Key, Value: returned}), true
	case Delete:
		return append(changes, Change{Verb: Delete, Key: o.Key}), true
	default:
		return changes, !o.Writes()
	}
}

// SplitText splits an operation in the text form, without validating it.
func SplitText(op []byte) (o Op) {
	space := []byte(" ")
	verb, rest, _ := bytes.Cut(op, space)
	o.Verb = Verb(verb)
	o.Key, o.Value, _ = bytes.Cut(rest, space)
	if o.Verb == CAS {
		o.Old, o.Value, _ = bytes.Cut(o.Value, space)
	}
	return o
}
