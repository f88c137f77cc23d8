package gateway

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// A stranger can forge tokens that fail only the signature check, and can make valid tokens for keys without rights.
// Checking either kind is futile. A connection may cause a burst of futileBurst such checks, and after that one check
// per futileEvery. The limit is per connection, so that a stranger cannot use up the allowance of others.
const (
	futileBurst = 4
	futileEvery = time.Second
)

// tokens holds the state of the token checks on one connection.
type tokens struct {
	mu     sync.Mutex
	valid  string        // valid is the last token whose signature was verified.
	futile *rate.Limiter // futile limits the futile checks. It is nil until the first one.
}

type (
	tokensKey  struct{}
	byTokenKey struct{} // byTokenKey marks a call whose key is proven by nothing but a token.
)

// GreetHTTP stores a connection's key in the context of its requests, and prepares that for withToken.
func (gate) GreetHTTP(ctx context.Context, c net.Conn) context.Context {
	if key := keyShown(c); key != nil {
		ctx = withKey(ctx, key)
	}
	return context.WithValue(ctx, tokensKey{}, &tokens{})
}

// withToken checks the token in a call's Authorization headers, and returns a context that records the key that it
// proves. Headers without one of our tokens are ignored, because they may be meant for a proxy.
func (s *Server) withToken(ctx context.Context, headers []string, shown *tokens) (context.Context, error) {
	if s.auth == nil {
		return ctx, nil
	}

	for _, header := range headers {
		at := strings.Index(header, keys.TokenPrefix)
		if at < 0 {
			continue
		}
		if before := header[:at]; !strings.EqualFold(strings.TrimSpace(before), "Bearer") {
			return ctx, status.Errorf(codes.Unauthenticated, `the Authorization header must have the word "Bearer" before the `+
				"token, without quotes, a colon or a byte-order mark, but it has %+.32q", before)
		}

		key, err := s.checkToken(strings.TrimSpace(header[at:]), shown)
		if err != nil {
			return ctx, err
		}

		// The limit on handshakes is meant for strangers, and this caller has turned out not to be one.
		if handshake := handshakeOf(ctx); handshake.Charged() && !s.holderOf(key).stranger() {
			handshake.Refund()
		}

		// Whoever has seen a token can use it too, so permit must know if no certificate proves the same key.
		if !key.Equal(callerOf(ctx)) {
			ctx = context.WithValue(ctx, byTokenKey{}, true)
		}
		return withKey(ctx, key), nil
	}
	return ctx, nil
}

// checkToken returns the key that a token proves. It checks the signature last, since only that check is expensive.
func (s *Server) checkToken(text string, shown *tokens) (crypto.PublicKey, error) {
	token, err := keys.ParseToken(text)
	if err == nil {
		err = token.Check(s.tls.own.Load().Key(), time.Now())
	}
	if err != nil {
		return nil, status.Error(codes.Unauthenticated, err.Error())
	}

	shown.mu.Lock()
	defer shown.mu.Unlock()

	// Only the signature check is remembered. The check above is repeated for each call, because a token expires.
	if text == shown.valid {
		return token.Client, nil
	}

	if shown.futile != nil && shown.futile.Tokens() < 1 {
		return nil, api.Later(codes.ResourceExhausted, futileEvery,
			"too many tokens on this connection had an invalid signature, or a key without rights")
	}

	err = token.Verify(s.cluster)

	// As in TLS, a key counts as proven even if it has no rights, because its grant may be on its way to this replica.
	if err != nil || s.holderOf(token.Client).stranger() {
		if shown.futile == nil {
			shown.futile = rate.NewLimiter(rate.Every(futileEvery), futileBurst)
		}
		shown.futile.Allow()
	}
	if err != nil {
		return nil, status.Error(codes.Unauthenticated, err.Error())
	}

	shown.valid = strings.Clone(text)
	return token.Client, nil
}
