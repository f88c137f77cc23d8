package rules

import (
	"math"
	"testing"
)

func TestAStampCarriesALimitOnTimers(t *testing.T) {
	const now = 1_800_000_000_000_000
	for _, test := range []struct {
		clock, stamp  int64
		limit, effect int
	}{
		{clock: now, limit: NoTimerLimit, stamp: now, effect: NoTimerLimit},
		{clock: now, limit: 0, stamp: now + 1<<58, effect: 0},
		{clock: now, limit: 1, stamp: now + 2<<58, effect: 1},
		{clock: now, limit: 3, stamp: now + 3<<58, effect: 2},
		{clock: now, limit: 255, stamp: now + 9<<58, effect: 128},
		{clock: -now, limit: 0, stamp: -now, effect: NoTimerLimit},
		{clock: math.MaxInt64, limit: NoTimerLimit, stamp: math.MaxInt64, effect: NoTimerLimit},
	} {
		stamp := Stamp(test.clock, test.limit)
		if clock, limit := SplitStamp(stamp); stamp != test.stamp || clock != test.clock || limit != test.effect {
			t.Errorf("%+v: got the stamp %d, which holds the clock %d and the limit %d", test, stamp, clock, limit)
		}
	}
}
