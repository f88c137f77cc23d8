package users

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// refusalsPerGeneration is half the limit on remembered refusals. Only a guess that has been paid for in a queue adds
	// one, so a queue needs over 13 minutes to push out a refusal, and cannot do so if its client keeps repeating it.
	refusalsPerGeneration = 8192

	// maxFormerNames limits the removed users that the log can still name. An arbitrary one makes room for the next.
	maxFormerNames = 1024
	// failureInterval is the least time between two warnings about one user. All unknown names count as one user.
	failureInterval = time.Minute
	// failureBurst is the number of warnings about different users after which only one a second is logged.
	failureBurst = 60
)

// refusals remembers the logins that have been refused, because repeating one is not a new guess. An entry covers the
// user's hash, so it no longer applies once that user's line has changed. It is safe for concurrent use.
type refusals struct {
	key string // Entries are MACs, since a wrong password is often somebody's right one.

	mu           sync.Mutex
	newer, older map[[sha256.Size]byte]bool
}

func newRefusals() *refusals {
	return &refusals{key: rand.Text(), newer: make(map[[sha256.Size]byte]bool)}
}

// entry identifies a login. hash is "" if the name is unknown.
func (f *refusals) entry(name, hash, password string) [sha256.Size]byte {
	mac := hmac.New(sha256.New, []byte(f.key))
	mac.Write(fmt.Appendf(nil, "%d %d %s%s%s", len(name), len(hash), name, hash, password))
	return [sha256.Size]byte(mac.Sum(nil))
}

func (f *refusals) add(name, hash, password string) {
	e := f.entry(name, hash, password)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.insert(e)
}

// recall reports whether a login has been refused before, and if so keeps it in mind.
func (f *refusals) recall(name, hash, password string) bool {
	e := f.entry(name, hash, password)

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.older[e] {
		delete(f.older, e)
		f.insert(e)
	}
	return f.newer[e]
}

func (f *refusals) insert(e [sha256.Size]byte) {
	if len(f.newer) == refusalsPerGeneration {
		f.older = f.newer
		f.newer = make(map[[sha256.Size]byte]bool)
	}
	f.newer[e] = true
}

// A failureLog decides which failed logins are logged. It is safe for concurrent use.
type failureLog struct {
	mu      sync.Mutex
	removed map[string]bool
	// warned holds the time of the last warning about each name that is not yet due for another.
	warned map[string]time.Time
	limit  *rate.Limiter
}

func newFailureLog() *failureLog {
	return &failureLog{
		removed: make(map[string]bool),
		warned:  make(map[string]time.Time),
		limit:   rate.NewLimiter(1, failureBurst),
	}
}

func (f *failureLog) noteRemoved(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.removed) == maxFormerNames {
		for other := range f.removed {
			delete(f.removed, other)
			break
		}
	}
	f.removed[name] = true
}

func (f *failureLog) wasRemoved(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.removed[name]
}

// due reports whether to log a failure of the given user now.
func (f *failureLog) due(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	for other, at := range f.warned { // The limiter keeps this map short.
		if time.Since(at) >= failureInterval {
			delete(f.warned, other)
		}
	}

	if _, recent := f.warned[name]; recent || !f.limit.Allow() {
		return false
	}
	f.warned[name] = time.Now()
	return true
}

// reportFailure counts and logs a failed login. It repeats only a name that the file has listed, since any other may be
// a password that was typed in the wrong place.
func (r *Registry) reportFailure(l Login) {
	r.failedLogins.Add(1)

	var reason string
	switch listed := r.roster.Load(); {
	case listed.disabled[l.Name]:
		reason = "the user's line in the file is unusable"
	case listed.byName[l.Name] != nil:
		reason = "the password is wrong"
	case r.failures.wasRemoved(l.Name):
		reason = "the user has been removed"
	default:
		if r.failures.due("") {
			r.log.Warn("a login has failed", "reason", "the name is unknown", "from", l.From)
		}
		return
	}

	if r.failures.due(l.Name) {
		r.log.Warn("a login has failed", "user", l.Name, "reason", reason, "from", l.From)
	}
}
