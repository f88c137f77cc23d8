package keytable

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestEachNameKeepsItsKeysForItsOwnRetention(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Retention: time.Hour})
	l.set("shop", time.Minute)
	l.run(l.sign("quiet", "a", "pay"), l.sign("shop", "a", "pay"))

	want := map[string]time.Duration{"quiet": 0, "shop": time.Minute}
	if got := l.Retentions(); !maps.Equal(got, want) {
		t.Errorf("the retentions are %v, want %v", got, want)
	}

	l.busy(time.Minute)
	l.want(idempotency.Repeated, l.sign("shop", "a", "pay"))
	l.busy(2 * rules.MinKeyGrace)
	l.want(executed, l.sign("shop", "a", "pay again"))

	l.busy(58 * time.Minute)
	l.want(idempotency.Repeated, l.sign("quiet", "a", "pay"))
	l.busy(5 * time.Minute)
	l.want(executed, l.sign("quiet", "a", "pay again"))
}

func TestTheClustersRetentionLimitsThatOfAName(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.set("shop", time.Hour)
	l.want(executed, l.sign("shop", "a", "pay"))

	l.limits.Retention = time.Minute
	l.busy(2 * time.Minute)
	l.want(executed, l.sign("shop", "a", "pay again"))
}

func TestAShortRetentionMakesNobodyElsesAttemptsStale(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.set("shop", time.Second)
	l.write("quiet")
	slow := l.sign("quiet", "a", "pay")

	l.load("shop", 1, 5*time.Minute)
	l.want(executed, slow)
}

func TestAnAttemptMayTakeAGracePeriodWhileKeysExpire(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Retention: time.Minute})
	for i := range 50 {
		slow := l.sign("web", fmt.Sprint(i), "pay")
		l.busy(l.limits.Grace() - time.Second)
		l.want(executed, slow)
	}
}

func TestAWithheldAttemptStaysStaleAfterItsQueueHasEmptied(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.want(executed, l.sign("shop", "a", "pay"))
	l.busy(time.Hour)
	withheld := l.sign("shop", "a", "pay")

	l.set("shop", time.Minute)
	l.busy(time.Minute)
	l.set("shop", 0)
	l.reload()
	if keys := l.usage().Keys; keys != 0 {
		t.Fatalf("%d keys are left", keys)
	}

	l.want(idempotency.Stale, withheld)
	l.want(executed, l.sign("shop", "a", "pay"))
}

func TestKeysLastTenMinutesFromTheFirstBatchAfterAGap(t *testing.T) {
	for _, gap := range []time.Duration{minGap, 45 * time.Second, 72 * time.Hour} {
		l := newLab(t, rules.KeyLimits{Retention: 10 * time.Second})
		l.load("shop", 1, time.Minute)
		l.want(executed, l.sign("shop", "a", "pay"))

		l.now += gap
		l.run()
		l.reload()
		l.busy(reprieve - time.Second)
		l.want(idempotency.Repeated, l.sign("shop", "a", "pay"))

		l.busy(time.Minute)
		l.want(executed, l.sign("shop", "a", "pay again"))
	}
}

func TestKeysOutlastARecoveryThatNeedsSeveralAttempts(t *testing.T) {
	for _, newLab := range []func(*testing.T, rules.KeyLimits) *lab{newLab, newLab9} {
		l := newLab(t, rules.KeyLimits{Retention: time.Minute, Memory: 64 << 10})
		l.want(executed, l.sign("shop", "a", "pay"))
		l.load("shop", 40, 10*time.Second) // That fills 60 % of the memory.
		for range 4 {
			l.now += time.Hour
			l.write("shop")
		}

		l.busy(reprieve - time.Second)
		l.want(idempotency.Repeated, l.sign("shop", "a", "pay"))
	}
}

func TestLengtheningARetentionAfterAGapSavesTheKeys(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.set("shop", time.Minute)
	l.want(executed, l.sign("shop", "a", "pay"))

	l.now += time.Hour
	l.busy(5 * time.Minute)
	l.set("shop", 0)
	l.busy(time.Hour)
	l.want(idempotency.Repeated, l.sign("shop", "a", "pay"))
}

func TestAGapDoesNotDelayTheKeysThatFollowIt(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.set("shop", time.Second)
	l.write("quiet")

	l.now += time.Hour
	l.want(executed, l.sign("shop", "a", "pay"))
	l.busy(time.Minute)
	l.want(executed, l.sign("shop", "a", "pay again"))
}

func TestAnIdleClustersFullTableHasRoomTenMinutesAfterTheFirstAttempt(t *testing.T) {
	for _, pause := range []time.Duration{10 * time.Second, time.Minute, reprieve, 24 * time.Hour} {
		l := newLab(t, rules.KeyLimits{Retention: time.Hour, Memory: 16 << 10})
		l.fill("shop")
		l.now += 48 * time.Hour

		if v := l.write("shop"); v.Code != idempotency.Full || v.Shortage.Wait != reprieve {
			t.Fatalf("the first attempt got the verdict %d with %+v", v.Code, v.Shortage)
		}
		for end := l.now + reprieve; l.now+pause < end; l.write("shop") {
			l.now += pause - time.Microsecond
		}

		l.now += pause
		l.want(executed, l.sign("shop", "new", "pay"))
	}
}

func TestALoneWriterOfAQuietClusterIsNeverRefused(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	for i := range 100 {
		l.want(executed, l.sign("web", fmt.Sprint(i), "pay"))
		l.now += time.Hour
		if keys := l.usage().Keys; keys > 32 {
			t.Fatalf("%d keys are remembered, although one is added each hour", keys)
		}
	}
}

func TestTheWorkOfABatchDoesNotGrowWithTheNumberOfNames(t *testing.T) {
	const names = 3000
	l := newLab7(t, rules.KeyLimits{})
	writeAll := func() {
		var tries []try
		for i := range names {
			tries = append(tries, l.sign(fmt.Sprint("web", i), fmt.Sprint(l.batch), "OK"))
		}
		l.run(tries...)
	}
	runBounded := func() {
		l.accesses = 0
		if l.run(); l.accesses > 2500 {
			t.Fatalf("batch %d has accessed %d system entries", l.batch, l.accesses)
		}
	}

	writeAll()
	l.version = rules.RetentionsSince
	runBounded()
	writeAll()

	l.limits.Retention = time.Second
	for range 200 {
		l.now += time.Second
		runBounded()
	}
	if keys := l.usage().Keys; keys != 0 {
		t.Errorf("%d keys are left", keys)
	}
}
