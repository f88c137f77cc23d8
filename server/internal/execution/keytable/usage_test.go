package keytable

import (
	"fmt"
	"strings"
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
			if w := l.warnings()[0]; advice != 10*time.Minute || w.Advice != advice || !w.RunsOut || w.Left != 0 {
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

// job writes the given number of keys at once, and returns the shortage if one of them is refused.
func (l *lab) job(client string, keys int) *idempotency.Shortage {
	tries := make([]try, keys)
	for i := range tries {
		tries[i] = l.sign(client, fmt.Sprint("key ", l.batch, i), "OK")
	}

	for _, v := range l.run(tries...) {
		if v.Code == idempotency.Full {
			return v.Shortage
		}
	}
	return nil
}

func newLab9(t *testing.T, limits rules.KeyLimits) *lab {
	l := newLab(t, limits)
	l.version = rules.IdleKeysSince
	return l
}

// About 430 keys fit here. The cluster does nothing else, so each run of a job ends a gap.
func TestAPeriodicJobThatObeysItsAdviceIsNeverRefusedAgain(t *testing.T) {
	periods := longtest.Pick([]time.Duration{22, 3600}, []time.Duration{22, 45, 90, 420, 590, 660, 1500, 3600, 14400})
	sizes := longtest.Pick([]int{3, 55, 144, 300}, []int{1, 2, 3, 5, 8, 13, 21, 34, 55, 89, 110, 144, 190, 233, 300, 400})
	advised := map[bool]int{}
	for _, seconds := range periods {
		for _, keys := range sizes {
			advised[obeyWithJob(t, keys, seconds*time.Second, false)]++
			advised[obeyWithJob(t, keys, seconds*time.Second, true)]++
		}
	}

	if advised[true] == 0 || advised[false] == 0 {
		t.Errorf("the jobs with and without advice number %v", advised)
	}
}

// obeyWithJob runs a job until it is refused or, if it heeds those, warned. It follows the advice, and reports whether
// there was any.
func obeyWithJob(t *testing.T, keys int, period time.Duration, heedsWarnings bool) bool {
	l := newLab9(t, rules.KeyLimits{Retention: rules.MaxKeyRetention, Memory: 64 << 10})
	var advice time.Duration
	for ; ; l.now += period {
		if shortage := l.job("web", keys); shortage != nil {
			advice = shortage.Advice()
			break
		}
		if w := l.warnings(); heedsWarnings && len(w) > 0 {
			advice = w[0].Advice
			break
		}
	}

	if advice == 0 {
		if ample := 430*period/time.Duration(keys) > 45*time.Minute && keys < 60; ample {
			t.Errorf("%d keys every %v get no advice", keys, period)
		}
		return false
	}

	l.set("web", advice)
	l.busy(rules.KeyLimits{Retention: advice}.Grace() + time.Second)
	for run := range 20 + 1500/keys {
		if s := l.job("web", keys); s != nil {
			t.Fatalf("with %v, run %d of %d keys every %v got: %s", advice, run, keys, period, s.Explain())
		}
		l.now += period
	}
	return true
}

func TestAJobForWhichNoRetentionFitsIsToldSo(t *testing.T) {
	for _, version := range []uint64{rules.RetentionsSince, rules.IdleKeysSince} {
		l := newLab(t, rules.KeyLimits{Memory: 64 << 10})
		l.version = version

		// The job gets the same answer before and after it has tried the shortest retention.
		for range 2 {
			shortage := l.job("web", 140)
			for ; shortage == nil; shortage = l.job("web", 140) {
				l.now += 22 * time.Second
			}

			text := shortage.Explain()
			l.fill("web")
			if w := l.warnings(); !strings.Contains(text, "no retention fits") || len(w) != 1 || w[0].Advice != 0 {
				t.Errorf("under version %d, the warnings are %+v, and the refusal says: %s", version, w, text)
			}
			l.set("web", 10*time.Second)
			l.busy(time.Minute)
		}
	}
}

func TestARateThatOnlyTheReprievesMakeExcessiveRaisesAWarning(t *testing.T) {
	for pause, want := range map[time.Duration]int{15 * time.Second: 0, 25 * time.Second: 1} {
		l := newLab9(t, rules.KeyLimits{Retention: time.Minute, Memory: 64 << 10})
		for range 5 * time.Minute / pause {
			l.now += pause
			l.job("web", int(pause/time.Second))
		}

		if warnings := l.warnings(); len(warnings) != want {
			t.Errorf("with pauses of %v, the warnings are %+v", pause, warnings)
		}
	}
}

func TestTheNoticesAndShortagesOfVersion9NeverChange(t *testing.T) {
	l := newLab9(t, rules.KeyLimits{Retention: time.Minute, Memory: 64 << 10})
	for range 200 {
		l.now += time.Minute
		l.job("web", 10)
	}

	got := fmt.Sprintf("%x %s", l.job("web", 500).Append(nil), l.digest())
	const want = "c4ef02d3f0023c990a77776562 8d0e997ca80d5ec1facded3186e42c953cdb9408099b801648153a9cf8a9d84b"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
