package wait

import "time"

const (
	// GracePeriod is how long a problem may last before it deserves a warning.
	GracePeriod = 10 * time.Second
	// maxGap is the most that the time between two occurrences counts for, so that a few brief problems do not look like
	// one long one.
	maxGap = 2 * time.Second
	// forgetAfter is how long a problem must stay away to count as solved. If any success were enough, a problem that
	// comes and goes would never be reported.
	forgetAfter = 30 * time.Second
)

// A Grace tells a problem that passes by itself from one that lasts. The zero value is ready to use. A Grace is not
// safe for concurrent use.
type Grace struct {
	last   time.Time
	lasted time.Duration
}

// Note records an occurrence of the problem. It returns how long the problem has lasted, and whether its grace period
// is over.
func (g *Grace) Note(now time.Time) (lasted time.Duration, over bool) {
	if gap := now.Sub(g.last); gap > forgetAfter {
		g.lasted = 0
	} else {
		g.lasted += min(gap, maxGap)
	}
	g.last = now
	return g.lasted.Round(time.Second), g.lasted >= GracePeriod
}
