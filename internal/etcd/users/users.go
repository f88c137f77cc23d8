// Package users checks the passwords of the callers of etcd's API, and issues their tokens.
//
// All of this happens at a proxy. The hashes must stay out of the replicated state, where every member of the cluster
// could guess the passwords at leisure.
//
// file.go parses the file of users, and users.go follows its changes. login.go checks passwords, in the order that
// queue.go decides, and token.go checks the tokens of later calls.
package users

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	// reloadInterval is how often the file is read if nobody logs in.
	reloadInterval = time.Second
	// settleTime is how long a changed file must stay the same before it applies. htpasswd and many editors rewrite a
	// file in place, and a half-written one would end the streams of the users that it lacks.
	settleTime = 100 * time.Millisecond
)

// A User is a name with one password. A change of the password makes a new User.
type User struct {
	name, hash string
	// accepted is a MAC of the password that last matched the hash. It saves running bcrypt again, which matters because
	// etcd's Go client logs in for every stream that it opens.
	accepted atomic.Pointer[[sha256.Size]byte]

	listed context.Context
	remove context.CancelFunc
}

// WhileListed returns a context that ends when the file no longer lists the user with this password.
func (u *User) WhileListed() context.Context { return u.listed }

// A roster is the content of the file at one moment. It is never changed.
type roster struct {
	byName map[string]*User
	decoy  string // decoy is one of the hashes. Checking it makes an unknown name as slow to refuse as a wrong password.
}

// A Registry holds the users in a file. Once Bind has returned, it is safe for concurrent use.
type Registry struct {
	path     string
	tokenTTL time.Duration
	secret   []byte
	log      *slog.Logger
	roster   atomic.Pointer[roster]

	// reloading is the lock for the next three fields. It is a channel, so that a caller can give up waiting for it.
	reloading chan struct{}
	text      []byte // text is what the file held when it was last parsed.
	invalid   error  // invalid is the error in text, if any.
	warning   rate.Sometimes

	// Callers that already have a token log in through their own queue, which guesses cannot fill.
	strangers, holders queue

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
		reloading: make(chan struct{}, 1),
		text:      text,
		warning:   rate.Sometimes{Interval: time.Minute},
		extended:  make(map[string]time.Time),
	}
	r.roster.Store(new(roster))
	if err := r.apply(text); err != nil {
		return nil, err
	}

	// Later on, an empty file is obeyed, because it must be possible to remove the last user.
	if len(r.roster.Load().byName) == 0 {
		return nil, fmt.Errorf("%s lists no users, so nobody could use the proxy; %s", path, howToAdd)
	}
	return r, nil
}

// Run follows the changes of the file, and forgets expired tokens, until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	wait.Every(ctx, reloadInterval, func() {
		r.reload(ctx)
		r.forgetExpired()
	})
}

// reload applies any change of the file. While the file is missing or invalid, the last valid one remains in use.
func (r *Registry) reload(ctx context.Context) {
	if wait.Send(ctx, r.reloading, struct{}{}) != nil {
		return
	}
	defer func() { <-r.reloading }()

	if err := r.applyChange(ctx); err != nil {
		r.warning.Do(func() { r.log.Warn("the previous users and passwords remain in use", "err", err) })
	}
}

func (r *Registry) applyChange(ctx context.Context) error {
	first, err := readFile(r.path)
	if err != nil {
		return err
	}
	if bytes.Equal(first, r.text) {
		return r.invalid
	}

	if !wait.Sleep(ctx, settleTime) {
		return nil
	}
	second, err := readFile(r.path)
	if err != nil || !bytes.Equal(first, second) {
		return err
	}

	r.text = second
	r.invalid = r.apply(second)
	if r.invalid == nil {
		r.log.Info("the file of users has changed", "file", r.path, "users", len(r.roster.Load().byName))
	}
	return r.invalid
}

// apply replaces the users with those in text. Users whose lines are unchanged keep their streams.
func (r *Registry) apply(text []byte) error {
	hashes, err := parse(text)
	if err != nil {
		return fmt.Errorf("%s: %w", r.path, err)
	}

	previous := r.roster.Load()
	next := &roster{byName: make(map[string]*User, len(hashes))}
	for name, hash := range hashes {
		u := previous.byName[name]
		if u == nil || u.hash != hash {
			u = &User{name: name, hash: hash}
			u.listed, u.remove = context.WithCancel(context.Background())
		}
		next.byName[name] = u
		next.decoy = max(next.decoy, hash)
	}
	r.roster.Store(next)

	for name, u := range previous.byName {
		if next.byName[name] != u {
			u.remove()
		}
	}
	return nil
}
