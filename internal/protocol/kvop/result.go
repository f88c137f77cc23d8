package kvop

import (
	"encoding/base64"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"unicode/utf8"
)

// A Status says how an operation has ended. A refusal has none: as in all other applications, it is a text that begins
// with ERROR, which is how clients recognise it.
type Status string

// The statuses. The text form has the first three too.
const (
	OK       Status = "OK"
	NotFound Status = "NOT_FOUND"
	Mismatch Status = "MISMATCH"
	BelowMin Status = "BELOW_MIN"
)

// MaxPageBytes is the size after which a page of keys ends, so that its result stays below 1 MiB.
const MaxPageBytes = 1000 << 10

// Append appends a result that consists of the status.
func (s Status) Append(b []byte) []byte { return append(s.begin(b), '}') }

// AppendWith appends a result that consists of the status and a value.
func (s Status) AppendWith(b, value []byte) []byte {
	b = appendField(s.begin(b), "value", value)
	return append(b, '}')
}

// AppendPlace appends the result of an Atomic that has failed at the condition or the step with the given index. It is
// short enough for the record of an idempotency key.
func (s Status) AppendPlace(b []byte, index int) []byte {
	field := `,"step":`
	if s == Mismatch {
		field = `,"condition":`
	}
	return append(s.begin(b), field+strconv.Itoa(index)+"}"...)
}

// valuesBegin is the beginning of the result of an Atomic that has succeeded.
const valuesBegin = `{"status":"OK","values":[`

// AppendValues appends the result of an Atomic that has succeeded. A step without a value has nil.
func AppendValues(b []byte, values [][]byte) []byte {
	b = append(b, valuesBegin...)
	for i, value := range values {
		if i > 0 {
			b = append(b, ',')
		}
		if value == nil {
			b = append(b, "null"...)
		} else {
			b = appendData(b, value)
		}
	}
	return append(b, "]}"...)
}

func (s Status) begin(b []byte) []byte { return append(b, `{"status":"`+s+`"`...) }

// AppendPage appends the result of a List, with at most limit of the keys.
func AppendPage(b []byte, keys iter.Seq[[]byte], limit int) []byte {
	full := len(b) + MaxPageBytes
	b = append(OK.begin(b), `,"keys":[`...)

	count := 0
	more := false
	for key := range keys {
		if count == limit || len(b) >= full {
			more = true
			break
		}

		if count > 0 {
			b = append(b, ',')
		}
		b = appendData(b, key)
		count++
	}

	return append(b, `],"more":`+strconv.FormatBool(more)+`}`...)
}

// AppendEntries is like AppendPage, but adds the value of each key. A page has at least one entry, however large.
func AppendEntries(b []byte, keys iter.Seq[[]byte], limit int, get func(key []byte) ([]byte, bool)) []byte {
	var listed, values []byte
	count := 0
	more := false
	for key := range keys {
		value, _ := get(key)
		fits := len(listed)+len(values)+len(key)+len(value) <= MaxPageBytes
		if count == limit || (count > 0 && !fits) {
			more = true
			break
		}

		if count > 0 {
			listed = append(listed, ',')
			values = append(values, ',')
		}
		listed = appendData(listed, key)
		values = appendData(values, value)
		count++
	}

	return fmt.Appendf(OK.begin(b), `,"keys":[%s],"values":[%s],"more":%t}`, listed, values, more)
}

func appendField(b []byte, name string, data []byte) []byte {
	b = append(b, `,"`+name+`":`...)
	return appendData(b, data)
}

// appendData appends a key or a value: as a string if it is text, and otherwise in base64.
func appendData(b, data []byte) []byte {
	if !utf8.Valid(data) {
		return appendBase64(b, data)
	}

	// Copying the runs between escapes is several times as fast as appending each byte.
	text := append(slices.Grow(b, len(data)+len(`""]}`)), '"')
	copied := 0
	for i, c := range data {
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}

		// Text contains no other control characters. As a string, a value full of them would grow sixfold.
		escape := escapes[c]
		if escape == 0 {
			return appendBase64(b, data)
		}
		text = append(append(text, data[copied:i]...), '\\', escape)
		copied = i + 1
	}
	return append(append(text, data[copied:]...), '"')
}

// escapes holds what follows the backslash for each byte that a string escapes.
var escapes = [256]byte{'"': '"', '\\': '\\', '\n': 'n', '\r': 'r', '\t': 't'}

func appendBase64(b, data []byte) []byte {
	b = append(b, `{"base64":"`...)
	b = base64.StdEncoding.AppendEncode(b, data)
	return append(b, `"}`...)
}

// A Result is a result as a client decodes it with encoding/json.
type Result struct {
	Status Status `json:"status"`
	Value  Data   `json:"value"`
	Keys   []Data `json:"keys"`
	Values []Data `json:"values"`
	More   bool   `json:"more"`

	Condition int `json:"condition"`
	Step      int `json:"step"`
}

// Data is a key or a value in a Result. It is nil only if it is absent.
type Data []byte

// UnmarshalJSON implements json.Unmarshaler.
func (d *Data) UnmarshalJSON(in []byte) error {
	s := scanner{in: in}
	if s.take("null") {
		*d = nil
		return nil
	}

	data, err := s.data()
	*d = append(Data{}, data...)
	return err
}
