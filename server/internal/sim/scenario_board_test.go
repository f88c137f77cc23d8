package sim

import "testing"

// TestARogueAdministratorChangesNothingAndHindersNobody has three administrators admit clients and give a
// replica a new key, while the fourth keeps making hostile proposals. One replica is down for part of that
// time.
func TestARogueAdministratorChangesNothingAndHindersNobody(t *testing.T) {
	t.Parallel()
	w := changing(func(p *Plan) {
		p.Members.Board, p.End = true, 6*oneSecond
		p.Faults = []Fault{{Kind: Reboot, Nodes: []int{3}, At: oneSecond / 2, Until: 2 * oneSecond}}
	}, newKey(1))
	wantNoViolation(t, w)
	wantCovered(t, w,
		"grants approved by a board", "changes approved by a board", "rogue proposals that lack one approval")
}
