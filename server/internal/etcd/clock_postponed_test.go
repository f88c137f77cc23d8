package etcd

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

type withTimerLimits struct{ *execution.Store }

func (withTimerLimits) RulesVersion() uint64 { return rules.TimerLimitsSince }

func TestALeaseExpiresOnlyInABatchThatMayFireTimers(t *testing.T) {
	l := newLab(t)
	l.do(grant(1, 2))

	for _, fires := range []bool{false, false, false, true} {
		l.n++
		l.timeUS += secondUS
		b := statemachine.Batch{N: l.n, TimeUS: l.timeUS}
		if fires {
			b.Timers = l.store.TakeDue(l.timeUS)
		}

		l.app.Apply(&b, withTimerLimits{l.store}, &l.results)
		if expired := l.app.leases.get(1) == nil; expired != fires {
			t.Fatalf("after batch %d, expired is %t, want %t", l.n, expired, fires)
		}
	}
}
