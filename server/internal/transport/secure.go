package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// secure creates the credentials for the peer port and for each dialled link. They use mutual TLS with the configured
// keys, or plaintext if the configuration has no keys.
func (t *Transport) secure() error {
	if !t.o.Config.Keyed() {
		t.serverCreds = insecure.NewCredentials()
		return nil
	}

	own, err := keys.Certificate(t.o.Key, t.o.Config.Nodes[t.o.Index].Host)
	if err != nil {
		return err
	}
	t.certificate = own

	throttle := keys.NewThrottle()
	accept := throttle.Config(t.serverTLS())
	t.serverCreds = &channel{TransportCredentials: credentials.NewTLS(accept), t: t, throttle: throttle}

	for i, p := range t.peers {
		if p != nil {
			dial := keys.Pinned(t.o.Verifier.Members[i].Key)
			dial.Certificates = []tls.Certificate{own}
			p.creds = credentials.NewTLS(dial)
		}
	}
	return nil
}

// serverTLS returns the TLS configuration of the peer port.
func (t *Transport) serverTLS() *tls.Config {
	forLinks := keys.Config(t.admitKey)
	forLinks.Certificates = []tls.Certificate{t.certificate}
	forLinks.ClientAuth = tls.RequireAnyClientCert

	// A caller that brings proofs may have a key that this replica can only learn from those proofs.
	forProofs := keys.Config(admitAnyKey)
	forProofs.Certificates = forLinks.Certificates
	forProofs.ClientAuth = forLinks.ClientAuth
	forProofs.NextProtos = []string{"h2"}

	forLinks.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if h.ServerName == proofServerName && t.o.Config.Signed() {
			return forProofs, nil
		}
		return nil, nil // The handshake continues with forLinks.
	}
	return forLinks
}

func admitAnyKey(crypto.PublicKey) error { return nil }

var errUnknownKey = errors.New("does not belong to any replica in this replica's configuration")

// admitKey refuses unknown keys during the handshake, before anything else is read.
func (t *Transport) admitKey(key crypto.PublicKey) error {
	if _, ok := t.hasDeparted(key); ok {
		return nil
	}

	switch t.ownerOf(key) {
	case t.noOwner():
		return fmt.Errorf("its key %s %w", crypto.FormatPublicKey(key), errUnknownKey)
	case t.o.Index:
		return errors.New("it has this replica's own key: either two processes are running as the same replica, or the key " +
			"file was copied to another replica")
	}
	return nil
}

// ownerOf returns the index of the replica with that key, or noOwner if there is none.
func (t *Transport) ownerOf(key crypto.PublicKey) int {
	for i, m := range t.o.Verifier.Members {
		if m.Key != nil && key.Equal(m.Key) {
			return i
		}
	}
	return t.noOwner()
}

// noOwner returns the index that stands for all unknown keys, which is one above that of the last replica.
func (t *Transport) noOwner() int { return len(t.o.Verifier.Members) }

// checkChannel checks that a caller has authenticated with the key of the replica that it claims to be.
func (t *Transport) checkChannel(ctx context.Context, i message.ReplicaID) error {
	if !t.o.Config.Keyed() {
		return nil
	}

	key, err := callerKey(ctx)
	if err != nil {
		return status.Errorf(codes.Unauthenticated, "replica %d: %v", i, err)
	}
	if err := t.admitKey(key); err != nil { // Under proofServerName, the handshake admits any key.
		return status.Errorf(codes.PermissionDenied, "replica %d: %v", i, err)
	}
	if owner := t.ownerOf(key); owner != int(i) {
		return status.Errorf(codes.PermissionDenied, "the peer claims index %d, but has the key of replica %d", i, owner)
	}
	return nil
}

// callerKey returns the key that the other end of a call authenticated with.
func callerKey(ctx context.Context) (crypto.PublicKey, error) {
	var shown credentials.TLSInfo
	if p, ok := grpcpeer.FromContext(ctx); ok {
		shown, _ = p.AuthInfo.(credentials.TLSInfo)
	}
	return keys.KeyOf(shown.State.PeerCertificates)
}

// channel wraps the TLS credentials of the peer port. It throttles handshakes and logs the callers that it refuses,
// which gRPC does not do.
type channel struct {
	credentials.TransportCredentials
	t        *Transport
	throttle keys.Throttle
}

// ServerHandshake implements credentials.TransportCredentials.
func (c *channel) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	open := &handshaking{Conn: raw}
	throttled := c.throttle.Conn(open)
	conn, info, err := c.TransportCredentials.ServerHandshake(throttled)
	throttled.End()
	open.done.Store(true)

	if err != nil {
		c.t.turnedAway(raw.RemoteAddr().String(), nil, fmt.Errorf("TLS: %w", err))

		// A caller that does not speak TLS, or that timed out, is not sent an alert, so there is nothing to wait for.
		alerted := !errors.As(err, new(tls.RecordHeaderError)) && !errors.Is(err, os.ErrDeadlineExceeded)
		if alerted {
			linger(raw)
		}
		_ = raw.Close()
		return conn, info, err
	}

	// The key is checked again, because a handshake under proofServerName admits strangers too.
	shown, _ := info.(credentials.TLSInfo)
	if key, err := keys.KeyOf(shown.State.PeerCertificates); err == nil && c.t.admitKey(key) == nil {
		c.t.conns.proved(raw.RemoteAddr().String(), key)
	}
	return conn, info, nil
}

// handshaking is a connection that ignores Close until done is set, so that a failed handshake leaves it open for
// linger.
type handshaking struct {
	net.Conn
	done atomic.Bool
}

// Close implements net.Conn.
func (c *handshaking) Close() error {
	if !c.done.Load() {
		return nil
	}
	return c.Conn.Close()
}

// These limits bound how long a refused caller may take to close its end, and how much it may send meanwhile.
const (
	lingerTime  = 2 * time.Second
	lingerBytes = 4 << 10
)

// linger gives a refused caller time to read the alert and close its end. In TLS 1.3 the caller writes before it reads
// the alert, so if the connection were already closed, it would learn only that its write had failed.
func linger(c net.Conn) {
	if c.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c, lingerBytes) // The connection is about to be closed, whatever the result.
	}
}

// hungUp matches gRPC's report of a connection that broke during the handshake. That is how a stopped replica looks
// through a tunnel or a load balancer.
var hungUp = regexp.MustCompile(phrase.GRPCHungUp)

// explain turns the error from a failed TLS handshake into one that an operator can act on, since the refusing end
// reports only that it refused. Other errors are returned unchanged.
func (p *peer) explain(err error) error {
	text := status.Convert(err).Message()
	switch {
	case !p.t.o.Config.Keyed(), hungUp.MatchString(text):
		return err
	case strings.Contains(text, phrase.TLSRefused):
		return status.Errorf(codes.PermissionDenied,
			"replica %d refuses the key of this replica, %s: its configuration has a different key for replica %d, or none",
			p.index, p.t.o.Config.Nodes[p.t.o.Index].Key, p.t.o.Index)
	case strings.Contains(text, phrase.TLSAbsent):
		return status.Errorf(codes.PermissionDenied, "replica %d does not use TLS, because its configuration has no keys",
			p.index)
	}

	if _, why, found := strings.Cut(text, phrase.GRPCHandshake); found {
		return status.Errorf(codes.PermissionDenied, "refused the peer that answers as replica %d: %s",
			p.index, strings.TrimSuffix(why, "\""))
	}
	return err
}
