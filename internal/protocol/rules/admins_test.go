package rules

import (
	"bytes"
	"slices"
	"testing"
)

func TestCanonicalUndoesAShuffle(t *testing.T) {
	s := validSettings()
	s.Versions.Rules, s.Nodes = 1, []Node{{Host: "h", Port: 1, PeerPort: 2}}
	values := append(s.Agreed(), s.Addresses()...)
	want := encode(values)
	slices.Reverse(values)
	if got := Canonical(encode(values)); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheAdministratorsIDsFitIntoTheirReservation(t *testing.T) {
	for n := 1; n <= maxAdmins; n++ {
		if each := AdminIDsEach(n); each < 2 || n*each+2 > adminIDs {
			t.Errorf("each of %d administrators may have %d client ids, want at least 2 each, within the reservation",
				n, each)
		}
	}
}
