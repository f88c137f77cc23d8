package founding

import (
	"slices"
	"testing"
)

func TestAChangeThatMixesLoopbackAndRemoteAddressesWarns(t *testing.T) {
	joint, err := Assemble(namedFounders(t, "north", "south", "east", "west"), nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, oneParty := range []bool{false, true} {
		from := *joint.Config
		if oneParty {
			from.Admins = from.Admins[:1]
			from.AdminQuorum = 1
			from.Organisations = ""
		}

		to := from
		to.Nodes = slices.Clone(from.Nodes)
		for i, host := range []string{"a.example", "b.example", "c.example", "d.example"} {
			to.Nodes[i].Host = host
			lines := Difference(&from, &to)
			if mixed := i < 3; slices.Contains(lines, "warning: "+MixedAddresses) != mixed {
				t.Errorf("moving %d of 4 replicas is described as %q", i+1, lines)
			}
		}
	}
}
