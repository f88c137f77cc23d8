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

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// A token has the form NAME.EXPIRY.MAC. The MAC also covers the user's hash, and its secret comes from the proxy's
// signing key. A token therefore works at every proxy with the same key and the same line for the user, even after a
// restart, and ends when the password changes.

const (
	// secretTag marks the message whose signature is the secret. That signature never leaves the proxy.
	secretTag crypto.Tag = "pbft1/etcdtoken\x00"

	// maxExtended limits the tokens whose use is remembered. Further ones end at the expiry that they state. All logins
	// of a user within one second get the same token, so the limit is hard to reach.
	maxExtended = 1 << 16
)

// tokenEncoding uses only characters that a WebSocket's subprotocol may have, since a token can be sent as one.
var tokenEncoding = base64.RawURLEncoding

// Bind ties the tokens to a cluster and to the proxy's key, and sets the log for changes of the file. If clients have
// no keys, key is nil, and the salt in a user's hash is all that keeps others from making that user's tokens.
func (r *Registry) Bind(ctx context.Context, cluster crypto.ClusterID, key keys.Signer, log *slog.Logger) error {
	r.log = log
	if key == nil {
		r.secret = cluster[:]
		return nil
	}

	// A key in an agent cannot be read, but Ed25519 always gives a message the same signature.
	signature, err := keys.Sign(ctx, key, crypto.SignedBytes(cluster, secretTag, nil))
	if err != nil {
		return fmt.Errorf("cannot derive the secret for the users' tokens: %w", err)
	}
	r.secret = signature
	return nil
}

// mac authenticates a text for one purpose and one user. All hashes have the same length, so the input is unambiguous.
func (r *Registry) mac(purpose string, u *User, text string) [sha256.Size]byte {
	h := hmac.New(sha256.New, r.secret)
	h.Write([]byte(purpose + "\x00" + u.hash + text))
	return [sha256.Size]byte(h.Sum(nil))
}

// token returns the user's token that expires at the given Unix time.
func (r *Registry) token(u *User, expiry int64) string {
	claim := tokenEncoding.EncodeToString([]byte(u.name)) + "." + strconv.FormatInt(expiry, 10)
	mac := r.mac("token", u, claim)
	return claim + "." + tokenEncoding.EncodeToString(mac[:])
}

// Check returns the user of a token, and whether the token is still current. The user is nil unless the token was
// issued for a password that is still listed.
func (r *Registry) Check(token string) (u *User, current bool) {
	// Errors can be ignored here, because a malformed token differs from the one that is made from its parts.
	encodedName, rest, _ := strings.Cut(token, ".")
	digits, _, _ := strings.Cut(rest, ".")
	name, _ := tokenEncoding.DecodeString(encodedName)
	expiry, _ := strconv.ParseInt(digits, 10, 64)

	u = r.roster.Load().byName[string(name)]
	if u == nil || !hmac.Equal([]byte(token), []byte(r.token(u, expiry))) {
		return nil, false
	}
	return u, r.extend(token, time.Unix(expiry, 0))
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
