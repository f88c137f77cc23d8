package kvop

import (
	"encoding/json"
	"os"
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
}
