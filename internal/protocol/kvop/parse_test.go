package kvop

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	badAmount = `field "amount": it must be a whole number of at most 64 bits, without an exponent`
	badTTL    = `field "ttl_seconds": it must be a number above 0 and up to 3153600000, such as 30 or 0.5, ` +
		`without an exponent`
	badCondition = `a condition needs a "key", and either "value" or "exists"`
	notNull      = "it must not be null"
	getK         = `{"key":"k","op":"get"}`
)

func withTTL(seconds string) string {
	return `{"key":"k","op":"put","ttl_seconds":` + seconds + `,"value":""}`
}

// vectors8 is like vectors, for what version 8 of the rules has added.
var vectors8 = [][2]string{
	{`{"op":"add","key":"k","amount":"+9007199254740993"}`, `{"amount":9007199254740993,"key":"k","op":"add"}`},
	{`{"op":"add","key":"k","amount":-5.0,"min":"-7"}`, `{"amount":-5,"key":"k","min":-7,"op":"add"}`},
	{withTTL(`"30.0"`), withTTL("30")},
	{withTTL("0.30000000000000004"), withTTL("0.300001")},
	{withTTL("0.0000001"), withTTL("0.000001")},
	{withTTL("3153600000"), withTTL("3153600000")},
	{`{"op":"list","values":true,"limit":2}`, `{"after":"","limit":2,"op":"list","prefix":"","values":true}`},
	{`{"op":"list","values":false}`, `{"op":"list","prefix":"","after":""}`},
	{`{"op":"atomic","conditions":[ ],"steps":[{"op":"get","key":"k"}]}`, `{"op":"atomic","steps":[` + getK + `]}`},
	{
		`{"op":"atomic","conditions":[{"value":"","key":"a"}, {"key":"b","exists":false}]}`,
		`{"conditions":[{"key":"a","value":""},{"exists":false,"key":"b"}],"op":"atomic"}`,
	},

	{`{"amount":1.5}`, badAmount},
	{`{"amount":1e3}`, badAmount},
	{`{"amount":+1}`, badAmount},
	{`{"amount":01}`, badAmount},
	{`{"amount":"1}`, badAmount},
	{`{"amount":null}`, badAmount},
	{`{"amount":9223372036854775808}`, badAmount},
	{`{"ttl_seconds":0}`, badTTL},
	{`{"ttl_seconds":-0.5}`, badTTL},
	{`{"ttl_seconds":"30s"}`, badTTL},
	{`{"ttl_seconds":3153600000.1}`, badTTL},
	{`{"ttl_seconds":18446744074}`, badTTL},
	{`{"op":"add","key":"k"}`, `add needs the field "amount"`},
	{`{"op":"cas","ttl_seconds":1}`, `cas has no field "ttl_seconds"; it takes key, old, new`},
	{`{"op":"txn"}`, `the field "op" must be put, get, delete, add, cas, list or atomic, got "txn"`},
	{
		`{"ttl":1}`, `field "ttl": no operation has it; the fields are op, key, value, old, new, prefix, after, limit, ` +
			`values, ttl_seconds, amount, min, conditions and steps`,
	},
	{
		strings.Replace(withTTL("1"), "k\"", strings.Repeat("k", 257)+`"`, 1),
		"a key that expires may have at most 256 bytes, but this one has 257",
	},

	{`{"op":"atomic","steps":[]}`, `atomic needs at least one item in "conditions" or "steps"`},
	{`{"steps":{}}`, `field "steps": expected "[" at offset 9 of the JSON`},
	{`{"steps":[` + getK + `}`, `field "steps": expected "," or "]" at offset 32 of the JSON`},
	{`{"steps":[` + strings.Repeat(getK+",", 100), `field "steps": it has more than 100 items; split the operation`},
	{`{"steps":[` + getK + `,{"op":"put","key":"k"}]}`, `steps[1]: put needs the field "value"`},
	{`{"steps":[{"op":"list"}]}`, `steps[0]: the field "op" must be put, get, delete or add, got "list"`},
	{
		`{"steps":[{"steps":[]}]}`,
		`steps[0]: field "steps": no step has it; the fields are op, key, value, ttl_seconds, amount and min`,
	},
	{`{"conditions":[{"key":"k"}]}`, `conditions[0]: ` + badCondition},
	{`{"conditions":[{"value":"","exists":true}]}`, `conditions[0]: ` + badCondition},
	{`{"conditions":[{"key":"k","value":"","exists":false}]}`, `conditions[0]: ` + badCondition},
	{`{"conditions":[{"absent":true}]}`, `conditions[0]: field "absent": ` + badCondition},
	{`{"conditions":[{"key":"","exists":true}]}`, `conditions[0]: the key must not be empty`},
	{`{"conditions":[{"exists":1}]}`, `conditions[0]: field "exists": expected true or false at offset 25 of the JSON`},
	{
		`{"conditions":[{"value":null}]}`,
		`conditions[0]: field "value": to demand that the key is absent, write "exists":false`,
	},
}

// vectors9 lists operations with their outcomes under version 9 of the rules, and their errors under version 8.
var vectors9 = [][3]string{
	{
		`{"op":"add","ttl_seconds":1.5,"key":"k","amount":1,"min":0}`,
		`{"amount":1,"key":"k","min":0,"op":"add","ttl_seconds":1.5}`,
		`add has no field "ttl_seconds"; it takes key, amount, min`,
	},
	{
		`{"op":"atomic","steps":[{"op":"add","key":"k","amount":1,"ttl_seconds":2}]}`,
		`{"op":"atomic","steps":[{"amount":1,"key":"k","op":"add","ttl_seconds":2}]}`,
		`steps[0]: add has no field "ttl_seconds"; it takes key, amount, min`,
	},
	{
		`{"conditions": null,"op":"atomic","steps":[` + getK + `]}`, `{"op":"atomic","steps":[` + getK + `]}`,
		`field "conditions": expected "[" at offset 15 of the JSON`,
	},
	{
		`{"steps":null,"op":"atomic","conditions":[{"exists":true,"key":"k"}]}`,
		`{"conditions":[{"exists":true,"key":"k"}],"op":"atomic"}`, `field "steps": expected "[" at offset 9 of the JSON`,
	},
	{
		`{"after":null,"limit":null,"op":"list","prefix":null,"values":null}`, `{"op":"list","prefix":"","after":""}`,
		`field "after": ` + notData,
	},
	{`{"op":"get","key":"k","prefix":null}`, `{"op":"get","key":"k"}`, `field "prefix": ` + notData},

	{`{"after":null,"after":"k"}`, `the field "after" appears twice`, `field "after": ` + notData},
	{
		`{"op":"atomic","steps":null}`, `atomic needs at least one item in "conditions" or "steps"`,
		`field "steps": expected "[" at offset 23 of the JSON`,
	},
	{`{"op":null}`, `field "op": ` + notNull, `field "op": expected a string in double quotes at offset 6 of the JSON`},
	{`{"key": null}`, `field "key": ` + notNull, `field "key": ` + notData},
	{`{"value":null}`, `field "value": ` + notNull, `field "value": ` + notData},
	{`{"amount":null}`, `field "amount": ` + notNull, badAmount},
	{`{"ttl_seconds":null}`, `field "ttl_seconds": ` + notNull + "; give a number, or leave the field out", badTTL},
	{
		`{"steps":[{"min":null}]}`, `steps[0]: field "min": ` + notNull + "; give a number, or leave the field out",
		"steps[0]: " + strings.Replace(badAmount, "amount", "min", 1),
	},
	{`{"steps":[null]}`, "steps[0]: " + notNull, `steps[0]: expected "{" at offset 10 of the JSON`},
	{`{"conditions":[null]}`, "conditions[0]: " + notNull, `conditions[0]: expected "{" at offset 15 of the JSON`},
	{
		`{"conditions":[{"exists":null}]}`, `conditions[0]: field "exists": ` + notNull,
		`conditions[0]: field "exists": expected true or false at offset 25 of the JSON`,
	},
	{
		`{"conditions":[{"value":null}]}`,
		`conditions[0]: field "value": ` + notNull + `; to demand that the key is absent, write "exists":false`,
		`conditions[0]: field "value": to demand that the key is absent, write "exists":false`,
	},
}

// vectors10 lists operations with their outcomes under version 10 of the rules, and their errors under version 9.
var vectors10 = [][3]string{
	{
		`{"op":"add","key":"k","from_floor":true,"amount":1}`, `{"amount":1,"from_floor":true,"key":"k","op":"add"}`,
		noFloor,
	},
	{`{"op":"add","key":"k","from_floor":false,"amount":1}`, `{"amount":1,"key":"k","op":"add"}`, noFloor},
	{
		`{"op":"atomic","steps":[{"op":"add","key":"k","amount":1,"from_floor":true}]}`,
		`{"op":"atomic","steps":[{"amount":1,"from_floor":true,"key":"k","op":"add"}]}`,
		`steps[0]: field "from_floor": no step has it; the fields are op, key, value, ttl_seconds, amount and min`,
	},
	{`{"from_floor":null}`, `field "from_floor": ` + notNull, noFloor},
	{`{"from_floor":1}`, `field "from_floor": expected true or false at offset 14 of the JSON`, noFloor},
	{`{"op":"get","key":"k","from_floor":true}`, `get has no field "from_floor"; it takes key`, noFloor},
}

const noFloor = `field "from_floor": no operation has it; the fields are op, key, value, old, new, prefix, after, ` +
	`limit, values, ttl_seconds, amount, min, conditions and steps`

func TestTheOperationsOfVersion10AndTheirErrorsAreFrozen(t *testing.T) {
	for _, v := range vectors10 {
		if got := [3]string{v[0], outcome(10, v[0]), outcome(9, v[0])}; got != v {
			t.Errorf("\n got %s\nwant %s", got, v)
		}

		remedy := Remedy([]byte(v[0]), []byte("ERROR "+v[2]))
		if strings.HasPrefix(v[1], "{") && !strings.Contains(remedy, "rules_version 10") {
			t.Errorf("under version 9, %s has the remedy %q", v[0], remedy)
		}
	}

	for _, v := range vectors9 {
		if got := outcome(10, v[0]); got != v[1] {
			t.Errorf("%s\n got %s\nwant %s", v[0], got, v[1])
		}
	}
}

// outcome returns the canonical encoding of an operation under a version of the rules, or its error.
func outcome(version uint64, op string) string {
	o, err := ParseUnder(version, []byte(op))
	if err != nil {
		return err.Error()
	}
	return string(o.Encode())
}

func TestTheOperationsOfVersion8AndTheirErrorsAreFrozen(t *testing.T) {
	for _, v := range vectors8 {
		if got := outcome(8, v[0]); got != v[1] {
			t.Errorf("%s\n got %s\nwant %s", v[0], got, v[1])
		}
	}
}

func TestTheOperationsOfVersion9AndTheirErrorsAreFrozen(t *testing.T) {
	for _, v := range vectors9 {
		if got := [3]string{v[0], outcome(9, v[0]), outcome(8, v[0])}; got != v {
			t.Errorf("\n got %s\nwant %s", got, v)
		}
	}

	for _, v := range vectors8 {
		if got := outcome(9, v[0]); got != v[1] && !strings.Contains(v[0], "null") {
			t.Errorf("%s\n got %s\nwant %s", v[0], got, v[1])
		}
	}
}

func TestEarlierRulesGetTheRemedyForWhatVersion9Accepts(t *testing.T) {
	for _, v := range vectors9 {
		remedy := func(result string, kept int) string {
			return Remedy([]byte(v[0]), []byte(result[:min(len(result), kept)]))
		}
		if got := remedy("ERROR "+v[1], 1000) + remedy("ERROR steps[0]: add needs a value that is", 1000); got != "" {
			t.Errorf("under version 9, %s has the remedy %q", v[0], got)
		}

		if got := remedy("ERROR "+v[2], 1000); strings.Contains(v[1], notNull) && got != v[1] {
			t.Errorf("under version 8, %s has the remedy %q, which does not name null", v[0], got)
		}
		if !strings.HasPrefix(v[1], "{") {
			continue
		}

		for _, result := range []string{lacksJSON[0], "ERROR " + outcome(7, v[0]), "ERROR " + v[2]} {
			for _, kept := range []int{shortestKept, 1000} {
				got := remedy(result, kept)
				if !strings.Contains(got, "rules_version 9") {
					t.Errorf("%s with the result %s has the remedy %q", v[0], result, got)
				}
			}
		}
	}
}

func TestTheRemedyNamesTheOldestVersionThatAcceptsAnOperation(t *testing.T) {
	for _, v := range append(vectors8, vectors...) {
		op := []byte(v[0])
		needed := slices.IndexFunc(grammars, func(e edition) bool { return json.Valid([]byte(outcome(e.since, v[0]))) })
		if needed < 0 {
			continue
		}

		want := fmt.Sprintf("rules_version %d ", grammars[needed].since)
		refusals := slices.Clone(lacksJSON)
		for _, older := range grammars[:needed] {
			refusals = append(refusals, "ERROR "+outcome(older.since, v[0]))
		}
		for _, refusal := range refusals {
			if got := Remedy(op, []byte(refusal)); !strings.Contains(got, want) || !NeedsLaterRules(op, []byte(refusal)) {
				t.Errorf("%s with the result %s has the remedy %q, want %q", op, refusal, got, want)
			}
		}

		if full := []byte("ERROR the state is full"); Remedy(op, full) != "" || NeedsLaterRules(op, full) {
			t.Errorf("%s blames the rules for a full state", op)
		}
	}
}

func TestAVersionWithoutAPatternOfItsOwnGetsItsRemedy(t *testing.T) {
	const op = `{"op":"add","key":"k","amount":1,"min":null}`
	refusal := "ERROR " + outcome(9, op)

	next := version9
	next.nullable = append(slices.Clone(next.nullable), "min")
	released := grammars
	t.Cleanup(func() { grammars = released })
	grammars = append(slices.Clone(released), edition{grammar: &next, since: rules.Latest, adds: "a null for min"})

	if got := Remedy([]byte(op), []byte(refusal)); !strings.Contains(got, "a null for min") {
		t.Errorf("the remedy is %q", got)
	}
}

func TestAnUnknownVerbIsNeitherAReadNorIgnored(t *testing.T) {
	unknown := Op{Verb: "append", Key: []byte("k")}
	if atomic := (Op{Verb: Atomic, Steps: []Op{unknown}}); !unknown.Writes() || !atomic.Writes() {
		t.Error("it is taken for a read")
	}

	_, parsed := unknown.appendChange(nil, nil)
	_, unparsed := AppendChanges(nil, unknown.Encode(), OK.Append(nil))
	if parsed || unparsed {
		t.Errorf("its changes count as known: %t if the grammar has it, and %t otherwise", parsed, unparsed)
	}
}

func TestOnlyAPutPassesForOne(t *testing.T) {
	for op, want := range map[string]bool{
		"put k v": true, `{"op":"put","key":"k","value":""}`: true, `{"key":"k","op":"put","value":""}`: true,
		"get put ": false, getK: false, `{"key":"k\",\"op\":\"put\",","op":"get"}`: false,
		`{"key":"\\","op":"get"}`: false,
	} {
		if got := IsPlainPut([]byte(op)); got != want {
			t.Errorf("%s is taken for a put: %t", op, got)
		}
	}
}

// FuzzParseLatest checks that an accepted operation is JSON, survives its encoding, and means what it always has.
func FuzzParseLatest(f *testing.F) {
	for _, v := range append(vectors8, vectors...) {
		f.Add([]byte(v[0]))
	}
	for _, v := range append(vectors9, vectors10...) {
		f.Add([]byte(v[0]))
	}

	f.Fuzz(func(t *testing.T, op []byte) {
		got, err := Parse(op)
		for _, g := range grammars {
			if old, oldErr := g.parse(op); oldErr == nil && !bytes.Equal(old.Encode(), got.Encode()) {
				t.Fatalf("got %s (%v), but version %d has %s", got.Encode(), err, g.since, old.Encode())
			}
		}
		if err != nil {
			if len(err.Error()) > 300 {
				t.Fatalf("the error is too long: %v", err)
			}
			return
		}

		if !json.Valid(bytes.TrimPrefix(op, []byte("\ufeff"))) {
			t.Fatal("Parse accepted what is not JSON")
		}
		if again, err := Parse(got.Encode()); err != nil || !bytes.Equal(again.Encode(), got.Encode()) {
			t.Fatalf("%s became %s (%v)", got.Encode(), again.Encode(), err)
		}
		if _, known := AppendChanges(nil, op, []byte(valuesBegin+`"1",null]}`)); !known {
			t.Fatal("the operation's changes cannot be derived")
		}
	})
}
