package sim

import (
	"math/rand/v2"
	"slices"
)

// losesData reports whether one of the plan's faults stops a replica permanently or makes it lose data.
func (p *Plan) losesData(replica int) bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return f.Kind.countsAsFaulty() && slices.Contains(f.Nodes, replica)
	})
}

// hits reports whether the plan has a fault of the given kind for a replica.
func (p *Plan) hits(kind FaultKind, replica int) bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return f.Kind == kind && slices.Contains(f.Nodes, replica)
	})
}

// drawLosses sometimes makes replicas lose their data one at a time, if the cluster can tolerate another
// faulty replica.
func drawLosses(r *rand.Rand, p *Plan) {
	if p.faulty() < p.F() && r.IntN(3) == 0 {
		p.Losses = LossesPlan{Count: 1 + r.IntN(6), Pause: between(r, 1, p.End/8)}
	}
}

// drawFaults draws faults that make replicas faulty, keeping the total with the liars at most f, and then a
// few transient faults. A plan without liars gets at least one fault.
func drawFaults(r *rand.Rand, p *Plan) {
	left := p.F() - len(p.Liars)
	for _, id := range r.Perm(p.N) {
		if left > 0 && !p.lies(id) && r.IntN(3) == 0 {
			left--
			p.Faults = append(p.Faults, drawLoss(r, p, id))
		}
	}
	k := r.IntN(6)
	if len(p.Faults)+len(p.Liars) == 0 {
		k++
	}
	for range k {
		p.Faults = append(p.Faults, drawFault(r, p))
	}
}

func drawFault(r *rand.Rand, p *Plan) Fault {
	f := Fault{Kind: drawKind(r, p)}
	f.At = between(r, 0, p.End*8/10)
	f.Until = min(f.At+between(r, tick, p.End/2), p.End)
	nodes := p.N
	if f.Kind == Partition || f.Kind == Burst {
		nodes += len(p.Clients)
	}
	k := 1 + r.IntN(2)
	if r.IntN(4) == 0 || f.Kind == Partition {
		k = 1 + r.IntN(p.N)
	}
	f.Nodes = slices.Sorted(slices.Values(r.Perm(nodes)[:k]))
	switch f.Kind {
	case Slow, SlowDisk:
		f.Amount = between(r, 2, 30)
	case Burst:
		f.Amount = between(r, 20, 100)
	case Lag:
		f.Amount = between(r, tick, int64(p.Timeout)*tick)
	case ClockJump:
		f.Amount = pick(r, int64(-1), 1) * between(r, p.MaxDrift/2, 4*p.MaxDrift)
	case Drain, Reconnect, Complain:
		f.Until = f.At
	}
	return f
}

// drawLoss draws a fault that makes a replica faulty from then on.
func drawLoss(r *rand.Rand, p *Plan, id int) Fault {
	f := Fault{Kind: Crash, At: between(r, p.End/10, p.End*9/10), Nodes: []int{id}, Effects: r.IntN(2 * p.N)}
	f.Until = f.At + between(r, 1, p.End/4)
	if r.IntN(6) == 0 {
		f.Kind = Stop
		f.Until = f.At
		return f
	}
	if !p.Durable {
		return f
	}
	switch f.Kind = pick(r, Crash, Crash, DamagedLog, LostTail, LostTail, OldBackup, OldBackup); f.Kind {
	case LostTail:
		f.Amount = between(r, 1, 12)
	case OldBackup:
		f.Amount = between(r, 1, f.At)
	}
	return f
}

// drawReboots draws power failures that lose no durable data. They hit one replica, several in turn, or all
// at once.
func drawReboots(r *rand.Rand, p *Plan) {
	if !p.Durable {
		return
	}
	for range r.IntN(4) {
		at := between(r, 0, p.End*9/10)
		k := 1
		spread := int64(0)
		switch r.IntN(4) {
		case 0:
			k = 1 + r.IntN(p.N)
			spread = between(r, 0, p.End/20)
		case 1:
			k = p.N
			spread = pick(r, 0, 0, between(r, 0, p.End/50), between(r, 0, p.End))
		}
		for _, id := range r.Perm(p.N)[:k] {
			if !p.lies(id) {
				p.Faults = append(p.Faults, drawReboot(r, p, id, at+between(r, 0, spread)))
			}
		}
	}
}

func drawReboot(r *rand.Rand, p *Plan, id int, at int64) Fault {
	f := Fault{Kind: Reboot, Nodes: []int{id}, At: min(at, p.End*9/10)}
	f.Until = min(f.At+between(r, 1, pick(r, tick, p.End/50, p.End/4)), p.End)
	switch r.IntN(5) {
	case 0:
		f.Effects = r.IntN(4 * p.N)
	case 1:
		f.DiskOps = 1 + r.IntN(12)
	case 2:
		f.InSave = true
		f.Until = min(f.At+p.End/3, p.End)
	}
	if r.IntN(3) == 0 {
		f.Amount = between(r, 1, 4)
	}
	return f
}

// drawKind draws a kind of fault that does not make a replica count as faulty.
func drawKind(r *rand.Rand, p *Plan) FaultKind {
	if p.Durable && r.IntN(4) == 0 {
		return pick(r, FullDisk, BrokenDisk, SlowDisk)
	}
	return Cut + FaultKind(r.IntN(int(LateStart-Cut)))
}

// drawOutage occasionally disconnects all replicas from each other for longer than the permitted clock drift,
// and sometimes for longer than a timeout.
func drawOutage(r *rand.Rand, p *Plan) {
	if r.IntN(12) > 0 {
		return
	}
	f := Fault{Kind: Cut, At: between(r, 0, p.End/2)}
	f.Until = f.At + p.MaxDrift + between(r, tick, 2*int64(p.Timeout)*tick)
	p.End = max(p.End, f.Until+p.End/4)
	for i := range p.N {
		f.Nodes = append(f.Nodes, i)
	}
	p.Faults = append(p.Faults, f)
}
