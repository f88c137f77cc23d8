// Package voucher lets a replica vouch for an answer that another replica passes on to a client
// (docs/protocol.md 4.10).
//
// A replica gives each client a ticket and a key, on their own connection. The ticket is public. From it the
// replica derives the key again, so it need not keep anything per client. A voucher is a MAC under that key: it
// convinces this client and nobody else.
package voucher

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"sync"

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
type Issuer struct {
	secret Key

	// Each read names its ticket, and deriving the key costs as much as the voucher. So the last keys are kept, in
	// a place that the ticket chooses.
	mu     sync.Mutex
	recent [recentKeys]issued
}

const recentKeys = 1 << 12

type issued struct {
	ticket Ticket
	key    Key // zero: none
}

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
func (i *Issuer) Key(t Ticket) Key {
	i.mu.Lock()
	defer i.mu.Unlock()
	r := &i.recent[binary.BigEndian.Uint16(t[:])%recentKeys]
	if r.ticket != t || r.key == (Key{}) {
		*r = issued{t, i.secret.sum(t[:], nil)}
	}
	return r.key
}

// Block vouches for the digest of a session's results in batch n. The replica is in an epoch.
func (k *Key) Block(epoch, n uint64, client string, session uint64, results crypto.Digest) MAC {
	who := append(crypto.AppendU64(make([]byte, 0, 72), session), client...)
	return k.vouch(crypto.TagBlockVoucher, epoch, n, results, who)
}

// Read vouches for the digest of a read's result. The client must draw the nonce when the read begins: whoever
// can foresee it can collect vouchers early, and pass them on when they are stale.
func (k *Key) Read(epoch, nonce uint64, op []byte, result crypto.Digest) MAC {
	return k.vouch(crypto.TagReadVoucher, epoch, nonce, result, op)
}

func (k *Key) vouch(tag crypto.Tag, epoch, n uint64, d crypto.Digest, rest []byte) MAC {
	sum := k.sum(appendHead(make([]byte, 0, headSize), tag, epoch, n, d), rest)
	return MAC(sum[:])
}

// headSize is the most that appendHead appends.
const headSize = 64

// appendHead appends what every voucher begins with.
func appendHead(b []byte, tag crypto.Tag, epoch, n uint64, d crypto.Digest) []byte {
	return append(crypto.AppendU64(crypto.AppendU64(append(b, tag...), epoch), n), d[:]...)
}

// Half a block of each pad of HMAC, which is as long as a key.
var innerPad, outerPad = bytes.Repeat([]byte{0x36}, len(Key{})), bytes.Repeat([]byte{0x5c}, len(Key{}))

// sum is HMAC-SHA256 (RFC 2104) of head and rest. Package hmac allocates its states for each key, and a read
// needs four sums.
func (k *Key) sum(head, rest []byte) [sha256.Size]byte {
	var buf [256]byte
	block := buf[:sha256.BlockSize]
	inner := sha256.Sum256(append(append(k.padded(block, innerPad), head...), rest...))
	return sha256.Sum256(append(k.padded(block, outerPad), inner[:]...))
}

// padded fills a block with the key and a pad, and returns it.
func (k *Key) padded(block, pad []byte) []byte {
	subtle.XORBytes(block, pad, k[:])
	copy(block[len(k):], pad)
	return block
}

// Equal compares in constant time.
func (m MAC) Equal(o MAC) bool { return hmac.Equal(m[:], o[:]) }
