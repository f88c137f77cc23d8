package kvop

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// An idempotency key belongs to the bytes of its operation, so an operation's encoding must never change. Those that
// version 8 has added have their fields sorted, as they are after POST /request, and in the libraries.

// Encode returns the operation in the JSON form.
func (o *Op) Encode() []byte {
	if o.Verb == Add || o.Verb == Atomic || o.TTL != 0 || o.Values {
		return o.appendSorted(nil)
	}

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

func (o *Op) appendSorted(b []byte) []byte {
	verb := `,"op":"` + string(o.Verb) + `"`

	// Every field is written with a comma in front of it, and the first comma then becomes the brace.
	start := len(b)
	switch o.Verb {
	case Atomic:
		b = appendList(b, "conditions", o.Conditions, (*Condition).append)
		b = append(b, verb...)
		b = appendList(b, "steps", o.Steps, (*Op).appendSorted)
	case Add:
		b = fmt.Appendf(b, `,"amount":%d`, o.Amount)
		if o.FromFloor {
			b = append(b, `,"from_floor":true`...)
		}
		b = appendField(b, "key", o.Key)
		if o.Min != nil {
			b = fmt.Appendf(b, `,"min":%d`, *o.Min)
		}
		b = append(b, verb...)
		b = o.appendTTL(b)
	case List:
		b = appendField(b, "after", o.After)
		if o.Limit > 0 {
			b = fmt.Appendf(b, `,"limit":%d`, o.Limit)
		}
		b = append(b, verb...)
		b = appendField(b, "prefix", o.Key)
		b = append(b, `,"values":true`...)
	default:
		b = appendField(b, "key", o.Key)
		b = append(b, verb...)
		b = o.appendTTL(b)
		if o.Verb == Put {
			b = appendField(b, "value", o.Value)
		}
	}

	b[start] = '{'
	return append(b, '}')
}

func (o *Op) appendTTL(b []byte) []byte {
	if o.TTL == 0 {
		return b
	}
	return append(b, `,"ttl_seconds":`+seconds(o.TTL)...)
}

func (c *Condition) append(b []byte) []byte {
	if !c.HasValue {
		b = fmt.Appendf(b, `{"exists":%t`, c.Exists)
		b = appendField(b, "key", c.Key)
		return append(b, '}')
	}

	b = appendData(append(b, `{"key":`...), c.Key)
	b = appendField(b, "value", c.Value)
	return append(b, '}')
}

// appendList appends a field that holds a list, unless that is empty.
func appendList[T any](b []byte, name string, items []T, appendItem func(*T, []byte) []byte) []byte {
	if len(items) == 0 {
		return b
	}

	b = append(b, `,"`+name+`":[`...)
	for i := range items {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendItem(&items[i], b)
	}
	return append(b, ']')
}

// seconds returns a duration as an exact decimal number of seconds.
func seconds(d time.Duration) string {
	if d < 0 {
		return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) // Parse refuses it anyway.
	}

	digits := fmt.Sprintf("%d.%09d", d/time.Second, d%time.Second)
	return strings.TrimSuffix(strings.TrimRight(digits, "0"), ".")
}
