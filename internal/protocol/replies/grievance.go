package replies

import (
	"slices"
	"time"
)

// This file decides when a client brings a witness (docs/internals/flow-control.md, section 8.2).
//
// The backups cannot see a primary delay the requests that only it has received. A client that has been kept waiting
// therefore sends a copy of each further request to one backup, which times it. If answers become prompt, the client
// carries on for a while. If they do not, the cluster is busy or that backup is faulty, so the client stops, and tries
// another backup later.
//
// It has no clock, so the Go client and the simulator share it.

const (
	// A request may take perByte for each byte that the client has outstanding beyond freeBytes. That is a rate of
	// 1 Mbit/s, or about 1,000 small requests a second, so a client does not complain about a queue of its own making.
	freeBytes = 2 << 10
	perByte   = 8 * time.Microsecond

	// A client with more than maxBacklog bytes outstanding sends no copies, because they would be a burden.
	maxBacklog = 128 << 10

	// forgiveness is how much punctual time pays off one unit of debt.
	forgiveness = 16

	// A witness is kept for firstTerm times the patience. The term grows by termFactor, up to lastTerm, whenever the
	// primary is late again within relapse times the patience.
	firstTerm  = 2
	termFactor = 16
	lastTerm   = 512
	relapse    = 4

	// After a witness has not helped, the client rests. The rest doubles from firstRest to lastRest times the patience.
	firstRest = 2
	lastRest  = 32
)

// A GrievanceCheck is what a client sees when it looks at its outstanding requests, which it does at regular intervals.
type GrievanceCheck struct {
	Now       time.Duration // Now is the time on a monotonic clock.
	Interval  time.Duration // Interval is the usual time between two checks.
	Patience  time.Duration // Patience is how long the client waits before it retries a request.
	RoundTrip time.Duration // RoundTrip is the round trip to the nearest quorum.
	Wait      time.Duration // Wait is the age of the oldest request, or 0 if there is none.
	Bytes     int           // Bytes is the size of all outstanding requests.
}

// A Grievance is a client's record of one primary. The zero value is a clean record.
type Grievance struct {
	debt      time.Duration // debt is the time for which requests have been overdue.
	checkedAt time.Duration

	backlog int    // backlog is the most that has been outstanding during the wait of the oldest request.
	peaks   []peak // peaks holds that backlog, and the ever smaller ones that will succeed it.
	copied  int    // copied is the size of the requests that have been copied since the last check.

	term, showsUntil time.Duration
	rest, restsUntil time.Duration
	failures         int
}

// A peak is a backlog that no later check has matched.
type peak struct {
	at    time.Duration
	bytes int
}

// Shows reports whether the client should send copies of its requests to a witness.
func (g *Grievance) Shows(now time.Duration) bool { return now < g.showsUntil }

// TakeCopy reports whether the witness should get a copy of a request of the given size, and counts it if so. The
// backlog is known only as of the last check, so the copies since then are limited too.
func (g *Grievance) TakeCopy(size int) bool {
	if g.backlog > maxBacklog || g.copied+size > maxBacklog {
		return false
	}

	g.copied += size
	return true
}

// Witness returns how many places after the primary the witness comes, in a cluster of more than one voter.
func (g *Grievance) Witness(voters int) int { return 1 + g.failures%(voters-1) }

// Update takes a check into account. It reports whether the client should begin to show its requests.
func (g *Grievance) Update(c GrievanceCheck) (begins bool) {
	g.copied = 0
	g.measureBacklog(c)

	allowed := c.Patience/50 + 3*c.RoundTrip + time.Duration(max(g.backlog-freeBytes, 0))*perByte
	limit := c.Patience / 10

	// The client must outlast the backups' tolerance, or the primary could shake off its witness without being accused.
	if g.Shows(c.Now) {
		allowed += c.Patience/50 + 2*c.RoundTrip
		limit = 3*c.Patience/2 + 8*c.RoundTrip
	}

	// A check that comes late counts only once, because the client itself was held up.
	elapsed := c.Now - g.checkedAt
	g.checkedAt = c.Now
	var late time.Duration
	if c.Wait > allowed && c.Now >= g.restsUntil && g.backlog <= maxBacklog {
		late = min(elapsed, c.Interval)
	}
	g.debt = max(g.debt-(elapsed-late)/forgiveness, 0) + late

	switch {
	case late == 0:
		return false
	case g.Shows(c.Now) && g.debt >= limit:
		g.giveUp(c)
		return false
	case g.Shows(c.Now):
		g.showsUntil = max(g.showsUntil, c.Now+g.debt) // The term does not end while the outcome is open.
		return false
	case g.debt < limit:
		return false
	}

	g.begin(c)
	return true
}

// measureBacklog finds the largest backlog since the oldest request began. One peak would not be enough, because a
// request that was made just after it may have waited behind nearly as much.
func (g *Grievance) measureBacklog(c GrievanceCheck) {
	// Backlogs are compared in whole KiB, and only up to the limit, so there are at most 130 peaks.
	step := func(bytes int) int { return min(bytes>>10, maxBacklog>>10+1) }
	g.peaks = slices.DeleteFunc(g.peaks, func(p peak) bool {
		return p.at < c.Now-c.Wait || step(p.bytes) <= step(c.Bytes)
	})

	g.peaks = append(g.peaks, peak{at: c.Now, bytes: c.Bytes})
	g.backlog = g.peaks[0].bytes
}

func (g *Grievance) begin(c GrievanceCheck) {
	if c.Now > g.showsUntil+relapse*c.Patience {
		g.term = 0
	}

	g.debt = 0
	g.term = min(max(termFactor*g.term, firstTerm*c.Patience), lastTerm*c.Patience)
	g.showsUntil = c.Now + g.term
}

func (g *Grievance) giveUp(c GrievanceCheck) {
	if c.Now > g.restsUntil+lastRest*c.Patience {
		g.rest = 0
	}

	g.debt = 0
	g.term = 0
	g.showsUntil = c.Now
	g.failures++
	g.rest = min(max(2*g.rest, firstRest*c.Patience), lastRest*c.Patience)
	g.restsUntil = c.Now + g.rest
}
