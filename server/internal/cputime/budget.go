package cputime

// maxRest bounds a rest, because a stalled machine can make any work look expensive.
const maxRest = 4_000_000

// A Budget limits some work to a share of the time. It starts out full.
type Budget struct {
	// Share is the reciprocal of the rate at which the budget refills: 8 stands for an eighth of the time.
	Share int64
	// Burst is the work that a full budget pays for.
	Burst int64

	full int64 // full is the time at which the budget will be full again.
}

// Charge pays for a turn that began at the given time. A negative cost makes up for earlier work.
//
// A turn begins on an overdrawn budget only if nobody else wants the time, so the earlier debt is forgiven. A rest
// therefore makes up for one turn at most.
func (b *Budget) Charge(began, cost int64) {
	// The balance is kept as the time at which the budget will be full. For a full budget that is began, and for an
	// empty one it is as much later as a whole burst takes to refill.
	empty := began + b.Burst*b.Share
	before := min(max(b.full, began), empty)

	// The rest begins when the turn ends, so the turn's own length does not count towards maxRest.
	latest := empty + max(cost, 0) + maxRest
	b.full = min(before+cost*b.Share, latest)
}

// OverdrawnUntil returns the time by which the debt, if there is one, will have been paid.
func (b *Budget) OverdrawnUntil() int64 { return b.full - b.Burst*b.Share }

// Light reports whether at least half of the budget is left. It is not enough to be out of debt, or two callers that
// live on their refills would keep resting for each other.
func (b *Budget) Light(now int64) bool { return b.full-now <= b.Burst*b.Share/2 }

// Full reports whether the budget is as good as new.
func (b *Budget) Full(now int64) bool { return now >= b.full }
