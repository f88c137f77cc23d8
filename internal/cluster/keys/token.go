package keys

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

const (
	// TokenPrefix begins every token. It distinguishes our tokens from those that are meant for a proxy.
	TokenPrefix = "pbft1."

	// MaxTokenLife is the longest lifetime that a token may have.
	MaxTokenLife = time.Hour

	// tokenSkew is how far the clock of a token's issuer may be ahead of the replica's clock.
	tokenSkew = 5 * time.Minute

	tagToken crypto.Tag = "pbft1/token\x00"

	tokenSigned = 2*ed25519.PublicKeySize + 8
	tokenSize   = tokenSigned + ed25519.SignatureSize
)

// A Token proves a client's key to one replica for a short time. It is for clients that cannot present an Ed25519
// certificate in TLS. It names the replica's key, so a faulty replica cannot replay it to the others.
type Token struct {
	Client  crypto.PublicKey
	Replica crypto.PublicKey
	Expires time.Time

	raw []byte
}

// MakeToken is SignToken for a key in memory, which cannot fail.
func MakeToken(key ed25519.PrivateKey, cluster crypto.ClusterID, replica crypto.PublicKey, expires time.Time) string {
	token, _ := SignToken(context.Background(), key, cluster, replica, expires)
	return token
}

// SignToken returns the text of a token, as docs/reference/signing.md defines it.
func SignToken(
	ctx context.Context, key Signer, cluster crypto.ClusterID, replica crypto.PublicKey, expires time.Time,
) (string, error) {
	b := append(make([]byte, 0, tokenSize), Public(key)...)
	b = crypto.AppendU64(append(b, replica...), uint64(expires.Unix()))
	signature, err := Sign(ctx, key, crypto.SignedBytes(cluster, tagToken, b))
	return TokenPrefix + base64.RawURLEncoding.EncodeToString(append(b, signature...)), err
}

// ParseToken decodes a token without checking it.
func ParseToken(text string) (*Token, error) {
	encoded, ok := strings.CutPrefix(strings.TrimRight(text, "="), TokenPrefix)
	if want := base64.RawURLEncoding.EncodedLen(tokenSize); !ok || len(encoded) != want {
		return nil, fmt.Errorf("a token must be %q followed by %d characters, got a total of %d characters", TokenPrefix,
			want, len(text))
	}
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(b) != tokenSize {
		return nil, errors.New("the token must be in base64url, which has - and _ in place of + and /")
	}
	const k = ed25519.PublicKeySize
	seconds := min(binary.BigEndian.Uint64(b[2*k:]), math.MaxInt64/2) // The cap keeps time.Unix from overflowing.
	return &Token{Client: b[:k:k], Replica: b[k : 2*k : 2*k], Expires: time.Unix(int64(seconds), 0), raw: b}, nil
}

// Check checks everything but the signature, and is cheap.
func (t *Token) Check(replica crypto.PublicKey, now time.Time) error {
	switch {
	case !t.Replica.Equal(replica):
		return fmt.Errorf("the token is for the replica with the key %s, but this one has %s: "+
			"make a token for each replica, from a current configuration file",
			crypto.FormatPublicKey(t.Replica), crypto.FormatPublicKey(replica))
	case !now.Before(t.Expires):
		return fmt.Errorf("the token expired at %s, and the replica's time is %s: make a new one", stamp(t.Expires),
			stamp(now))
	case t.Expires.After(now.Add(MaxTokenLife + tokenSkew)):
		return fmt.Errorf("a token must expire within %d seconds, "+
			"but this one expires at Unix time %d, and the replica's time is %d",
			int(MaxTokenLife.Seconds()), t.Expires.Unix(), now.Unix())
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Verify checks the signature.
func (t *Token) Verify(cluster crypto.ClusterID) error { return t.VerifyWith(crypto.Verify, cluster) }

// VerifyWith is like Verify, with a function that takes the place of crypto.Verify.
func (t *Token) VerifyWith(
	verify func(crypto.PublicKey, crypto.ClusterID, crypto.Tag, []byte, []byte) error, cluster crypto.ClusterID,
) error {
	if verify(t.Client, cluster, tagToken, t.raw[:tokenSigned], t.raw[tokenSigned:]) != nil {
		return fmt.Errorf("the token's signature is not valid for the cluster %x: see docs/reference/signing.md", cluster[:])
	}
	return nil
}
