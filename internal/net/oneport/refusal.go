package oneport

import (
	"fmt"
	"net"
)

// This file lets the owner of a listener learn why a Mux has turned a connection away, and log it.

// A Refusal classifies a refusal. It is the value of a metric's label.
type Refusal string

// These are the reasons for which a connection is refused.
const (
	RefusedCertificate Refusal = "certificate" // The caller's certificate is not valid.
	RefusedHandshake   Refusal = "handshake"   // The handshake has failed otherwise, as without a certificate.
	RefusedProtocol    Refusal = "protocol"    // The caller has sent plaintext to a TLS port, or the reverse.
	RefusedLimit       Refusal = "limit"       // The port has too many connections.
)

// A LimitError names the limit for which a connection was closed.
type LimitError struct {
	What   string // What says what is limited, such as "connections of one client". Callers cannot influence it.
	Most   int64
	Client string // Client is the name that the caller has proven, or empty.
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("the limit of %d %s was reached", e.Most, e.What)
}

// A RefusalListener is a listener that is told of the connections that were refused after it had accepted them.
type RefusalListener struct {
	net.Listener
	// Refused may be called concurrently.
	Refused func(from net.Addr, reason Refusal, err error)
}
