// Package voucher lets a replica vouch for an answer that another replica passes on to a client
// (docs/protocol.md 4.10).
//
// A replica gives each client a ticket and a key, on their own connection. The ticket is public. From it the
// replica derives the key again, so it keeps nothing per client. A voucher is a MAC under that key: it convinces
// this client and nobody else.
package voucher

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"

	"github.com/pbft-go/pbft/crypto"
)

type (
	// Ticket names a key to the replica that issued it.
	Ticket [16]byte
	// Key is known to one replica and one client.
	Key [32]byte
	// MAC is the first half of an HMAC-SHA256.
	MAC [16]byte
)

// Issuer is a replica's secret. Its tickets end with it, when the process ends.
type Issuer struct{ secret Key }

// NewIssuer draws a secret.
func NewIssuer() *Issuer {
	var i Issuer
	_, _ = rand.Read(i.secret[:]) // never fails
	return &i
}

// Issue returns a new ticket and its key. Nobody can choose the ticket, so nobody gets the key of another one's.
func (i *Issuer) Issue() (t Ticket, k Key) {
	_, _ = rand.Read(t[:]) // never fails
	return t, i.Key(t)
}

// Key returns the key of a ticket.
func (i *Issuer) Key(t Ticket) Key { return Key(i.secret.sum(t[:])) }

// Block vouches for the digest of a session's results in batch n. The replica is in an epoch.
func (k *Key) Block(epoch, n uint64, client string, session uint64, results crypto.Digest) MAC {
	b := crypto.AppendU64(statement(crypto.TagBlockVoucher, epoch, n, results), session)
	return MAC(k.sum(append(b, client...)))
}

// Read vouches for the digest of a read's result. The client must draw the nonce when the read begins: whoever
// can foresee it can collect vouchers early, and pass them on when they are stale.
func (k *Key) Read(epoch, nonce uint64, op []byte, result crypto.Digest) MAC {
	return MAC(k.sum(append(statement(crypto.TagReadVoucher, epoch, nonce, result), op...)))
}

func statement(tag crypto.Tag, epoch, n uint64, d crypto.Digest) []byte {
	b := append(make([]byte, 0, 128), tag...)
	return append(crypto.AppendU64(crypto.AppendU64(b, epoch), n), d[:]...)
}

func (k *Key) sum(b []byte) []byte {
	h := hmac.New(sha256.New, k[:])
	_, _ = h.Write(b) // never fails
	return h.Sum(nil)
}

// Equal compares in constant time.
func (m MAC) Equal(o MAC) bool { return hmac.Equal(m[:], o[:]) }
