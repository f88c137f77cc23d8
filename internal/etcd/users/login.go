package users

import (
	"context"
	"crypto/hmac"
	"errors"
	"net"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/base/evict"
)

// failurePause is the least time for which a wrong password holds up its queue.
const failurePause = 100 * time.Millisecond

// These are the errors of LogIn, apart from those of its context.
var (
	ErrWrongPassword = errors.New("the user is unknown, or the password is wrong")
	ErrBusy          = errors.New("too many logins are waiting")
)

// A Login is a request for a token.
type Login struct {
	Name, Password string
	// Token is the token that the caller already has, if any. It may have expired.
	Token string
	// From is the caller's address.
	From net.Addr
}

// LogIn checks a password, and returns a token. Wrong passwords slow other logins down, but never lock an account,
// since anybody could then lock out its user.
func (r *Registry) LogIn(ctx context.Context, l Login) (token string, err error) {
	q := &r.strangers
	if holder, _ := r.Check(l.Token); holder != nil && holder.name == l.Name {
		q = &r.holders
	}

	// Even a remembered password waits for its turn. Otherwise, having to wait would show that a guess is wrong.
	leave, err := q.enter(ctx, route{evict.Source(l.From).String(), l.Name, l.From.String()})
	if err != nil {
		return "", err
	}
	defer leave()

	r.reload(ctx) // A user can log in as soon as it has been added.

	began := time.Now()
	u := r.verify(l.Name, l.Password)
	if u == nil {
		// The pause limits the rate of guesses, and keeps them to half a core. Hanging up must not shorten it.
		time.Sleep(max(failurePause, time.Since(began)))
		return "", ErrWrongPassword
	}

	expiry := time.Now().Add(r.tokenTTL).Unix() + 1 // Rounding down would shorten the lifetime.
	return r.token(u, expiry), nil
}

// verify returns the user with the given name and password, or nil.
func (r *Registry) verify(name, password string) *User {
	listed := r.roster.Load()
	u := listed.byName[name]
	if u == nil {
		_ = bcrypt.CompareHashAndPassword([]byte(listed.decoy), []byte(password)) // Only the time matters.
		return nil
	}

	offered := r.mac("password", u, password)
	if accepted := u.accepted.Load(); accepted != nil && hmac.Equal(accepted[:], offered[:]) {
		return u
	}

	if bcrypt.CompareHashAndPassword([]byte(u.hash), []byte(password)) != nil {
		return nil
	}
	u.accepted.Store(&offered)
	return u
}
