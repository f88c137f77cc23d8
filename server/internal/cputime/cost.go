package cputime

// A Cost is the time that one replica took to execute some requests of one owner. It is never replicated.
type Cost struct {
	Owner           string
	Requests, Bytes int
	Took            int64
	// Rival is a light name that was querying the replica meanwhile, or "".
	Rival string
}

// Nominal returns the cost of ordering and executing ordinary requests.
func Nominal(requests, bytes, signatures int) int64 {
	return int64(requests+bytes/256+32*signatures) * 39 / 8 // A share is 256 small requests in 10 ms.
}

// Replicas differ in speed, so their measurements do too. A primary must rest an owner only if the backups find it
// costly, since they would otherwise accuse the primary. A Gauge therefore tolerates half as much as Excess does, and
// counts the remainder four times as heavily as a Pacer.
const gaugeShare = 4 * share

// All waivers together cover at most 1/gaugeShare of the time.
const (
	// minWaiver is the smallest excess that is waived, so that everyday work does not use up the waivers.
	minWaiver = 10_000
	// maxWaiver is the most that one waiver covers, unless the work is concentrated.
	maxWaiver = 250_000
	// maxConcentratedWaiver is enough for deleting a million keys. A rest after such a deletion would hold up
	// keep-alives that are signed together with other requests, and could cost their callers a lease.
	maxConcentratedWaiver = 2_000_000
)

// tolerance returns the time that the requests may take without counting towards making their owner costly.
func (c *Cost) tolerance() int64 { return 2 * Nominal(c.Requests, c.Bytes, 0) }

// Excess returns the part of the time that is charged to a costly owner.
func (c *Cost) Excess() int64 { return max(c.Took-2*c.tolerance(), 0) }

// maxConcentratedBytes is the largest mean size of requests whose work can be concentrated. Time alone is not enough to
// tell, because a slow or stalled machine can make the transactions of a bulk load take as long as a large deletion.
const maxConcentratedBytes = 2 << 10

// concentrated reports whether the work is out of all proportion to the size of the requests. That is true of a large
// deletion, but not of a bulk load.
func (c *Cost) concentrated() bool {
	return c.Bytes <= maxConcentratedBytes*c.Requests && c.Excess() >= max(minWaiver, 32*c.tolerance())
}

// A Gauge learns what an owner's requests cost, since applications do not declare that.
type Gauge struct {
	paid   int64 // paid is like Account.paid.
	each   int64 // each is the time that a recent request took. It rises at once, and falls gradually.
	until  int64 // until is the end of the last period in which the owner was costly.
	waived int64 // waived is like paid, for the work that has been waived.
	repeat int64 // repeat is the time until which further concentrated work does not stand out.
}

// StandsOut reports whether c is concentrated, and does not closely follow concentrated work that was not waived.
func (g *Gauge) StandsOut(now int64, c *Cost) bool { return c.concentrated() && now >= g.repeat }

// hasAllowance reports whether earlier waivers have left enough of the allowance for c. A waiver may overdraw it, so
// that a few small ones do not rule out a large one for seconds. Work that is not concentrated needs three quarters of
// the allowance to be left, because a bulk load would otherwise keep it empty.
func (g *Gauge) hasAllowance(now int64, c *Cost) bool {
	if c.concentrated() {
		return g.waived < now+maxRest
	}
	return g.waived < now+maxRest/4
}

// Add records a measurement, and returns the excess that is charged to the owner if it is costly.
//
// If occasional is set and enough allowance is left, a large excess is waived, up to a limit. Without waivers, all
// programs behind a proxy would wait eight times as long as one large deletion took. Waived work still counts towards
// making the owner costly, because a backup cannot know whether the primary has waived the excess too.
func (g *Gauge) Add(now int64, c *Cost, occasional bool) (excess int64) {
	excess = c.Excess()

	var waiver int64
	if occasional && excess >= minWaiver && g.hasAllowance(now, c) {
		waiver = min(excess, maxWaiver)
		if c.concentrated() {
			waiver = min(excess, maxConcentratedWaiver)
		}
		g.waived = max(g.waived, now) + waiver*gaugeShare
		excess -= waiver
	}

	// Work that was waived in full is treated as an exception. Anything else predicts the owner's next requests.
	if waiver == 0 || excess > 0 {
		g.each = max(c.Took/int64(max(c.Requests, 1)), g.each*3/4)

		// The period covers the rest that this work may cause, so that the next turn counts as a repetition.
		if c.concentrated() {
			g.repeat = min(max(g.repeat, now+memory)+excess*share, now+memory+maxRest)
		}
	}

	// The debt ignores waivers, and requests that take less than the tolerance reduce it.
	g.paid = min(max(g.paid, now)+(c.Took-c.tolerance())*gaugeShare, now+2*maxRest)

	// The owner is costly while its debt exceeds a burst. Cheap work can end a current period early, but the end of a
	// past one stays as it is, because the backups excuse delays up to that time.
	if end := g.paid - burst*gaugeShare; end > now || g.until > now {
		g.until = max(end, now)
	}
	return excess
}

// CostlyUntil returns the time until which the owner is costly, which means that its requests take much longer than
// ordinary ones, and have used a considerable part of the time.
func (g *Gauge) CostlyUntil() int64 { return g.until }

// Expect returns how long so many requests are likely to take, or 0 if the owner is not costly.
func (g *Gauge) Expect(now int64, requests int) int64 {
	if now >= g.CostlyUntil() {
		return 0
	}
	return g.each * int64(requests)
}
