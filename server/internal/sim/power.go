package sim

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// power tracks when a replica is going to lose power, and what data it loses when it does.
type power struct {
	outages     int      // outages is the number of faults that currently keep the replica off.
	effectsLeft int      // effectsLeft counts down the effects until power fails. Zero means never.
	inSave      bool     // inSave makes power fail during the next save of a state.
	repeats     int64    // repeats is how many more times power fails soon after a start.
	losses      []*Fault // losses holds the data faults that take effect when power fails.
}

// cutPower makes power fail as f specifies: after a number of effects, during a disk operation, or immediately.
func (h *host) cutPower(f *Fault) {
	h.power.outages++
	if f.Kind == Reboot {
		h.power.repeats += f.Amount
	}
	if f.Kind.countsAsFaulty() {
		h.power.losses = append(h.power.losses, f)
	}
	switch {
	case h.down:
		if h.disk != nil && h.disk.log != nil { // The replica stopped by itself and left its files open.
			h.disk.powerFails()
		}
		h.applyLosses()
	case f.Effects == 0 && ((f.DiskOps == 0 && !f.InSave) || h.disk == nil):
		h.crash()
	default:
		if f.Effects > 0 && (h.power.effectsLeft == 0 || f.Effects < h.power.effectsLeft) {
			h.power.effectsLeft = f.Effects
		}
		if f.DiskOps > 0 && h.disk != nil {
			h.disk.opsLeft = f.DiskOps
		}
		h.power.inSave = h.power.inSave || f.InSave
	}
}

// endOutage ends an outage. A replica that has not lost power yet loses it now.
func (h *host) endOutage() {
	if !h.down {
		h.crash()
	}
	h.releasePower()
}

// releasePower restarts the replica if no other fault keeps it off.
func (h *host) releasePower() {
	h.power.outages--
	if h.power.outages == 0 {
		h.restart()
	}
}

// restart starts a replica that is down, unless it is gone.
func (h *host) restart() {
	if !h.down || h.gone {
		return
	}
	h.start(true)
	h.reconnect()
}

// crash stops the replica without warning.
func (h *host) crash() {
	h.trace("crashes")
	h.powerOff()
	if h.disk != nil {
		h.w.cover.add("power failures")
		h.disk.powerFails()
	} else {
		h.w.cover.add("restarts without a disk")
		h.loseAll()
	}
	h.applyLosses()
	h.restartSoon()
}

// powerOff ends the replica's process. Nothing may run in the process afterwards, so a second call is a bug
// and panics.
func (h *host) powerOff() {
	if h.down {
		panic(fmt.Sprintf("sim: replica %d was stopped twice", h.id))
	}
	h.down = true
	h.power.effectsLeft = 0
	h.power.inSave = false

	// Peers notice at once if only the process dies, but not if its host does. The two cases take turns.
	if (h.id+h.boot)%2 == 0 {
		h.resetLinks()
	}
}

// applyLosses damages the data of a replica that has lost power, as its pending faults specify.
func (h *host) applyLosses() {
	for _, f := range h.power.losses {
		h.w.cover.add("data fault: " + f.Kind.String())
		h.leaving = false
		if f.Kind != Crash && f.Kind != Stop { // The replica may contradict what it sent before.
			h.lostPart = true
			h.w.check.faulty |= 1 << h.id
		}
		switch f.Kind {
		case Crash, Stop:
			h.gone = h.gone || f.Kind == Stop
			h.loseAll()
		case DamagedLog:
			if !h.disk.corrupt() {
				h.gone = true // There is nothing to damage, but the replica counts as faulty.
			}
		case LostTail:
			if lost := h.disk.files.Lose(logDir, int(f.Amount)); lost > 0 {
				h.w.cover.add("lost tails")
			}
		case OldBackup:
			if !h.disk.restoreBackup() {
				h.loseAll()
			}
		}
	}
	h.power.losses = nil
}

// loseAll wipes the replica's disk, and records that it has lost all its data.
func (h *host) loseAll() {
	if h.disk != nil {
		h.disk.clear()
		h.disk.replaced = true
	}
	h.lostAll = true
	h.w.check.lost(h)
}

// restartSoon restarts the replica after a short delay, unless a fault keeps it off.
func (h *host) restartSoon() {
	if h.power.outages > 0 || h.gone {
		return
	}
	h.w.cover.add("power failures after a start")
	boot := h.boot
	h.w.after(h.w.randomDelay(h.w.plan.End/20), func() {
		if h.boot == boot && h.power.outages == 0 {
			h.restart()
		}
	})
}

// armNextFailure makes power fail again soon after a start, if a fault repeats.
func (h *host) armNextFailure() {
	if h.power.repeats == 0 || h.w.now >= h.w.plan.End {
		return
	}
	h.power.repeats--
	if r := h.w.rnd; r.IntN(2) == 0 {
		h.disk.opsLeft = 1 + r.IntN(10)
	} else {
		h.power.effectsLeft = 1 + r.IntN(4*h.w.plan.N)
	}
}

// stopPowerFailures cancels the planned power failures, at the end of all faults.
func (h *host) stopPowerFailures() {
	if len(h.power.losses) > 0 {
		return // A loss of data counts towards f, and must still happen.
	}
	h.power.repeats = 0
	h.power.effectsLeft = 0
	h.power.inSave = false
	if h.disk != nil {
		h.disk.opsLeft = 0
	}
	if h.power.outages == 0 {
		h.restart()
	}
}

// failpoint is called before each effect, and is where a planned power failure strikes. It reports whether
// the replica is without power.
func (h *host) failpoint() bool {
	if !h.down && h.power.effectsLeft > 0 {
		h.power.effectsLeft--
		if h.power.effectsLeft == 0 {
			h.crash()
			return true
		}
	}
	return h.down
}

// handleDiskError stops a replica whose disk has failed. The error is a violation unless a fault caused it,
// in which case the replica restarts once the fault has ended.
func (h *host) handleDiskError(err error) {
	if isPowerLoss(err) {
		h.crash()
		return
	}
	h.trace("halts: %v", err)
	d := h.disk
	h.w.cover.add("halts because of a disk error")
	switch {
	case d.corrupted: // The data counts as lost.
		h.w.cover.add("damaged logs refused")
		h.powerOff()
		d.close()
		h.loseAll()
		h.restartSoon()
		return
	case h.liar != nil || h.lostPart:
		h.gone = true
	case h.diskError == nil && !d.failed:
		h.gone = true
		h.w.check.fail("I17", "replica %d halted: %v", h.id, err)
	}
	h.powerOff()
	d.powerFails()
	h.restartSoon()
}

// Halt is called when a replica has found a contradiction. That is acceptable only if the replica has lost
// part of its data, in which case it stops permanently.
func (h *host) Halt(why string) {
	if h.lostPart {
		h.w.cover.add("halts after a loss of data")
		h.down = true
		h.gone = true
		h.status = message.Halted
		return
	}
	h.w.check.halted(h, why)
}
