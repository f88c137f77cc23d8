package keytable

import (
	"fmt"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// scaled has a hundredth of the default memory, so 2 keys a second stand for 200.
var scaled = rules.KeyLimits{Memory: rules.DefaultKeyMemory / 100}

func TestAClientThatObeysTheFirstWarningIsNeverRefused(t *testing.T) {
	longtest.Slow(t)
	l := newLab(t, scaled)
	retention := rules.DefaultKeyRetention

	// A client names a write after the present time, and repeats the oldest such write that must still be known.
	writeAndRepeat := func(client string, now, retention time.Duration) {
		l.want(executed, l.sign(client, now.String(), "pay"))
		l.want(idempotency.Repeated, l.sign(client, max(now-retention, 0).String(), "pay"))
	}

	for minute := range 2 * 24 * 60 {
		now := time.Duration(minute) * time.Minute
		writeAndRepeat("shop", now, retention)
		if minute%20 == 0 {
			writeAndRepeat("quiet", now, rules.DefaultKeyRetention)
		}
		l.load("shop", 2, time.Minute)

		switch warnings := l.warnings(); {
		case len(warnings) > 0 && retention < rules.DefaultKeyRetention:
			t.Fatalf("there is still a warning after %v: %+v", now, warnings)
		case len(warnings) > 0:
			w := warnings[0]
			if w.Name != "shop" || !w.RunsOut || w.Left < 2*time.Hour || w.Left > 3*time.Hour || w.Advice != time.Hour {
				t.Fatalf("the warning is %+v", w)
			}
			retention = w.Advice
			l.set("shop", retention)
		case retention == rules.DefaultKeyRetention && minute >= 4:
			t.Fatalf("there is no warning after %v", now)
		}
	}
}

func TestAShortBurstRaisesNoWarning(t *testing.T) {
	l := newLab(t, scaled)
	l.write("shop")
	l.busy(time.Hour)

	for second := range 600 {
		if second < 120 {
			l.load("shop", 50, time.Second)
		} else {
			l.busy(time.Second)
		}
		if warnings := l.warnings(); len(warnings) > 0 {
			t.Fatalf("after %d seconds, there is the warning %+v", second, warnings)
		}
	}
}

func TestRegularBurstsRaiseAWarningThatEndsWithThem(t *testing.T) {
	l := newLab(t, scaled)
	for range 4 {
		l.load("shop", 50, 10*time.Second)
		l.busy(289 * time.Second)
	}

	l.reload()
	if warnings := l.warnings(); len(warnings) != 1 || warnings[0].Advice != time.Hour {
		t.Errorf("the warnings are %+v", warnings)
	}

	l.now += 5 * time.Minute
	if warnings := l.warnings(); len(warnings) > 0 {
		t.Errorf("an idle cluster has the warnings %+v", warnings)
	}
}

func TestObeyingARefusalMakesRoomWithinMinutes(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Minute, 10 * time.Hour} {
		t.Run(fmt.Sprint("after ", delay), func(t *testing.T) {
			l := newLab(t, rules.KeyLimits{Memory: scaled.Memory / 4})

			// A long quiet time must not make the advice too generous for the present rate.
			for range 100 {
				l.write("shop")
				l.now += 5 * time.Minute
			}
			for l.write("shop").Code == executed {
				l.now += 500 * time.Millisecond
			}

			l.now += delay
			advice := l.write("shop").Shortage.Advice()
			if w := l.warnings()[0]; advice != 20*time.Minute || w.Advice != advice || !w.RunsOut || w.Left != 0 {
				t.Fatalf("the refusal advises %v, and the warning is %+v", advice, w)
			}

			l.set("shop", advice)
			if s := l.write("shop").Shortage; s.Advice() != 0 || s.Wait > time.Minute {
				t.Errorf("a caller who has obeyed is told: %s", s.Explain())
			}
			if warnings := l.warnings(); len(warnings) > 0 {
				t.Errorf("a caller who has obeyed has the warnings %+v", warnings)
			}

			l.now += time.Minute
			l.load("shop", 2, time.Hour)
		})
	}
}
