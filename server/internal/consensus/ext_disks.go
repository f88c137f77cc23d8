package consensus

// This file holds the rule for low disks (flow-control.md): timers and new writes stop while some disk is low, and too
// few running voters have enough free space to form a quorum. The cluster would otherwise lose its quorum when those
// disks filled up. Faulty replicas cannot bring that about on their own, because the correct ones are a quorum.

// onDiskSpace notes whether this replica's disk is low, and tells the peers when that changes.
func (r *Replica) onDiskSpace(low bool) {
	if low != r.wake.lowDisk {
		r.wake.lowDisk = low
		r.timers.status = r.tick
	}
}

// suspendsTimers applies the rule to the timers. For them, a primary that suspends them counts as low.
func (r *Replica) suspendsTimers() bool {
	isLow := func(p *peer) bool { return p.status.LowDisk }
	return (r.wake.lowDisk || r.countPeers(isLow) > 0) && !r.hasQuorumWithRoom(isLow)
}

// refusesWrites returns Info.WritesRefused. Only the replicas' own disks count, because no backup relies on the
// primary's refusing too.
func (r *Replica) refusesWrites() bool {
	return r.lowDisks() != 0 && !r.hasQuorumWithRoom(func(p *peer) bool { return p.status.OwnDiskLow })
}

// hasQuorumWithRoom reports whether a quorum of the voters are running, and are not low.
func (r *Replica) hasQuorumWithRoom(isLow func(*peer) bool) bool {
	roomy := r.countPeers(func(p *peer) bool { return !isLow(p) && r.isRunning(p) })
	if !r.wake.lowDisk {
		roomy++
	}
	return roomy >= r.q
}

func (r *Replica) isRunning(p *peer) bool { return r.tick-p.heardAt <= r.idleSilence() }

// reportsLowDisk returns Status.LowDisk. A primary that suspends the timers counts itself as low. Otherwise, a faulty
// replica could have it suspected by reporting a low disk to nobody else.
func (r *Replica) reportsLowDisk() bool {
	return r.wake.lowDisk || (r.isPrimary() && r.suspendsTimers())
}

// lowDisks returns Info.LowDisks. It leaves out a peer that has fallen silent, because its disk may have been
// repaired since.
func (r *Replica) lowDisks() (voters uint64) {
	for _, i := range r.members {
		p := &r.peers[i]
		low := p.status.OwnDiskLow && r.isRunning(p)
		if i == int(r.c.Self) {
			low = r.wake.lowDisk
		}
		voters |= bit(low, uint64(i))
	}
	return voters
}
