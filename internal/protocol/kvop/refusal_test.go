package kvop

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestARefusalIsToldFromAValueAndFromAMissingKey(t *testing.T) {
	text, err := os.ReadFile("testdata/refusals.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name, App, Op, Result string
		Refused               bool
	}
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) == 0 {
		t.Fatalf("there are %d cases: %v", len(cases), err)
	}

	for _, c := range cases {
		if got := IsRefusal(c.App, []byte(c.Op), []byte(c.Result)); got != c.Refused {
			t.Errorf("%s: IsRefusal = %v, want %v", c.Name, got, c.Refused)
		}
	}

	// The libraries are tested with the same cases, and miss a refusal whose operation has a field that they do not know.
	var refused []string
	for _, c := range cases {
		if Unmet(c.App, []byte(c.Op), []byte(c.Result)) != "" {
			refused = append(refused, c.Op)
		}
	}
	for _, verb := range []Verb{CAS, Add, Atomic} {
		for _, field := range grammars[len(grammars)-1].grammar.forms[verb].fields {
			if !slices.ContainsFunc(refused, func(op string) bool { return strings.Contains(op, `"`+field+`":`) }) {
				t.Errorf("no refused operation has the field %s", field)
			}
		}
	}
}
