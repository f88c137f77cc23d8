package etcd

import (
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Leases and the sweep are timed by the lease clock, which follows the agreed time but stands still while the cluster
// orders nothing. An outage, a view change or the restore of a backup therefore costs a lease only a second, and its
// holder has time to renew it. While a lease or the sweep is waiting for the clock, a timer triggers batches to keep it
// running.
const (
	secondUS = 1_000_000
	// maxStepUS is the most that the lease clock advances from one batch to the next.
	maxStepUS = secondUS
	// tickUS is the longest pause between batches while the lease clock is needed.
	tickUS = maxStepUS / 2
	// maxLagUS is the most that the time of its sender can add to a lease.
	maxLagUS = 30 * secondUS
)

var timerKey = []byte("t")

// timerSize is the space that the timer takes up in the state, in bytes.
const timerSize = statemachine.EntryOverhead + 1 + 8

func (m *meta) advanceClock(timeUS int64) {
	m.clockUS += min(max(timeUS-m.timeUS, 0), maxStepUS)
	m.timeUS = timeUS
}

// deadlineUS returns when a lease expires if it is granted or renewed now. It counts from the later of the agreed time
// and the sender's, because a faulty primary could hold the agreed time back and then let it catch up.
func (m *meta) deadlineUS(ttl, sentUS int64) int64 {
	lagUS := max(sentUS, m.timeUS) - m.timeUS
	return m.clockUS + ttl*secondUS + min(lagUS, maxLagUS)
}

// isPostponed reports whether the primary has kept the timer out of this batch although it is due. Leases then expire
// in the timers' next turn, so that the clients of this batch neither wait nor pay for them.
func isPostponed(b *statemachine.Batch, st statemachine.View) bool {
	atUS, exists := statemachine.TimerAt(st, timerKey)
	return exists && atUS <= b.TimeUS && statemachine.RulesVersionOf(st) >= rules.TimerLimitsSince
}

// schedule sets the timer for the next batch that the application needs, in case no client causes one.
func (a *App) schedule(st statemachine.State) {
	next := a.leases.next()
	aging := len(a.spaces) > 0 && a.meta.aged < a.meta.revision // Records count towards a share until they have aged.
	sweeping := a.meta.swept.Compare(a.sweepGoal(st)) < 0
	if next == nil && !aging && !sweeping {
		statemachine.CancelTimer(st, timerKey)
		return
	}

	wait := int64(tickUS)
	if next != nil {
		// If there is no room to revoke the lease, aiming at its deadline would trigger batches without a pause.
		size, _ := a.revocationSize(next, st)
		if !occupancyOf(st).exhausted(size) {
			wait = min(wait, max(next.deadlineUS-a.meta.clockUS, 0))
		}
	}
	if a.canSweep(st) {
		wait = 0
	}

	// This fails only if the cluster's rules have no timers, in which case there are no leases, or if the limit of the
	// state was lowered below its size. The work then goes on with the batches that clients cause.
	_ = statemachine.SetTimer(st, timerKey, a.meta.timeUS+wait)
}
