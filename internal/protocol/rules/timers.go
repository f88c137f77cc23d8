package rules

import (
	"math"
	"math/bits"
)

// TimerLimitsSince is the first version of the rules in which the primary can limit the timers that a batch fires.
const TimerLimitsSince = 6

// NoTimerLimit leaves a batch to fire as many timers as the rules allow.
const NoTimerLimit = math.MaxInt

// Released clients verify the headers of batches, so a header cannot gain a field. The limit therefore occupies four
// bits of the timestamp that no clock will reach before the year 11,000. They hold 0 for no limit, 1 for no timers, and
// k+2 for 2^k timers.
const (
	limitShift   = 58
	maxLimitCode = 15
)

// Stamp combines the proposer's clock with a limit on the batch's timers, which it rounds down to a power of two.
func Stamp(clockUS int64, timerLimit int) int64 {
	code := 1 + int64(bits.Len(uint(timerLimit)))
	if clockUS < 0 || code > maxLimitCode {
		return clockUS
	}
	return clockUS | code<<limitShift
}

// SplitStamp reverses Stamp. A correction of the time, which is negative, has no limit.
func SplitStamp(stamp int64) (clockUS int64, timerLimit int) {
	code := stamp >> limitShift
	if code <= 0 || code > maxLimitCode {
		return stamp, NoTimerLimit
	}
	return stamp - code<<limitShift, (1 << code) / 4
}

// ClockOf returns a stamp without its limit.
func ClockOf(stamp int64) int64 {
	clockUS, _ := SplitStamp(stamp)
	return clockUS
}
