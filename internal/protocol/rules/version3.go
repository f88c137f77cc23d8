package rules

import "time"

// This file holds what version 3 adds to version 2. Its numbers and texts must never change.

// CorrectionsSince is the first version of the rules in which the agreed time keeps running after the clocks have been
// set back.
const CorrectionsSince = 3

// These constants apply while the agreed time runs ahead of the clocks (protocol.md section 4.6).
const (
	// SlewPercent is the speed of the agreed time relative to the clocks, which therefore catch up with it.
	SlewPercent = 90
	// MaxClockStep is the most that counts of the time between two batches. If the clocks were set back by mistake,
	// setting them right again must not carry the agreed time forward with them.
	MaxClockStep = 30 * time.Second
	// ClockTick is the longest pause between two batches, so that an idle cluster loses no time to MaxClockStep.
	ClockTick = 10 * time.Second
)

// AuditSince is the first version of the rules in which the state holds the audit trail.
const AuditSince = 3

// A holder of the admin right may replace MaxRegrants grants in each RegrantPeriod of agreed time. The audit trail
// never drops an act, so this is what bounds its growth.
const (
	MaxRegrants   = 10_000
	RegrantPeriod = 30 * 24 * time.Hour
)

// TooManyRegrants is the reason for refusing a grant that exceeds MaxRegrants.
const TooManyRegrants Text = "the allowance of %q for replacing grants, %d in 30 days, is used up: " +
	"wait, or ask the administrators to renew it by granting that name again"

// ValuesOf returns the values of settings that a cluster has accepted, by name.
func ValuesOf(settings []byte) map[string]string {
	values, _ := decode(settings) // Malformed settings have no values.
	return values
}
