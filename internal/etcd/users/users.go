// Package users checks the passwords of a proxy's callers, and issues the auth tokens of etcd's API.
//
// All of this happens at a proxy. The hashes must stay out of the replicated state, where every member of the cluster
// could guess the passwords at leisure.
//
// file.go parses the file of users, users.go follows its changes, and password.go tells a new password from a new hash
// of the old one. login.go checks passwords, in the order that queue.go decides, and failures.go remembers and logs the
// wrong ones. token.go checks the tokens of later calls. create.go writes a first file.
package users

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	// reloadInterval is how often the file is read if nobody logs in.
	reloadInterval = 250 * time.Millisecond

	// htpasswd, many editors and a shell's redirection rewrite a file in place, so a user that it lacks may be about to
	// return. A user is therefore removed only once it has been missing, and the file has not grown, for settleTime.
	settleTime = time.Second
	// emptySettleTime takes its place if the file lists nobody, as it does until a redirected command prints its output.
	emptySettleTime = 3 * time.Second
	// maxSettleTime is the time after which a missing user is removed even if the file is still growing.
	maxSettleTime = 10 * time.Second

	// warningInterval is the time after which the warning about a faulty file is repeated.
	warningInterval = time.Minute
)

// A roster holds the users at one moment. It is never changed.
type roster struct {
	listing
	byName map[string]*User // byName also has the users that are missing from the listing, but not yet removed.
	cost   int              // cost is the highest of the users' costs.
}

// A Registry holds the users in a file. Once Bind has returned, it is safe for concurrent use.
type Registry struct {
	path     string
	tokenTTL time.Duration
	secrets  atomic.Pointer[secrets]
	log      *slog.Logger
	roster   atomic.Pointer[roster]
	matches  func(hash, password string) bool // Tests replace matches, to count bcrypt's work.

	// reloading is the lock for the next four fields. It is a channel, so that a caller can give up waiting for it.
	reloading    chan struct{}
	text         []byte    // text is what the file held when it was last parsed.
	grown        time.Time // grown is when something was last appended to the file.
	missingSince map[string]time.Time
	nextWarning  time.Time // nextWarning is zero while the file is in order.

	// Callers that already have a token log in through their own queue, which guesses cannot fill.
	strangers, holders queue
	refused            *refusals
	failures           *failureLog

	unreadable   atomic.Bool
	failedLogins atomic.Uint64

	mu       sync.Mutex
	extended map[string]time.Time // extended holds the expiry of each token that is in use at this proxy.
}

// Load reads a file of users, whose tokens will expire when they have not been used for tokenTTL.
func Load(path string, tokenTTL time.Duration) (*Registry, error) {
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}

	r := &Registry{
		path:      path,
		tokenTTL:  tokenTTL,
		matches:   bcryptMatches,
		reloading: make(chan struct{}, 1),
		refused:   newRefusals(),
		failures:  newFailureLog(),
		extended:  make(map[string]time.Time),
	}
	r.roster.Store(new(roster))
	r.apply(text)

	// Later on, a file without users is obeyed, because it must be possible to remove the last one.
	switch listed := r.roster.Load(); {
	case len(listed.byName) > 0:
		return r, nil
	case listed.mistake != nil:
		return nil, fmt.Errorf("%s: %w", path, listed.mistake)
	}
	return nil, fmt.Errorf("%s lists no users, so nobody could use the proxy; %s", path, howToAdd)
}

// Run follows the changes of the file, and forgets expired tokens, until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	go wait.Every(ctx, time.Second, r.forgetExpired)
	wait.Every(ctx, reloadInterval, func() { r.reload(ctx) })
}

// reload applies any change of the file. While the file cannot be read, its last content remains in use.
func (r *Registry) reload(ctx context.Context) {
	if wait.Send(ctx, r.reloading, struct{}{}) != nil {
		return
	}
	defer func() { <-r.reloading }()

	now := time.Now() // The time that bcrypt takes below says nothing about the file.
	text, err := readFile(r.path)
	r.unreadable.Store(err != nil)
	if err == nil && !bytes.Equal(text, r.text) {
		r.apply(text)
		r.log.Info("the file of users has changed", "file", r.path, "users", len(r.roster.Load().hashes))
	}

	r.removeMissing(now)
	r.warnOfFaults(now, err)
}

// apply adds and changes the users that text lists, and notes which others it lacks. A complete line is never the
// product of a half-written file, so it applies at once.
func (r *Registry) apply(text []byte) {
	if bytes.HasPrefix(text, r.text) {
		r.grown = time.Now()
	}
	r.text = text

	l := parse(text)
	previous := r.roster.Load().byName
	users := make(map[string]*User, len(l.hashes))
	for name, hash := range l.hashes {
		switch u := previous[name]; {
		case u == nil:
			users[name] = newUser(name, hash)
		case u.hash != hash:
			users[name] = r.successor(u, hash)
		default:
			users[name] = u
		}
	}

	missingSince := make(map[string]time.Time)
	for name, u := range previous {
		if users[name] != nil {
			continue
		}

		users[name] = u
		missingSince[name] = time.Now()
		if since, already := r.missingSince[name]; already {
			missingSince[name] = since
		}
	}
	r.missingSince = missingSince

	r.publish(l, users)
}

// removeMissing removes the users that have not returned to the file in time.
func (r *Registry) removeMissing(now time.Time) {
	if len(r.missingSince) == 0 {
		return
	}

	listed := r.roster.Load()
	patience := settleTime
	if len(listed.hashes) == 0 && listed.unusable == 0 {
		patience = emptySettleTime
	}

	users := maps.Clone(listed.byName)
	for name, since := range r.missingSince {
		settled := min(now.Sub(since), now.Sub(r.grown)) >= patience
		if !settled && now.Sub(since) < maxSettleTime {
			continue
		}

		if password, _ := users[name].known(); password != nil {
			r.refused.add(name, "", *password) // The user's clients are about to try it.
		}
		r.failures.noteRemoved(name)
		delete(users, name)
		delete(r.missingSince, name)
	}

	r.publish(listed.listing, users)
}

// publish replaces the roster, and ends the streams of the users that it does not continue.
func (r *Registry) publish(l listing, users map[string]*User) {
	next := &roster{listing: l, byName: users, cost: bcrypt.MinCost}
	for name, u := range users {
		next.cost = max(next.cost, costOf(u.hash))
		u.missing.Store(l.hashes[name] == "")
	}

	for name, u := range r.roster.Swap(next).byName {
		switch successor := users[name]; {
		case successor == nil || successor.listed != u.listed:
			u.remove()
		case successor != u:
			u.missing.Store(false) // A login may be waiting for the user to return.
		}
	}
}

// warnOfFaults logs what is wrong with the file, once that has lasted for longer than a rewrite would.
func (r *Registry) warnOfFaults(now time.Time, readErr error) {
	listed := r.roster.Load()
	switch {
	case readErr == nil && listed.mistake == nil:
		r.nextWarning = time.Time{}
		return
	case r.nextWarning.IsZero():
		r.nextWarning = now.Add(settleTime)
		return
	case now.Before(r.nextWarning):
		return
	}

	r.nextWarning = now.Add(warningInterval)
	if readErr != nil {
		r.log.Warn("cannot read the file of users, so the previous users and passwords remain in use", "err", readErr)
		return
	}
	r.log.Warn("the file of users has unusable lines, whose users cannot log in",
		"file", r.path, "lines", listed.unusable, "first", listed.mistake)
}
