package oneport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/pbft-go/pbft/internal/base/platform"
)

var (
	errTLS         = errors.New("received TLS on a plaintext port")
	errProxyHeader = errors.New("received version 2 of the PROXY protocol, which is not supported; " +
		"turn it off in the balancer")
)

// checkPlaintext returns an error if the first bytes of a connection belong to a protocol other than HTTP or gRPC.
func checkPlaintext(first []byte) error {
	switch {
	case first[0] == tlsFirstByte:
		return errTLS
	case string(first) == "\r\n\r":
		return errProxyHeader
	}
	return nil
}

// A reporter is told of refused connections. It is nil unless the listener is a *RefusalListener.
type reporter func(from net.Addr, reason Refusal, err error)

func (r reporter) refused(c net.Conn, reason Refusal, err error) {
	if r != nil {
		r(c.RemoteAddr(), reason, err)
	}
}

// exceeded reports a connection that was closed for a limit on what. client is empty unless it has an owner.
func (r reporter) exceeded(c net.Conn, what string, most int, client string) {
	r.refused(c, RefusedLimit, &LimitError{What: what, Most: int64(most), Client: client})
}

// handshakeEnded reports a failed handshake. A caller that just hangs up, as load balancers do, has not been refused.
func (r reporter) handshakeEnded(c net.Conn, err error) {
	switch {
	case err == nil, errors.Is(err, io.EOF), platform.IsErrno(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
	case errors.As(err, new(*tls.CertificateVerificationError)):
		r.refused(c, RefusedCertificate, err)
	default:
		r.refused(c, RefusedHandshake, err)
	}
}
