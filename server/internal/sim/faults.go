package sim

import (
	"slices"
	"syscall"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// scheduleFaults schedules the faults of the plan, and their end.
func (w *world) scheduleFaults() {
	for i := range w.plan.Faults {
		f := &w.plan.Faults[i]
		w.at(f.At, func() {
			w.cover.add("fault: " + f.Kind.String())
			w.trace.line(w, "fault: %s", f)
			w.beginFault(f)
		})
		w.at(f.Until, func() { w.changeFault(f, -1) })
		if f.Kind == OldBackup {
			w.at(f.At-f.Amount, func() {
				for _, i := range f.Nodes {
					w.hosts[i].disk.backUp()
				}
			})
		}
	}
	w.loseInTurn(w.plan.Losses.Count)
	if w.plan.Members.Resize == Grow {
		w.loseOnceGrown()
	}
	w.at(w.plan.End, func() {
		w.trace.line(w, "faults end")
		w.net.plan.Loss = 0
		w.net.plan.Duplicate = 0
		w.net.plan.Reorder = 0
		for _, h := range w.hosts {
			h.stopPowerFailures()
		}
	})
}

// loseInTurn makes a random correct replica lose all its data, left times in a row. Each loss waits until the
// previous victim votes again.
func (w *world) loseInTurn(left int) {
	if left == 0 {
		return
	}
	w.after(1+w.randomDelay(2*w.plan.Losses.Pause), func() {
		h := w.hosts[w.rnd.IntN(w.plan.N)]
		switch {
		case w.now >= w.plan.End:
		case h.liar != nil || !h.correct() || h.down || w.plan.losesData(h.id):
			w.loseInTurn(left)
		default:
			w.cover.add("data lost in turn")
			h.cutPower(&Fault{Kind: Crash, Nodes: []int{h.id}})
			w.after(w.randomDelay(w.plan.Losses.Pause), h.endOutage)
			w.awaitRejoin(h, left-1)
		}
	})
}

// loseOnceGrown makes one more replica lose its data, as soon as all replicas are in an epoch that tolerates it.
func (w *world) loseOnceGrown() {
	small := func(h *host) bool {
		return h.liar == nil && !h.gone && (h.down || w.tolerated(h.core.Epoch()) <= w.plan.F())
	}
	switch {
	case w.now >= w.plan.End:
	case slices.ContainsFunc(w.hosts, small):
		w.after(tick, w.loseOnceGrown)
	default:
		w.cover.add("faults beyond the first f")
		w.loseInTurn(1)
	}
}

// awaitRejoin resumes loseInTurn once h votes again.
func (w *world) awaitRejoin(h *host, left int) {
	w.after(tick, func() {
		if h.down || !h.correct() || h.core.Info().Status != message.Normal {
			w.awaitRejoin(h, left)
		} else {
			w.loseInTurn(left)
		}
	})
}

func (w *world) beginFault(f *Fault) { w.changeFault(f, +1) }

// changeFault begins a fault if sign is 1, and ends it if sign is -1.
func (w *world) changeFault(f *Fault, sign int) {
	w.net.changeCuts(sign, f.cuts)
	for _, i := range f.Nodes {
		switch f.Kind {
		case Burst:
			w.net.lossPercent[i] += int64(sign) * f.Amount
		case Lag:
			w.net.lag[i] += int64(sign) * f.Amount
		}
		switch {
		case i >= w.plan.slots(): // The node is a client.
		case sign > 0:
			w.hosts[i].beginFault(f)
		default:
			w.hosts[i].endFault(f)
		}
	}
}

// beginFault applies the beginning of a fault to a replica.
func (h *host) beginFault(f *Fault) {
	switch f.Kind {
	case Crash, Stop, DamagedLog, LostTail, OldBackup, Reboot:
		h.cutPower(f)
	case LateStart:
		h.power.outages++
	case LateMark:
		h.receiveMark()
	case FullDisk:
		h.power.outages++
		h.diskError = syscall.ENOSPC
	case BrokenDisk:
		h.power.outages++
		h.diskError = syscall.EIO
	case SlowDisk:
		h.diskSlowdown *= f.Amount
	case Pause:
		h.pauses++
	case Slow:
		h.slowdown *= f.Amount
	case ClockJump:
		h.clockError += f.Amount
	case Drain:
		h.enqueueInput(consensus.Input{Kind: consensus.InDrain})
	case Reconnect:
		h.reconnect()
	case Complain:
		h.enqueueInput(consensus.Input{Kind: consensus.InComplaint})
	}
}

// endFault applies the end of a fault to a replica.
func (h *host) endFault(f *Fault) {
	switch f.Kind {
	case Crash, DamagedLog, LostTail, OldBackup, Reboot:
		h.endOutage()
	case LateStart:
		h.releasePower()
	case FullDisk, BrokenDisk:
		h.diskError = nil
		h.releasePower()
	case SlowDisk:
		h.diskSlowdown /= f.Amount
	case Pause:
		h.pauses--
		if h.pauses == 0 {
			h.resume()
		}
	case Slow:
		h.slowdown /= f.Amount
	case ClockJump:
		h.clockError -= f.Amount
	case Cut, Partition, Mute, Deaf:
		if h.w.rnd.IntN(2) == 0 {
			h.reconnect() // Act as if the connections had broken during the fault.
		}
	}
}

// cuts reports whether a fault cuts a link.
func (f *Fault) cuts(from, to int) bool {
	out := slices.Contains(f.Nodes, from)
	in := slices.Contains(f.Nodes, to)
	switch f.Kind {
	case Cut:
		return out || in
	case Mute:
		return out
	case Deaf:
		return in
	case Partition:
		return out != in
	}
	return false
}
