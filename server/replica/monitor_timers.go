package replica

import (
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// No client receives a timer's error, or notices that it never stops. This file reports both to the operators.

const (
	// dueTooLong is how long timers must have been due without a break before that is reported.
	dueTooLong = 10 * time.Second

	// Faults are counted over two minutes, so that a timer that is retried every minute stays visible.
	faultPeriod  = 10 * time.Second
	faultPeriods = 12
)

// timerWatch is what the executor remembers about the application's timers.
type timerWatch struct {
	lastKey []byte // lastKey belongs to the first timer of the last batch that fired any.
	program uint64 // program is the act that approved the program whose faults are counted.
	counted uint64 // counted is the application's total of faults after that batch.
	faults  recentCount

	// These fields hold what watchTimers has last logged.
	failing, due, suspended bool
}

// A recentCount counts events in each of the last few periods.
type recentCount [faultPeriods]struct{ period, count uint64 }

func periodOf(timeUS int64) uint64 { return uint64(timeUS / faultPeriod.Microseconds()) }

func (c *recentCount) add(timeUS int64, count uint64) {
	period := periodOf(timeUS)
	slot := &c[period%faultPeriods]
	if slot.period != period {
		slot.period = period
		slot.count = 0
	}
	slot.count += count
}

func (c *recentCount) total(timeUS int64) (count uint64) {
	for _, slot := range c {
		if slot.period+faultPeriods > periodOf(timeUS) {
			count += slot.count
		}
	}
	return count
}

// noteTimers records the timers of a batch that has just been executed.
func (x *executor) noteTimers(out *execution.Output) {
	if len(out.Fired) == 0 {
		return
	}

	w := &x.timers
	w.lastKey = append(w.lastKey[:0], out.Fired[0].Key...)
	if x.r.runner == nil {
		return
	}

	// The faults are dated by the agreed time, so that executing old batches does not make them recent.
	total := x.r.runner.Usage().TimerFaults
	x.timerFaults().add(x.Engine.TimeUS(), total-w.counted)
	w.counted = total
}

// timerFaults returns the faults of the active program, which is not to blame for those of its predecessor.
func (x *executor) timerFaults() *recentCount {
	w := &x.timers
	if act := x.Engine.Program().Act; act != w.program {
		w.program = act
		w.faults = recentCount{}
	}
	return &w.faults
}

// timerStatus describes the timers, or returns nil if there are none.
func (x *executor) timerStatus() *pbftv1.TimerStatus {
	pending := x.Engine.Timers()
	published := x.r.loopState.Load()
	if pending == 0 || published == nil {
		return nil
	}

	s := &pbftv1.TimerStatus{
		Pending:      uint64(pending),
		RecentFaults: x.timerFaults().total(max(time.Now().UnixMicro(), x.Engine.TimeUS())),
		Suspended:    published.info.TimersSuspended,
	}

	// etcd's one timer is rightly due for as long as a large compaction takes.
	dueFor := time.Duration(published.info.TimersDueFor) * tick
	if dueFor >= dueTooLong && x.r.config().StateMachine != "etcd" {
		s.DueForS = uint64(dueFor.Seconds())
	}
	return s
}

// watchTimers logs when trouble with the timers begins and ends.
func (x *executor) watchTimers() {
	w := &x.timers
	s := x.timerStatus()
	log := x.r.log
	failing := s.GetRecentFaults() > 0
	due := s.GetDueForS() > 0
	suspended := s.GetSuspended()

	if failing && !w.failing {
		log.Warn("the program's timers are failing; the events with the topic program/fault say why (docs/production.md)")
	}
	if due && !w.due {
		log.Warn("timers are always due; check that the application sets them to times in the future (docs/production.md)",
			"last_key", escape.Printable(string(w.lastKey)))
	}
	if suspended && !w.suspended {
		log.Warn("timers and leases are suspended until a quorum of replicas has enough disk space (docs/operations.md)")
	}

	wasTroubled := w.failing || w.due || w.suspended
	if wasTroubled && !failing && !due && !suspended {
		log.Info("the timers are back to normal")
	}

	w.failing = failing
	w.due = due
	w.suspended = suspended
}

func collectTimers(to scrape, s *pbftv1.TimerStatus) {
	gauge(to, "pbft_timers", "Number of timers that the application has set.", s.GetPending())
	gauge(to, "pbft_timers_due_seconds", "Time for which timers have been due without a break, or 0 if that is less "+
		"than 10 s.", s.GetDueForS())
	gauge(to, "pbft_timers_recent_faults", "Calls of the active program's timers that failed in the last two minutes.",
		s.GetRecentFaults())
	gauge(to, "pbft_timers_suspended", "1 if timers are suspended because too many disks are low.",
		truth(s.GetSuspended()))
}
