package users

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	// failurePause is the least time for which a new guess holds up its queue.
	failurePause = 100 * time.Millisecond
	// maxPasswordBytes is as much of a password as bcrypt looks at.
	maxPasswordBytes = 72
	// secretDigits is the number of hexadecimal digits from which a password is taken to be a generated secret.
	secretDigits = 32
)

// These are the errors of LogIn and Admit, apart from those of their contexts.
var (
	ErrWrongPassword = errors.New("the user is unknown, or the password is wrong")
	ErrBusy          = errors.New("too many logins are waiting")

	errRepeated = errors.New("this login has been refused before")
)

// A Login is an attempt to prove that a caller is a user.
type Login struct {
	Name, Password string
	// Token is the token that the caller already has, if any. It may have expired.
	Token string
	// From is the caller's address.
	From net.Addr
}

// LogIn checks a password, and returns a token. New guesses slow other logins down, but never lock an account, since
// anybody could then lock out its user.
func (r *Registry) LogIn(ctx context.Context, l Login) (token string, err error) {
	u, err := r.verify(ctx, l)
	if err != nil {
		return "", err
	}

	// Whether a missing user is gone shows only after a while. A refusal would make etcd's Go client give up its watches.
	for u.missing.Load() && u.listed.Err() == nil {
		if !wait.Sleep(ctx, reloadInterval) {
			return "", ctx.Err()
		}
		r.reload(ctx)
	}
	if u.missing.Load() {
		return r.LogIn(ctx, l) // The user has been removed, or has come back with a line that needs another check.
	}

	return r.issue(u, l.Token), nil
}

// Admit is like LogIn, for callers that send their password with every call. It returns the user instead of a token.
//
// A secret that has matched before does not wait behind the guesses of others. That lets anybody try secrets at full
// speed, so it is safe only for those that are too long to be guessed.
func (r *Registry) Admit(ctx context.Context, l Login) (*User, error) {
	password := significant(l.Password)
	if u := r.roster.Load().byName[l.Name]; u != nil && isSecret(password) && u.remembers(password) {
		return u, nil
	}
	return r.verify(ctx, l)
}

func isSecret(password string) bool {
	return len(password) >= secretDigits && strings.Trim(password, "0123456789abcdefABCDEF") == ""
}

// significant returns the part of a password that bcrypt looks at.
func significant(password string) string { return password[:min(len(password), maxPasswordBytes)] }

// verify returns the user whose password a login has given, once its turn has come.
func (r *Registry) verify(ctx context.Context, l Login) (*User, error) {
	l.Password = strings.Clone(significant(l.Password))

	u, err := r.takeTurn(ctx, l)
	if errors.Is(err, errRepeated) {
		// A client that retries at once must not spin, but it need not hold up the queue.
		wait.Sleep(ctx, failurePause)
		return nil, ErrWrongPassword
	}
	return u, err
}

// takeTurn waits in the login's queue, and returns the user whose password it has given.
func (r *Registry) takeTurn(ctx context.Context, l Login) (*User, error) {
	q := &r.strangers
	if holder, _ := r.Check(l.Token); holder != nil && holder.name == l.Name {
		q = &r.holders
	}

	// Even a login whose outcome is remembered waits for its turn. Otherwise, having to wait would show that a guess is
	// neither the password nor one that other callers have tried.
	leave, err := q.enter(ctx, route{evict.Source(l.From).String(), l.Name, l.From.String()})
	if err != nil {
		return nil, err
	}
	defer leave()

	r.reload(ctx) // A user can log in as soon as it has been added.

	listed := r.roster.Load()
	u := listed.byName[l.Name]
	hash := ""
	if u != nil {
		hash = u.hash
	}

	if u != nil && u.remembers(l.Password) {
		return u, nil
	}
	if r.refused.recall(l.Name, hash, l.Password) {
		r.reportFailure(l)
		return nil, errRepeated
	}

	began := time.Now()
	if u != nil && r.matches(hash, l.Password) {
		r.learn(u, l.Password)
		return u, nil
	}

	r.pad(hash, listed.cost)
	r.refused.add(l.Name, hash, l.Password)
	r.reportFailure(l)

	// The pause limits the rate of guesses, and keeps them to half a core. Hanging up must not shorten it.
	time.Sleep(max(failurePause, time.Since(began)))
	return nil, ErrWrongPassword
}

// pad makes every refusal take as long as one check at the given cost, so that its time does not show whether the user
// exists. checked is the hash that has been tried, or "".
func (r *Registry) pad(checked string, cost int) {
	if checked == "" {
		r.matches(decoy(cost), "")
		return
	}

	// Each step of the cost doubles the work, so these checks add up to the difference.
	for c := costOf(checked); c < cost; c++ {
		r.matches(decoy(c), "")
	}
}

// decoy returns a hash that is checked only for the time that it takes.
func decoy(cost int) string { return fmt.Sprintf("$2a$%02d$%s", cost, strings.Repeat(".", 53)) }

func costOf(hash string) int {
	cost, _ := bcrypt.Cost([]byte(hash)) // The parser has checked it.
	return cost
}

func bcryptMatches(hash, password string) bool {
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
}
