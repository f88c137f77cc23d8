package quorum

import "testing"

// A file that lists n replicas may have n-1 voters, of which f are faulty, and a faulty newcomer.
func TestAWeakQuorumWithANewcomerIncludesACorrectVoter(t *testing.T) {
	for listed, want := range map[int]int{4: 2, 5: 3, 7: 3, 8: 4} { //maporder: the cases are independent
		if got := Everybody(listed).WeakQuorumWithNewcomer(); got != want {
			t.Errorf("with %d replicas, got %d, want %d", listed, got, want)
		}
	}
}
