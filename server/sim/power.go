package sim

import (
	"fmt"

	"github.com/pbft-go/pbft/server/message"
)

// power plans when a replica loses power, and what else it loses then.
type power struct {
	outages     int      // faults that keep the replica off
	effectsLeft int      // until power fails; 0: it does not
	inSave      bool     // power fails when the next state is saved
	repeats     int64    // how often power fails again soon after a start
	losses      []*Fault // that take effect when power fails
}

// cutPower makes power fail as a fault says: after some effects, during an operation of
// the disk, or at once.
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
		if h.disk != nil && h.disk.log != nil { // it has stopped by itself, and left its files open
			h.disk.powerFails()
		}
		h.applyLosses()
	case f.Effects == 0 && (f.DiskOps == 0 && !f.InSave || h.disk == nil):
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
	if h.power.outages--; h.power.outages == 0 {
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

// powerOff ends the process. Nothing may run in it afterwards, so it cannot end twice.
func (h *host) powerOff() {
	if h.down {
		panic(fmt.Sprintf("sim: replica %d stops a second time", h.id))
	}
	h.down, h.power.effectsLeft, h.power.inSave = true, 0, false
}

// applyLosses damages the data of a replica without power, as its faults say.
func (h *host) applyLosses() {
	for _, f := range h.power.losses {
		h.w.cover.add("data fault: " + f.Kind.String())
		h.leaving = false
		if f.Kind != Crash && f.Kind != Stop { // the replica may contradict what it sent before
			h.lostPart = true
			h.w.check.faulty |= 1 << h.id
		}
		switch f.Kind {
		case Crash, Stop:
			h.gone = h.gone || f.Kind == Stop
			h.loseAll()
		case DamagedLog:
			if !h.disk.corrupt() {
				h.gone = true // there is nothing to damage, but it counts as faulty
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

// loseAll records that the replica has no data any more.
func (h *host) loseAll() {
	if h.disk != nil {
		h.disk.clear()
	}
	h.lostAll = true
	h.w.check.lost(h)
}

// restartSoon restarts a replica that no fault keeps off.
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
		return // a loss of data counts among the f, and must happen
	}
	h.power.repeats, h.power.effectsLeft, h.power.inSave = 0, 0, false
	if h.disk != nil {
		h.disk.opsLeft = 0
	}
	if h.power.outages == 0 {
		h.restart()
	}
}

// failpoint is called before each effect. It reports whether the replica is without power,
// which may fail here.
func (h *host) failpoint() bool {
	if !h.down && h.power.effectsLeft > 0 {
		if h.power.effectsLeft--; h.power.effectsLeft == 0 {
			h.crash()
			return true
		}
	}
	return h.down
}

// handleDiskError stops a replica whose disk fails. That is a violation unless a fault
// caused it; the replica starts again when the fault has ended.
func (h *host) handleDiskError(err error) {
	if isPowerLoss(err) {
		h.crash()
		return
	}
	h.trace("halts: %v", err)
	d := h.disk
	h.w.cover.add("halts because of a disk error")
	switch {
	case d.corrupted: // the data counts as lost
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
		h.w.check.fail("I17", "replica %d halts: %v", h.id, err)
	}
	h.powerOff()
	d.powerFails()
	h.restartSoon()
}

// Halt stops a replica that found a contradiction. Only one that lost data may find one.
func (h *host) Halt(why string) {
	if h.lostPart {
		h.w.cover.add("halts after a loss of data")
		h.down, h.gone = true, true
		h.status = message.Halted
		return
	}
	h.w.check.halted(h, why)
}
