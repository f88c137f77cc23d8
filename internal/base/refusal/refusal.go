// Package refusal lets the owner of a listener learn why wire/oneport has turned a connection away.
package refusal

import "net"

// A Reason classifies a refusal. It is the value of a metric's label.
type Reason string

// These are the reasons for which a connection is refused.
const (
	Certificate Reason = "certificate" // The caller's certificate is not valid.
	Handshake   Reason = "handshake"   // The TLS handshake has failed in another way, as it does without a certificate.
	Protocol    Reason = "protocol"    // The caller has sent plaintext to a TLS port, or the reverse.
	Limit       Reason = "limit"       // The port has too many connections.
)

// A Listener is a listener that is told of the connections that were refused after it had accepted them.
type Listener struct {
	net.Listener
	// Refused may be called concurrently.
	Refused func(from net.Addr, reason Reason, err error)
}
