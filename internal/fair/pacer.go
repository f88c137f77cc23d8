// Package fair shares a replica's execution time among the names of its clients (flow-control.md).
//
// Taking turns is not enough, because execution cannot be interrupted: a client that sends one request at a time would
// find the executor busy with somebody else's expensive work every time. So while a light name is active, a heavy one
// has to rest between its turns, even if the executor is then idle.
//
// The package is deterministic, and its types are not safe for concurrent use. All times are in microseconds.
package fair

const (
	// share is the reciprocal of the part of the time above which a name is heavy.
	share = 8
	// burst is the work that a name may do ahead of its share. It also absorbs the pauses of the operating system.
	burst = 20_000
	// maxRest bounds a rest, because a stalled machine can make any request look expensive.
	maxRest = 4_000_000
	// memory is how long a name remains heavy after it has paid. Without it, two heavy names would mistake each other
	// for light ones whenever their loads fluctuate.
	memory = 250_000
)

// An Account records how much time one name has used.
type Account struct {
	paid  int64 // paid is the time by which the name's share will have covered its work.
	heavy int64 // heavy is the time until which the name is heavy.
	rest  int64
}

// RestsUntil returns the time before which no work of the name should begin.
func (a *Account) RestsUntil() int64 { return a.rest }

// Heavy reports whether the name has recently exceeded its share.
func (a *Account) Heavy(now int64) bool { return now < a.heavy }

// Room returns how much more work a light name may do at once without becoming heavy.
func (a *Account) Room(now int64) int64 { return max(now+burst*share-max(a.paid, now), 0) / share }

// Idle returns how long the name has left its share unused.
func (a *Account) Idle(now int64) int64 { return max(now-max(a.paid, a.heavy), 0) }

// Settled reports whether the account can be forgotten.
func (a *Account) Settled(now int64) bool { return now >= max(a.paid, a.heavy) }

// A Pacer decides when heavy names rest.
type Pacer struct {
	// Linger is how long a light name counts as active after it was seen.
	Linger int64
	// light holds the last two light names, newest first. With only one, a name could hide all others behind itself.
	light [2]sighting
}

type sighting struct {
	name  string
	until int64
}

// Notice records that a light name is active.
func (p *Pacer) Notice(name string, now int64) {
	if p.light[0].name != name {
		p.light[1] = p.light[0]
	}
	p.light[0] = sighting{name, now + p.Linger}
}

// Rival returns a light name, other than the given one, that has been active since the given time, or else "".
func (p *Pacer) Rival(name string, since int64) string {
	for _, s := range p.light {
		if s.name != name && s.until >= since {
			return s.name
		}
	}
	return ""
}

// Charge adds work that has just ended to a name's account. A negative cost makes up for earlier work.
func (p *Pacer) Charge(name string, a *Account, now, cost int64) {
	const ahead = burst * share
	// Time that nobody else wanted leaves no lasting debt.
	a.paid = min(max(a.paid, now), max(a.rest, now)+ahead) + cost*share
	a.paid = min(a.paid, now+ahead+maxRest)
	if a.paid > now+ahead {
		a.heavy = a.paid + memory
		// A light name may be silent only because it is waiting for slower replicas to finish this work.
		if a.rest > now || p.Rival(name, now-cost*share) != "" {
			a.rest = a.paid - ahead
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
