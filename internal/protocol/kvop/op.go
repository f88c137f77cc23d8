// Package kvop defines the JSON form of the operations and results of the application kv (docs/kv.md).
//
// Which operations are valid, the errors for all others, and the bytes of every result are replicated state since
// version 6 of the rules. They must not change with the release of Go, so replicas do not use encoding/json for them.
package kvop

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits on operations.
const (
	MaxKey    = 1024 // the maximum length of a key, in bytes
	MaxListed = 1000 // the maximum number of keys in one result of List
)

// A Verb says what an operation does.
type Verb string

// The verbs, which are the same as in the text form.
const (
	Put    Verb = "put"
	Get    Verb = "get"
	Delete Verb = "delete"
	CAS    Verb = "cas"
	List   Verb = "list"
)

// Writes reports whether the verb can change the store.
func (v Verb) Writes() bool { return v == Put || v == Delete || v == CAS }

// fieldsOf lists the fields of each verb, besides "op". They are optional for List, and otherwise required.
var fieldsOf = map[Verb][]string{
	Put:    {"key", "value"},
	Get:    {"key"},
	Delete: {"key"},
	CAS:    {"key", "old", "new"},
	List:   {"prefix", "after", "limit"},
}

// An Op is an operation.
type Op struct {
	Verb  Verb
	Key   []byte // Key is the key or, for List, the prefix.
	Value []byte // Value is what Put or CAS stores.

	Old      []byte // Old is the value that CAS expects.
	IfAbsent bool   // IfAbsent makes CAS expect that the key does not exist.

	After []byte // After is the key after which List begins.
	Limit int    // Limit is the most keys that List returns, or 0 for MaxListed.
}

// IsJSON reports whether an operation is meant to be in the JSON form. None of these is valid in the text form.
func IsJSON(op []byte) bool {
	s := newScanner(op)
	return s.take("{")
}

// IsWrite reports whether an operation in either form asks to change the store.
func IsWrite(op []byte) bool {
	if IsJSON(op) {
		o, err := Parse(op)
		return err == nil && o.Verb.Writes()
	}

	// In the text form, a cas with two equal values is a read.
	words := bytes.SplitN(op, []byte(" "), 4)
	verb := Verb(words[0])
	compares := verb == CAS && len(words) == 4 && bytes.Equal(words[2], words[3])
	return verb.Writes() && !compares
}

// IsBatchFull reports whether a result says that its batch had no room for the value. A stored value can look the same.
func IsBatchFull(result []byte) bool {
	return string(result) == "ERROR the values of this batch have 16777216 bytes already: ask again, under a new number"
}

// Parse decodes and validates an operation. The result may point into op.
func Parse(op []byte) (Op, error) {
	s := newScanner(op)
	if err := s.expect("{"); err != nil {
		return Op{}, err
	}

	var o Op
	var given []string
	for more := true; more; more = s.take(",") {
		name, err := s.name()
		if err != nil {
			return Op{}, err
		}

		// Parsers disagree on which of two such fields counts, so an auditor could misread the operation.
		if slices.Contains(given, name) {
			return Op{}, fmt.Errorf("the field %s appears twice", quote(name))
		}
		given = append(given, name)

		if err := o.parseField(&s, name); err != nil {
			return Op{}, fmt.Errorf("field %s: %w", quote(name), err)
		}
	}

	if err := s.finish(); err != nil {
		return Op{}, err
	}
	if err := o.check(given); err != nil {
		return Op{}, err
	}
	return o, nil
}

func (o *Op) parseField(s *scanner, name string) (err error) {
	switch name {
	case "op":
		var verb []byte
		verb, err = s.text()
		o.Verb = Verb(verb)
	case "key", "prefix":
		o.Key, err = s.key()
	case "after":
		o.After, err = s.key()
	case "value", "new":
		o.Value, err = s.data()
	case "old":
		o.IfAbsent = s.take("null")
		if !o.IfAbsent {
			o.Old, err = s.data()
		}
	case "limit":
		o.Limit, err = s.limit()
	default:
		err = errors.New("no operation has it; the fields are op, key, value, old, new, prefix, after and limit")
	}
	return err
}

// check returns an error unless the given fields are those of the verb. Ignoring a stray "old", for example, would turn
// what was meant as a conditional write into an unconditional one.
func (o *Op) check(given []string) error {
	fields, known := fieldsOf[o.Verb]
	if !known {
		return fmt.Errorf(`the field "op" must be put, get, delete, cas or list, got %s`, quote(string(o.Verb)))
	}

	for _, name := range given {
		if name != "op" && !slices.Contains(fields, name) {
			return fmt.Errorf("%s has no field %s; it takes %s", o.Verb, quote(name), strings.Join(fields, ", "))
		}
	}
	if o.Verb == List {
		return nil
	}

	for _, name := range fields {
		if !slices.Contains(given, name) {
			return fmt.Errorf("%s needs the field %s", o.Verb, quote(name))
		}
	}
	if len(o.Key) == 0 {
		return errors.New("the key must not be empty")
	}
	return nil
}

// quote shows the beginning of a caller's word in an error. Unlike %q, it does not depend on Go's Unicode tables.
func quote(word string) string {
	const most = 32
	if len(word) > most {
		word = word[:most] + "..."
	}

	shown := []byte(word)
	for i, c := range shown {
		if c < ' ' || c > '~' {
			shown[i] = '?'
		}
	}
	return string(appendData(nil, shown))
}

// Encode returns the operation in the JSON form.
func (o *Op) Encode() []byte {
	b := []byte(`{"op":"` + o.Verb + `"`)
	switch o.Verb {
	case Get, Delete:
		b = appendField(b, "key", o.Key)
	case Put:
		b = appendField(b, "key", o.Key)
		b = appendField(b, "value", o.Value)
	case CAS:
		b = appendField(b, "key", o.Key)
		if o.IfAbsent {
			b = append(b, `,"old":null`...)
		} else {
			b = appendField(b, "old", o.Old)
		}
		b = appendField(b, "new", o.Value)
	case List:
		b = appendField(b, "prefix", o.Key)
		b = appendField(b, "after", o.After)
		if o.Limit > 0 {
			b = append(b, `,"limit":`+strconv.Itoa(o.Limit)...)
		}
	}
	return append(b, '}')
}
