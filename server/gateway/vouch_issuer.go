package gateway

import (
	"crypto/rand"
	"encoding/binary"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// An issuer issues tickets and derives their keys from a replica's secret. The secret exists only in memory, so
// tickets become invalid when the process exits. An issuer is safe for concurrent use.
type issuer struct {
	secret message.Key

	// Every read carries its ticket, and deriving the key costs as much as computing the voucher, so keys are cached in
	// recent, in a slot that is chosen by the ticket. mu guards recent.
	mu     sync.Mutex
	recent [recentKeys]issued
}

const recentKeys = 1 << 12

type issued struct {
	ticket message.Ticket
	key    message.Key // zero if the slot is empty
}

// newIssuer returns an issuer with a new random secret.
func newIssuer() *issuer {
	var i issuer
	_, _ = rand.Read(i.secret[:]) // never fails
	return &i
}

// Issue returns a new ticket and its key. The ticket is random, so that a client cannot obtain the key to
// somebody else's ticket by asking for it.
func (i *issuer) Issue() (t message.Ticket, k message.Key) {
	_, _ = rand.Read(t[:]) // never fails
	return t, i.Key(t)
}

// Key returns the key of a ticket.
func (i *issuer) Key(t message.Ticket) message.Key {
	i.mu.Lock()
	defer i.mu.Unlock()
	r := &i.recent[binary.BigEndian.Uint16(t[:])%recentKeys]
	if r.ticket != t || r.key == (message.Key{}) {
		*r = issued{ticket: t, key: i.secret.Derive(t)}
	}
	return r.key
}
