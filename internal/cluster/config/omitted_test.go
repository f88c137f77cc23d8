package config

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestAPrintedFileNamesVersion0OnlyIfTheOriginalDid(t *testing.T) {
	for extra, omitted := range map[string]bool{
		"":                   true,
		"rules_version: 0\n": false,
		"state_machine: etcd\nrules_version: 0\n": false,
	} {
		c := parse(t, nodesOnly(4)+extra)
		text, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []*Config{c, parse(t, string(text))} {
			if c.RulesVersion != 0 || c.Omits(rules.RulesVersionName) != omitted {
				t.Errorf("with %q, the version is %d and Omits is %v, want 0 and %v", extra, c.RulesVersion, !omitted, omitted)
			}
		}
	}
}

func TestAValueThatHasBeenSetIsNoLongerOmitted(t *testing.T) {
	original := parse(t, nodesOnly(4))
	assigned, set := *original, *original
	assigned.RulesVersion = 3
	if err := set.SetAgreed(rules.RulesVersionName, "0"); err != nil {
		t.Fatal(err)
	}

	if assigned.Omits(rules.RulesVersionName) || set.Omits(rules.RulesVersionName) {
		t.Error("a version that was chosen counts as omitted")
	}
	if !original.Omits(rules.RulesVersionName) {
		t.Error("setting the version of a copy has changed the original")
	}
}
