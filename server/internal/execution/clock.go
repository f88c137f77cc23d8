package execution

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// This file computes the agreed time (protocol.md section 4.6). Normally that is the primaries' clock, made
// strictly monotonic. Once the clocks have been set back, a correction gives the agreed time a lead over them, and it
// runs a little slower than they do until the lead is gone.

// leadKey is the key of the system entry that holds the lead.
var leadKey = []byte("l")

func (e *Engine) leadUS() int64 {
	if b, ok := e.store.Mark(leadKey); ok {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (e *Engine) setLead(us int64) {
	e.store.ForceMark(leadKey, binary.BigEndian.AppendUint64(nil, uint64(us)))
}

// TimeUS returns the agreed time of the last batch, in microseconds since 1970.
func (e *Engine) TimeUS() int64 { return e.lastTimeUS }

// clock returns the value of consensus.Executed.Clock for the current state.
func (e *Engine) clock() consensus.Clock {
	if e.cfg.RulesVersion < rules.CorrectionsSince {
		return consensus.Clock{}
	}
	return consensus.Clock{TimeUS: e.lastTimeUS, LeadUS: e.leadUS()}
}

// dateUS converts the current agreed time to the time that the clocks show.
func (e *Engine) dateUS(timeUS int64) int64 { return timeUS - e.leadUS() }

// readClock returns the time on the proposer's clock, given the stamp in its batch's header. If the stamp is a
// correction, it is applied first.
func (e *Engine) readClock(stamp int64) (wallUS int64) {
	if stamp >= 0 || e.cfg.RulesVersion < rules.CorrectionsSince {
		return stamp
	}

	// A correction states the whole lead, as a negative number, so a primary gains nothing by repeating it.
	e.setLead(max(e.leadUS(), -stamp))
	wallUS = e.dateUS(e.lastTimeUS)
	e.clients.Register().Redate(wallUS)
	return wallUS
}

// advanceTime returns the next agreed time for a batch that was proposed at wallUS, and updates the lead.
func (e *Engine) advanceTime(wallUS int64) (timeUS int64) {
	timeUS = max(e.lastTimeUS+1, wallUS)
	if e.leadUS() == 0 {
		return timeUS
	}

	// Only time beyond the latest timestamp counts, so a primary gains nothing by going back and forth.
	latestUS := e.dateUS(e.lastTimeUS)
	wallUS = max(wallUS, latestUS)
	elapsedUS := min(wallUS-latestUS, rules.MaxClockStep.Microseconds())

	// The agreed time advances by only a part of what has elapsed, and the lead shrinks by the rest.
	timeUS = max(timeUS, e.lastTimeUS+elapsedUS*rules.SlewPercent/100)
	e.setLead(timeUS - wallUS)
	return timeUS
}

// nextTickUS returns the time on the clocks at which the next batch is needed while there is a lead. atUS is the
// agreed time of the next timer, which must not be due yet.
func (e *Engine) nextTickUS(atUS int64) int64 {
	waitUS := min(atUS-e.lastTimeUS, rules.ClockTick.Microseconds()*rules.SlewPercent/100)

	// The wait is in agreed time, which runs slower than the clocks. The conversion rounds up, or the batch could come
	// just before the timer is due.
	return min(atUS, e.dateUS(e.lastTimeUS)+(waitUS*100+rules.SlewPercent-1)/rules.SlewPercent)
}
