package pbftclient

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestRemovingAnOrganisationCastsNoSuspicionOnOutsiders(t *testing.T) {
	from := &config.Config{ClientAuth: config.Signature, Admins: []string{"A", "B"}, Organisations: "north=A west=B"}
	to := &config.Config{ClientAuth: config.Signature, Admins: []string{"A"}, Organisations: "north=A"}
	grants := func() ([]GrantInfo, error) {
		return []GrantInfo{
			{Name: "auditor", Rights: RightRead, Organisation: rules.Nobody},
			{Name: "stray", Rights: RightRead},
		}, nil
	}

	const want = `warning: these clients keep their rights, and may belong to the organisation that goes: "stray"`
	if lines := describeClients(grants, from, to, "west"); !slices.Contains(lines, want) {
		t.Errorf("got %q, want the line %q", lines, want)
	}
}
