package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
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

// twoOrganisations returns settings with the administrators A and B, or others in their place, and their owners.
func twoOrganisations(version, admins, owners string) []byte {
	return config.EncodeValues([]config.Value{
		{Name: rules.RulesVersionName, Value: version},
		{Name: "admins[0]", Value: admins[:1]},
		{Name: "admins[1]", Value: admins[1:]},
		{Name: rules.OrganisationsName, Value: owners},
	})
}

func TestFromVersion7AnOrganisationFollowsItsKeysEvenIfItsNameIsTaken(t *testing.T) {
	for _, test := range []struct{ admins, owners, under6, under7 string }{
		{"AB", "west=A coast=B", "[] map[north:west]", "[] map[north:west west:coast]"},
		{"AB", "west=A north=B", "[] map[]", "[] map[north:west west:north]"},
		{"AB", "west=A,B", "[] map[north:west]", "[] map[north:west]"},
		{"AC", "west=A coast=C", "[] map[north:west]", "[west] map[north:west]"},
		{"AC", "north=A west=C", "[] map[]", "[] map[]"},
	} {
		for version, want := range map[string]string{"6": test.under6, "7": test.under7} {
			before := twoOrganisations(version, "AB", "north=A west=B")
			after := twoOrganisations(version, test.admins, test.owners)
			if got := fmt.Sprint(rules.Departures(before, after)); got != want {
				t.Errorf("%q under version %s: got %s, want %s", test.owners, version, got, want)
			}
		}
	}
}
