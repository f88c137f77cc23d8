package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	secondUS int64 = 1e6
	hourUS         = 3600 * secondUS
	todayUS        = 1000 * hourUS
)

func version3(c *Config) { c.RulesVersion = 3 }

// corrected returns a lab whose clocks show todayUS after a setback, and which has a timer that is due in 9 s.
func corrected(t *testing.T, leadUS int64) *lab {
	l := newLab(t, &alarms{}, version3)
	l.at(todayUS+leadUS, group(t, "c", 1, op{1, fmt.Sprint("a ", todayUS+leadUS+9*secondUS)}))
	l.at(-leadUS)
	return l
}

func TestTimersRunOnAfterACorrectionAndARestore(t *testing.T) {
	l := restoredFrom(corrected(t, 8*hourUS), &alarms{}, version3)
	due := todayUS + 10*secondUS
	if out := l.at(due - 1); len(out.Fired) != 0 || out.Executed.WakeUS != due {
		t.Errorf("%d timers fired and the core wakes at %d, want none and %d", len(out.Fired), out.Executed.WakeUS, due)
	}
	if len(l.at(due).Fired) != 1 {
		t.Error("the timer has not fired")
	}
}

func TestNoSequenceOfStampsSpeedsTheTimeUp(t *testing.T) {
	l := corrected(t, hourUS)
	for i := range uint64(300) {
		before := l.TimeUS()
		l.at([]int64{todayUS - hourUS, -hourUS, todayUS + 5*secondUS}[i%3], group(t, "c", 1, op{2 + i, "b 0"}))
		if l.TimeUS() <= before {
			t.Fatalf("the time went from %d to %d", before, l.TimeUS())
		}
	}
	if gained := l.TimeUS() - todayUS - hourUS; gained > 5*secondUS+300 {
		t.Errorf("the time has gained %d µs, although no stamp was more than 5 s ahead", gained)
	}
}

func TestTheClocksCatchUpInAnIdleCluster(t *testing.T) {
	l, wallUS := corrected(t, 60*secondUS), todayUS
	for i := 0; l.wakeUS() != 0 && i < 100; i++ {
		wallUS = l.wakeUS()
		l.at(wallUS)
	}
	if wallUS != todayUS+600*secondUS || l.TimeUS() != wallUS {
		t.Errorf("the batches ended after %d µs with a lead of %d, want 600 s and none", wallUS-todayUS, l.leadUS())
	}
}

func TestClocksThatWereSetBackByMistakeCanBeSetRight(t *testing.T) {
	l := corrected(t, 500*hourUS)
	rightUS := todayUS + 501*hourUS
	if l.at(rightUS); l.TimeUS() != rightUS || l.leadUS() != 0 {
		t.Errorf("the time is %d with a lead of %d, want %d and none", l.TimeUS(), l.leadUS(), rightUS)
	}
}

func TestProposalsAndActsAreDatedByTheClocks(t *testing.T) {
	const yearUS = 365 * 24 * hourUS
	l, wallUS := newLab(t, &echo{}, audited), todayUS+yearUS
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return l.at(wallUS, groups...) }}
	early := c.grant(0, grantFor("early", 5, request.RightRead, 1))
	l.at(-yearUS)
	wallUS = todayUS + secondUS
	c.approve(1, c.grant(0, grantFor("late", 6, request.RightRead, 1)))
	if p, a := l.Proposals(true)[1], l.storedAct(2); p.CreatedUS != wallUS || p.EnactedUS != wallUS || a.TimeUS != wallUS {
		t.Errorf("the dates are %d, %d and %d, want %d", p.CreatedUS, p.EnactedUS, a.TimeUS, wallUS)
	}
	wallUS += rules.ProposalLifetime.Microseconds()
	if got := c.approve(1, early); l.Proposals(false)[0].State != request.ProposalExpired {
		t.Errorf("a week after the correction, an approval gets %q, want the proposal to have expired", got)
	}
}
