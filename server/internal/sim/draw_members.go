package sim

import (
	"math/rand/v2"
	"slices"
)

// Each function here draws from a random stream of its own, so that the rest of a seed's plan does not
// depend on it.

// drawResize decides whether f changes during the run. It must be drawn first, because it sets the number of
// replicas.
func drawResize(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, resizeStream))
	switch r.IntN(24) {
	case 0:
		p.N = 6
		p.Members = MembersPlan{Resize: Grow, Spare: true}
	case 1:
		p.N = 7
		p.Members = MembersPlan{Resize: Shrink}
	}
}

// drawMembers draws how often the configuration changes, and whether a replica may be added.
func drawMembers(p *Plan) {
	defer drawBoard(p)

	r := rand.New(rand.NewPCG(p.Seed, membersStream))
	switch {
	case p.Members.Resize != KeepSize:
		p.Limits.Signed = true
		p.Members.Changes = 2 + r.IntN(maxChanges-1)
	case !p.Limits.Signed || r.IntN(3) == 0:
		return
	default:
		p.Members = MembersPlan{Changes: 1 + r.IntN(maxChanges), Spare: r.IntN(2) == 0}
	}

	if !p.Members.Spare {
		return
	}
	for i := range p.Faults {
		for k, node := range p.Faults[i].Nodes {
			if node >= p.N { // Clients are numbered after the spare replica.
				p.Faults[i].Nodes[k]++
			}
		}
	}
}

// drawLateStarts makes some correct replicas start for the first time in the middle of the run, in plans whose first
// epoch is likely to be over by then. Late replicas do not count as faulty. If the cluster can tolerate another
// faulty replica, one of the others is therefore stopped permanently before they start, which makes the cluster
// depend on them.
func drawLateStarts(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, lateStream))
	if (p.Members.Changes == 0 && !p.beginsEpochs()) || r.IntN(3) > 0 {
		return
	}
	correct := slices.DeleteFunc(r.Perm(p.N), func(i int) bool { return p.lies(i) || p.losesData(i) })
	late := Fault{Kind: LateStart, Until: between(r, p.End/3, p.End*9/10), Nodes: correct[1 : 2+r.IntN(p.F())]}
	slices.Sort(late.Nodes)
	p.Faults = slices.Insert(p.Faults, 0, late)
	if p.faulty() < p.F() && p.Losses.Count == 0 {
		at := between(r, late.Until*3/4, late.Until)
		p.Faults = append(p.Faults, Fault{Kind: Stop, At: at, Until: at, Nodes: correct[:1]})
		p.sortFaults()
	}
}
