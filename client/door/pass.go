package door

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/ingress"
)

// answerTime is how long a connection that has lost its access stays open after its last answer, which must be sent.
const answerTime = time.Second

// errLapsed has the code on which clients try again. They then make a new connection, whose handshake either takes a
// renewed certificate or tells them what is wrong with the old one.
var errLapsed = status.Error(codes.Unavailable, "pbft: the client certificate of this connection has expired, "+
	"has been revoked or is no longer trusted; connect again with a valid one")

// A pass is a connection, beneath its TLS, that is served only while its client certificate is valid. Once that has
// lapsed, its calls are refused and its streams end. It is closed when the calls that were accepted have been answered,
// or after StopTimeout.
type pass struct {
	net.Conn
	tls *TLS

	valid context.Context //nolint:containedctx // it ends the streams, with errLapsed as its cause
	lapse context.CancelCauseFunc

	mu    sync.Mutex
	chain []*x509.Certificate
	trust *trust    // trust is the one under which chain was last checked.
	until time.Time // until is when chain must be checked again in any case.

	closed           bool
	calls            int // calls counts the accepted calls that have yet to be answered, apart from streams.
	answered, lapsed time.Time
}

func newPass(raw net.Conn, t *TLS) *pass {
	p := &pass{Conn: raw, tls: t}
	p.valid, p.lapse = context.WithCancelCause(context.Background())
	return p
}

// issue records the outcome of the handshake.
func (p *pass) issue(s tls.ConnectionState, under *trust) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.chain = s.PeerCertificates
	p.trust = under
	p.until = firstExpiry(s.VerifiedChains)
}

// passOf returns the pass of a server's connection, or nil if its caller needs no certificate.
func passOf(conn net.Conn) *pass {
	secure, ok := ingress.Original(conn).(interface{ UnderTLS() net.Conn })
	if !ok {
		return nil
	}

	p, _ := secure.UnderTLS().(*pass)
	if p != nil {
		p.enrol()
	}
	return p
}

// enrol has the pass reviewed from now on. That must wait until a server owns the connection, because package oneport
// discards one without calling Close.
func (p *pass) enrol() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return
	}
	if _, wasEnrolled := p.tls.passes.LoadOrStore(p, nil); !wasEnrolled {
		p.check()
	}
}

// Close implements net.Conn.
func (p *pass) Close() error {
	p.mu.Lock()
	p.closed = true
	p.tls.passes.Delete(p)
	p.mu.Unlock()
	return p.Conn.Close()
}

// check lets the pass lapse if its certificate is no longer valid. The caller holds p.mu.
func (p *pass) check() {
	current := p.tls.trust.Load()
	hasExpired := time.Now().After(p.until)
	if p.valid.Err() != nil || (current == p.trust && !hasExpired) {
		return
	}

	// A new list is common, and must not cost the signatures of all open connections.
	err := current.checkRestrictions(p.chain)
	if err == nil && (hasExpired || !slices.Equal(current.anchors, p.trust.anchors)) {
		p.until, err = current.verify(p.chain)
	}
	p.trust = current

	if err != nil {
		p.lapsed = time.Now()
		p.lapse(errLapsed)
		p.tls.log.Info("a connection has lost its access", "from", fmt.Sprint(p.RemoteAddr()),
			"subject", fmt.Sprintf("%.100v", p.chain[0].Subject), "err", fmt.Sprintf("%.300v", err))
	}
}

// review checks the pass, and reports whether it is time to close it.
func (p *pass) review() (isOver bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.check()
	if p.valid.Err() == nil {
		return false
	}
	isQuiet := p.calls == 0 && min(time.Since(p.answered), time.Since(p.lapsed)) >= answerTime
	return isQuiet || time.Since(p.lapsed) >= StopTimeout
}

// begin accepts a call that is not a stream. Unless it returns an error, end must be called once it is answered.
func (p *pass) begin() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.valid.Err() != nil {
		return errLapsed
	}
	p.calls++
	return nil
}

func (p *pass) end() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.calls--
	p.answered = time.Now()
}

// reviewPasses checks all passes, and closes those that are over.
func (t *TLS) reviewPasses() {
	for key := range t.passes.Range {
		if p := key.(*pass); p.review() {
			_ = p.Close() // The connection's server notices, and cleans up.
		}
	}
}
