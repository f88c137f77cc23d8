package users

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// A token has the form NAME.EXPIRY.MAC. The MAC also covers the user's hash, and its secret comes from the proxy's
// signing key. A token therefore works at every proxy with the same key and the same line for the user, even after a
// restart, and ends when the password changes. password.go explains how it survives a new hash of the same password.

const (
	// secretTag marks the message whose signature is the secret. That signature never leaves the proxy.
	secretTag crypto.Tag = "pbft1/etcdtoken\x00"

	// maxExtended limits the tokens whose use is remembered. Further ones end at the expiry that they state. All logins
	// of a user within one second get the same token, so the limit is hard to reach.
	maxExtended = 1 << 16

	// freshFor is the age up to which a token counts as just issued. It allows for a difference between two clocks.
	freshFor = 10 * time.Second
)

// tokenEncoding uses only characters that a WebSocket's subprotocol may have, since a token can be sent as one.
var tokenEncoding = base64.RawURLEncoding

// secrets holds the secret of the tokens, and the one from before the proxy's key was changed, if it was.
type secrets struct {
	present, former []byte
	changed         time.Time
}

// Bind ties the tokens to a cluster and to the proxy's key, and sets the log for changes of the file. If clients have
// no keys, key is nil, and the salt in a user's hash is all that keeps others from making that user's tokens.
func (r *Registry) Bind(ctx context.Context, cluster crypto.ClusterID, key keys.Signer, log *slog.Logger) error {
	r.log = log
	if key == nil {
		r.secrets.Store(&secrets{present: cluster[:]})
		return nil
	}
	return r.Rebind(ctx, cluster, key)
}

// Rebind ties new tokens to the proxy's next key. Those of its former key are treated like those of a former hash.
func (r *Registry) Rebind(ctx context.Context, cluster crypto.ClusterID, key keys.Signer) error {
	// A key in an agent cannot be read, but Ed25519 always gives a message the same signature.
	signature, err := keys.Sign(ctx, key, crypto.SignedBytes(cluster, secretTag, nil))
	if err != nil {
		return fmt.Errorf("cannot derive the secret for the users' auth tokens: %w", err)
	}

	next := &secrets{present: signature, changed: time.Now()}
	if before := r.secrets.Load(); before != nil {
		next.former = before.present
	}
	r.secrets.Store(next)
	return nil
}

// A claim is what a token says, which need not be true.
type claim struct {
	name   string
	expiry int64 // expiry is a Unix time.
}

func claimOf(token string) claim {
	// Errors can be ignored here, because a malformed token differs from the one that is made from its parts.
	encodedName, rest, _ := strings.Cut(token, ".")
	digits, _, _ := strings.Cut(rest, ".")
	name, _ := tokenEncoding.DecodeString(encodedName)
	expiry, _ := strconv.ParseInt(digits, 10, 64)
	return claim{name: string(name), expiry: expiry}
}

// token returns the token that makes a claim for the user with the given hash. All hashes have the same length, so the
// input of the MAC is unambiguous.
func (r *Registry) token(c claim, hash string) string {
	return tokenUnder(r.secrets.Load().present, c, hash)
}

func tokenUnder(secret []byte, c claim, hash string) string {
	text := tokenEncoding.EncodeToString([]byte(c.name)) + "." + strconv.FormatInt(c.expiry, 10)
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("token\x00" + hash + text))
	return text + "." + tokenEncoding.EncodeToString(mac.Sum(nil))
}

// issue returns a new token for a user who has given the right password. previous is the caller's last token, if any.
func (r *Registry) issue(u *User, previous string) string {
	// While other proxies may still have the old line, only a token for that line works at all of them. A proxy that has
	// restarted knows only the new line, however, so a caller that comes back with the one kind gets the other.
	hash := u.commonHash()
	if r.isFor(previous, hash) {
		hash = u.hash
	}

	expiry := time.Now().Add(r.tokenTTL).Unix() + 1 // Rounding down would shorten the lifetime.
	return r.token(claim{name: u.name, expiry: expiry}, hash)
}

func (r *Registry) isFor(token, hash string) bool {
	return hmac.Equal([]byte(token), []byte(r.token(claimOf(token), hash)))
}

// Check returns the user of a token, and whether the token is still current, in which case its lifetime starts again.
// The user is nil unless the token was issued for a password that is still listed.
func (r *Registry) Check(token string) (u *User, current bool) {
	u, s := r.examine(token)
	if s < retired {
		return nil, false
	}
	return u, s == valid && r.extend(token, time.Unix(claimOf(token).expiry, 0))
}

// InDoubt returns the user of a token that was issued for a line that has just been replaced, if the proxy cannot tell
// yet whether the password has changed too. Otherwise it returns nil.
func (r *Registry) InDoubt(token string) *User {
	if u, s := r.examine(token); s == doubtful {
		return u
	}
	return nil
}

// LooksFresh reports whether a token claims to have just been issued. If Check refuses it, it may come from a proxy
// that has another version of the file.
func (r *Registry) LooksFresh(token string) bool {
	issued := time.Unix(claimOf(token).expiry, 0).Add(-r.tokenTTL)
	return time.Since(issued).Abs() < freshFor
}

func (r *Registry) examine(token string) (*User, standing) {
	c := claimOf(token)
	u := r.roster.Load().byName[c.name]
	standingUnder := func(secret []byte) standing {
		isFor := func(hash string) bool { return hmac.Equal([]byte(token), []byte(tokenUnder(secret, c, hash))) }
		if u == nil {
			isFor(decoy(bcrypt.MinCost)) // An unknown name must take as long as a wrong MAC.
			return invalid
		}
		return u.standingOf(isFor)
	}

	all := r.secrets.Load()
	s := standingUnder(all.present)
	switch {
	case s != invalid || all.former == nil:
		return u, s
	case time.Since(all.changed) < 2*overlap:
		return u, standingUnder(all.former)
	}
	return u, min(standingUnder(all.former), retired)
}

// extend restarts a token's lifetime, or returns false if that is already over. etcd does the same, and clients that
// log in only once rely on it.
func (r *Registry) extend(token string, stated time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	extended, known := r.extended[token]
	if !now.Before(stated) && !now.Before(extended) {
		return false
	}

	if known || len(r.extended) < maxExtended {
		r.extended[token] = now.Add(r.tokenTTL)
	}
	return true
}

func (r *Registry) forgetExpired() {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(r.extended, func(_ string, expiry time.Time) bool { return !now.Before(expiry) })
}
