package sim

import (
	"math/rand/v2"
	"slices"
)

// In some runs, any number of hosts are rebuilt with empty disks, at any time from the founding on. Without their
// marks, they must not begin a second history, which would break I1.

// drawRebuilds replaces the losses of data in some plans with rebuilds. It uses its own random stream, so the other
// plans are unaffected.
func drawRebuilds(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, rebuildStream))
	if r.IntN(8) > 0 || !p.Durable || p.Strain != NoStrain || p.Race.Kind != NoRace || p.Members.Resize != KeepSize {
		return
	}

	// The hosts take the place of the other faulty replicas. Liars stay if the cluster tolerates them as well.
	count := pick(r, 1, 1+r.IntN(p.N), p.N-p.F(), p.N)
	if count+len(p.Liars) > p.F() {
		p.Liars = nil
	}
	hosts := slices.DeleteFunc(r.Perm(p.N), p.lies)[:count]
	p.Faults = slices.DeleteFunc(p.Faults, func(f Fault) bool { return f.Kind.countsAsFaulty() })
	p.Losses = LossesPlan{}

	founded := drawMarks(r, p)
	first := pick(r, between(r, 0, founded), between(r, 0, p.End/2))
	spread := pick(r, 0, founded, p.End/4)
	for _, id := range hosts {
		f := Fault{Kind: Crash, At: first + between(r, 0, spread), Nodes: []int{id}, Effects: r.IntN(2 * p.N)}
		f.Until = min(f.At+between(r, 1, pick(r, tick, p.End/4)), p.End)
		p.Faults = append(p.Faults, f)
	}
	p.sortFaults()

	if p.Exceeds() {
		p.checkOnlySafety()
	}
}

// drawMarks gives half of the clusters their marks while the replicas are already waiting, as "pbft found" does. It
// returns a time by which the first batches have usually been executed.
func drawMarks(r *rand.Rand, p *Plan) (founded int64) {
	timeout := int64(p.Timeout) * tick
	if r.IntN(2) == 0 {
		return timeout / 2
	}

	for id := range p.N {
		if !p.lies(id) {
			at := between(r, 1, timeout)
			p.Faults = append(p.Faults, Fault{Kind: LateMark, At: at, Until: at, Nodes: []int{id}})
		}
	}
	return timeout * 3 / 2
}

// checkOnlySafety prepares a plan in which more than f replicas lose their disks.
func (p *Plan) checkOnlySafety() {
	p.safetyOnly = true
	for i := range p.Clients {
		c := &p.Clients[i]
		c.OneReplica = false // There may be no replica that keeps its data.
		c.Requests *= 10     // A second history would not show without requests.
	}
}
