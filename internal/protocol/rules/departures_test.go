package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestAnOrganisationLeavesOnlyIfItsNameAndAllItsKeysAreGone(t *testing.T) {
	settings := func(text string) []byte {
		parts := strings.SplitN(text, " ", 3)
		return config.EncodeValues([]config.Value{{Name: "nodes[0].key", Value: parts[0]},
			{Name: "admins[0]", Value: parts[1]}, {Name: rules.OrganisationsName, Value: parts[2]}})
	}
	for after, want := range map[string]string{
		"S B west=0,B":  "[] map[]",
		"S B ":          "[] map[]",
		"R B coast=B":   "[] map[west:]",
		"R B coast=0,B": "[] map[west:coast]",
		"S A coast=0,A": "[] map[west:coast]",
		"S B coast=0,B": "[west] map[]",
	} {
		if got := fmt.Sprint(rules.Departures(settings("R A west=0,A"), settings(after))); got != want {
			t.Errorf("%q: got %s, want %s", after, got, want)
		}
	}
}
