package cputime

const (
	// share is the reciprocal of the part of the time above which a name is heavy.
	share = 8
	// burst is the work that a name may do ahead of its share. It also absorbs the pauses of the operating system.
	burst = 20_000
	// memory is how long a name remains heavy after it has paid. Without it, two heavy names would mistake each other
	// for light ones whenever their loads fluctuate.
	memory = 250_000
)

// An Account records how much time one name's requests have used.
type Account struct {
	paid  int64 // paid is the time by which the name's share will have covered its work.
	heavy int64 // heavy is the time until which the name is heavy.
	rest  int64
}

// RestsUntil returns the time before which no work of the name should begin.
func (a *Account) RestsUntil() int64 { return a.rest }

// Heavy reports whether the name has recently exceeded its share.
func (a *Account) Heavy(now int64) bool { return now < a.heavy }

// A Turn adds up the work that a name had in flight at one time, all of which a newcomer had to wait for.
type Turn struct {
	left int // left is the number of the turn's requests that have not been measured yet.
	took int64
}

// Add records the time of some requests, and returns the part of it that took their turn beyond limit. inFlight is the
// number of the name's requests that are in flight, including these.
func (t *Turn) Add(requests, inFlight int, took, limit int64) (overrun int64) {
	if t.left <= 0 {
		*t = Turn{left: inFlight}
	}

	// Duplicates and skipped requests are never measured, and must not make the turn outlast its batches.
	t.left = min(t.left, inFlight) - requests
	t.took += took
	return min(max(t.took-limit, 0), took)
}

// A Pacer decides when the primary holds back the requests of heavy names.
type Pacer struct{ Activity }

// Charge adds work that has just ended to a name's account. All of it counts towards making the name heavy, but the
// name rests only for overrun, the part by which its turn was too long.
func (p *Pacer) Charge(name string, a *Account, now, cost, overrun int64) {
	const ahead = burst * share

	// Unused time is not saved up, and time that nobody else wanted leaves no lasting debt: only a burst and the
	// current rest are carried over.
	carried := min(max(a.paid, now), max(a.rest, now)+ahead)
	a.paid = min(carried+cost*share, now+ahead+maxRest)

	// A name that is more than a burst ahead of its share is heavy, but begins a rest only if a light name can use the
	// time.
	if a.paid > now+ahead {
		a.heavy = a.paid + memory

		// A light name may be silent only because it is waiting for slower replicas to finish this work.
		if a.rest > now || p.Rival(name, now-cost*share) != "" {
			a.rest = min(a.paid-ahead, max(a.rest, now)+overrun*share)
		}
	} else if !a.Heavy(now) {
		p.Notice(name, now)
	}
}

// Fits reports whether a name may add to a shared queue, given how much of the limit it holds and how much all names
// use. The last eighth is kept for names that hold little, so that it takes dozens of names to fill the queue.
func Fits(held, used, limit int) bool { return used < limit-limit/8 || 16*held < limit-used }

// Background is the prefix of the name under which a name's feeds and repeated answers are queued. Others can cause
// that work, by writing or by replaying requests, so it must neither delay the name's reads nor make writers rest.
// etcd's bulk reads are queued there too, so that they do not delay the name's small reads.
const Background = "/"
