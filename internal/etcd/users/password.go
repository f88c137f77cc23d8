package users

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// htpasswd makes a different hash each time, so a new line need not mean a new password. Only the password itself can
// show that two hashes agree. A proxy therefore keeps it in memory from the user's first login, and tries it on each
// new hash. If it fits, the user's streams and tokens remain. A proxy at which the user has not logged in cannot tell.
// It ends the streams, and settles the question at the next login.

const (
	// overlap is the time that an operator has to give a new file to all proxies. Kubernetes takes up to 90 seconds to
	// update a mounted Secret.
	overlap = 2 * time.Minute
	// maxFormer limits a user's former hashes. The one that has been unused for longest is forgotten.
	maxFormer = 8
)

// A standing says what a token is worth, apart from its expiry.
type standing int

const (
	invalid standing = iota
	// A doubtful token is for a hash that has just been replaced, perhaps by one of the same password.
	doubtful
	// A retired token is for an old hash of the present password. It counts as expired, so that its holder gets one that
	// will survive a restart of the proxy.
	retired
	valid
)

// A User is a line of the file. A change of the line makes a new User.
type User struct {
	name, hash string
	// missing is set while the file lacks the user, but may still be incomplete.
	missing atomic.Bool

	// A new User with the same password takes over these two fields.
	listed context.Context
	remove context.CancelFunc

	mu sync.Mutex
	// password is nil until a password has matched the hash. It also saves running bcrypt again, which matters because
	// etcd's Go client logs in for every stream that it opens.
	password *string
	// former lists the hashes that this one has replaced, oldest first. Once password is set, all of them match it.
	former []formerHash
}

type formerHash struct {
	hash           string
	replaced, used time.Time
}

func newUser(name, hash string) *User {
	u := &User{name: name, hash: hash}
	u.listed, u.remove = context.WithCancel(context.Background())
	return u
}

// Name returns the user's name.
func (u *User) Name() string { return u.name }

// WhileListed returns a context that ends when the file is no longer known to list the user with this password.
func (u *User) WhileListed() context.Context { return u.listed }

// known returns the user's password, or nil, and a copy of its former hashes.
func (u *User) known() (*string, []formerHash) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.password, slices.Clone(u.former)
}

// remembers reports whether a password is the one that has already matched.
func (u *User) remembers(offered string) bool {
	password, _ := u.known()
	if password == nil {
		return false
	}

	// Comparing digests hides the password's length.
	want := sha256.Sum256([]byte(*password))
	got := sha256.Sum256([]byte(offered))
	return subtle.ConstantTimeCompare(want[:], got[:]) == 1
}

// learn records a password that has matched the user's hash, and forgets the former hashes of other passwords.
func (r *Registry) learn(u *User, password string) {
	_, former := u.known()
	former = slices.DeleteFunc(former, func(f formerHash) bool { return !r.matches(f.hash, password) })

	u.mu.Lock()
	defer u.mu.Unlock()
	u.password = &password
	u.former = former
}

// successor returns the User that replaces old, whose line now has another hash.
func (r *Registry) successor(old *User, hash string) *User {
	password, former := old.known()
	if password != nil && !r.matches(hash, *password) {
		r.refused.add(old.name, hash, *password) // The user's clients are about to try it.
		return newUser(old.name, hash)
	}

	former = slices.DeleteFunc(former, func(f formerHash) bool { return f.hash == hash })
	if len(former) == maxFormer {
		idlest := slices.MinFunc(former, func(a, b formerHash) int { return a.used.Compare(b.used) })
		former = slices.DeleteFunc(former, func(f formerHash) bool { return f.hash == idlest.hash })
	}
	now := time.Now()
	former = append(former, formerHash{hash: old.hash, replaced: now, used: now})

	if password != nil {
		return &User{name: old.name, hash: hash, listed: old.listed, remove: old.remove, password: password, former: former}
	}
	u := newUser(old.name, hash)
	u.former = former
	return u
}

// standingOf returns the standing of a token, given a function that says whether it was issued for a hash.
func (u *User) standingOf(isFor func(hash string) bool) standing {
	if isFor(u.hash) {
		return valid
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	i := slices.IndexFunc(u.former, func(f formerHash) bool { return isFor(f.hash) })
	if i < 0 {
		return invalid
	}
	u.former[i].used = time.Now()

	// The last proxy to get the file goes on issuing such tokens for an overlap of its own.
	recent := time.Since(u.former[i].replaced) < 2*overlap
	switch {
	case u.password != nil && recent:
		return valid
	case u.password != nil:
		return retired
	case recent:
		return doubtful
	}
	return invalid
}

// commonHash returns the hash that all proxies can be expected to know. The user's password must have been learnt.
func (u *User) commonHash() string {
	_, former := u.known()
	for _, f := range former {
		if time.Since(f.replaced) < overlap {
			return f.hash
		}
	}
	return u.hash
}
