package kvop

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
)

const (
	notData   = `it must be a string or {"base64":"..."}; to store other JSON, put it into a string`
	notUTF8   = `field "key": a string is not valid UTF-8; write other bytes as {"base64":"..."}`
	notBase64 = `field "key": the base64 is not valid; use the standard alphabet, with padding`
	badLimit  = `field "limit": expected a whole number from 1 to 1000 at offset 9 of the JSON`
	badVerb   = `the field "op" must be put, get, delete, cas or list, got `
	unclosed  = `field "key": expected a closing quote, or an escape such as \n, at offset 9 of the JSON`
)

// vectors pairs operations with their canonical encodings or their errors. Both are replicated state.
var vectors = [][2]string{
	{`{"value":"","key":"a b","op":"put"}`, `{"op":"put","key":"a b","value":""}`},
	{"\ufeff\r\n{ \"op\" :\t\"get\" , \"\\u006bey\": \"k\" }\n", `{"op":"get","key":"k"}`},
	{`{"op":"get","key":"\"\\\/\n\r\t\u00E9\ud83d\ude00<"}`, `{"op":"get","key":"\"\\/\n\r\té😀<"}`},
	{`{"op":"delete","key":"\b\f\u0000"}`, `{"op":"delete","key":{"base64":"CAwA"}}`},
	{`{"op":"get","key":{ "base64" : "YW\r\nI=\n" }}`, `{"op":"get","key":"ab"}`},
	{`{"op":"cas","key":"k","new":"","old": null}`, `{"op":"cas","key":"k","old":null,"new":""}`},
	{`{"op":"cas","key":"k","new":"","old":"null"}`, `{"op":"cas","key":"k","old":"null","new":""}`},
	{`{"op":"list","limit":1000}`, `{"op":"list","prefix":"","after":"","limit":1000}`},

	{`[]`, `expected "{" at offset 0 of the JSON`},
	{`{op:1}`, `expected a string in double quotes at offset 1 of the JSON`},
	{`{"op":"list",}`, `expected a string in double quotes at offset 13 of the JSON`},
	{`{"op" "list"}`, `expected ":" at offset 6 of the JSON`},
	{`{"op":"list"`, `expected "," or "}" at offset 12 of the JSON`},
	{`{"op":"list"}{}`, `expected the end of the operation at offset 13 of the JSON`},
	{`{"key":"k"}`, badVerb + `""`},
	{`{"op":"é` + strings.Repeat("x", 99) + `"}`, badVerb + `"??` + strings.Repeat("x", 30) + `..."`},
	{`{"key":"a","\u006bey":"b"}`, `the field "key" appears twice`},
	{`{"Key":1}`, `field "Key": no operation has it; the fields are op, key, value, old, new, prefix, after and limit`},
	{`{"op":"put","key":"k","value":"","old":null}`, `put has no field "old"; it takes key, value`},
	{`{"op":"get","key":"k","prefix":"p"}`, `get has no field "prefix"; it takes key`},
	{`{"op":"put","key":"k"}`, `put needs the field "value"`},
	{`{"op":"cas","key":"k","new":""}`, `cas needs the field "old"`},
	{`{"op":"get","key":""}`, `the key must not be empty`},
	{`{"after":"` + strings.Repeat("k", 1025) + `"}`, `field "after": it has 1025 bytes, but the limit is 1024`},
	{`{"value":{"n":1}}`, `field "value": ` + notData},
	{`{"new":null}`, `field "new": ` + notData},
	{`{"old":{"base64":"","n":1}}`, `field "old": ` + notData},
	{`{"key":"a`, unclosed},
	{"{\"key\":\"a\n\"}", unclosed},
	{`{"key":"\x"}`, `field "key": expected an escape such as \\ or \u00e9 at offset 9 of the JSON`},
	{`{"key":"\u+123"}`, `field "key": expected an escape such as \\ or \u00e9 at offset 10 of the JSON`},
	{"{\"key\":\"\xff\"}", notUTF8},
	{`{"key":"\ud83d"}`, notUTF8},
	{`{"key":"\ude00\ud83d"}`, notUTF8},
	{`{"key":{"base64":"YQ"}}`, notBase64},
	{`{"key":{"base64":"YR=="}}`, notBase64},
	{`{"limit":0}`, badLimit},
	{`{"limit":01}`, badLimit},
	{`{"limit":1.5}`, badLimit},
	{`{"limit":1001}`, badLimit},
	{`{"limit":"1"}`, badLimit},
}

func TestOperationsAndTheirErrorsAreFrozen(t *testing.T) {
	for _, v := range vectors {
		o, err := version6.parse([]byte(v[0]))
		got := string(o.Encode())
		if err != nil {
			got = err.Error()
		}

		if got != v[1] {
			t.Errorf("%s\n got %s\nwant %s", v[0], got, v[1])
		}
	}
}

func TestWritesAreRecognisedInBothForms(t *testing.T) {
	for _, op := range []string{"put k v", "delete k", "cas k a b", "cas k a a a", `{"op":"delete","key":"k"}`} {
		if !IsWrite([]byte(op)) {
			t.Errorf("%s is not taken for a write", op)
		}
	}
	for _, op := range []string{"", "get put", "list", "cas k a a", `{"op":"get","key":"k"}`, `{"op":"put"`} {
		if IsWrite([]byte(op)) {
			t.Errorf("%s is taken for a write", op)
		}
	}
}

// dataOf returns the bytes of a key or a value that encoding/json has decoded.
func dataOf(field any) []byte {
	if object, ok := field.(map[string]any); ok {
		data, _ := base64.StdEncoding.DecodeString(object["base64"].(string))
		return data
	}
	text, _ := field.(string)
	return []byte(text)
}

// FuzzParse checks that an accepted operation means the same to encoding/json.
func FuzzParse(f *testing.F) {
	for _, v := range vectors {
		f.Add([]byte(v[0]))
	}

	f.Fuzz(func(t *testing.T, op []byte) {
		before := bytes.Clone(op)
		got, err := version6.parse(op)
		if !bytes.Equal(op, before) {
			t.Fatalf("Parse changed its input to %q", op)
		}
		if err != nil {
			if len(err.Error()) > 200 {
				t.Fatalf("the error is too long: %v", err)
			}
			return
		}

		var fields map[string]any
		if err := json.Unmarshal(bytes.TrimPrefix(op, []byte("\ufeff")), &fields); err != nil {
			t.Fatalf("Parse accepted what is not JSON: %v", err)
		}

		limit, _ := fields["limit"].(float64)
		want := Op{
			Verb:     Verb(dataOf(fields["op"])),
			Key:      append(dataOf(fields["key"]), dataOf(fields["prefix"])...),
			Value:    append(dataOf(fields["value"]), dataOf(fields["new"])...),
			Old:      dataOf(fields["old"]),
			IfAbsent: fields["old"] == nil,
			After:    dataOf(fields["after"]),
			Limit:    int(limit),
		}
		if !bytes.Equal(got.Encode(), want.Encode()) {
			t.Fatalf("got %s, want %s", got.Encode(), want.Encode())
		}
	})
}

// FuzzData checks that any bytes survive both an operation and a result.
func FuzzData(f *testing.F) {
	for _, value := range []string{"", "\"\\\n\u2028\ufffd\x7f", "\x00", "\xff", `{"base64":""}`} {
		f.Add([]byte(value))
	}

	f.Fuzz(func(t *testing.T, value []byte) {
		put := Op{Verb: Put, Key: []byte("k"), Value: value}
		if got, err := Parse(put.Encode()); err != nil || !bytes.Equal(got.Value, value) {
			t.Errorf("the operation has the value %q, and the error %v", got.Value, err)
		}

		var got Result
		if err := json.Unmarshal(OK.AppendWith(nil, value), &got); err != nil || !bytes.Equal(got.Value, value) {
			t.Errorf("the result has the value %q, and the error %v", got.Value, err)
		}
	})
}
