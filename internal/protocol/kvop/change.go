package kvop

import "bytes"

var okJSON = OK.Append(nil)

// ChangeOf returns what an operation in either form has done to the store, given its result. The verb is Put, Delete,
// or empty if it has written nothing. The slices may point into op.
func ChangeOf(op, result []byte) (verb Verb, key, value []byte) {
	var o Op
	switch {
	case string(result) == string(OK) && IsWrite(op) && !IsJSON(op):
		o = parseText(op)
	case bytes.Equal(result, okJSON) && IsJSON(op):
		o, _ = Parse(op) // An operation that has succeeded is valid.
	}

	switch o.Verb {
	case Put, CAS:
		return Put, o.Key, o.Value
	case Delete:
		return Delete, o.Key, nil
	default:
		return "", nil, nil
	}
}

// parseText splits a valid write in the text form.
func parseText(op []byte) (o Op) {
	space := []byte(" ")
	verb, rest, _ := bytes.Cut(op, space)
	o.Verb = Verb(verb)
	o.Key, o.Value, _ = bytes.Cut(rest, space)
	if o.Verb == CAS {
		o.Old, o.Value, _ = bytes.Cut(o.Value, space)
	}
	return o
}
