package message

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"

	"github.com/pbft-go/pbft/crypto"
)

// This file lets a replica vouch for an answer that another replica passes on to a client (extensions.md 4.10).
//
// A replica gives each client a ticket and a key over their direct connection. The ticket is public, and the
// replica can derive the key from it again, so it need not store anything per client. A voucher is a MAC under
// that key, so it convinces that client and nobody else.

type (
	// A Ticket identifies a key to the replica that issued it.
	Ticket [16]byte
	// A Key is a secret shared by one replica and one client.
	Key [32]byte
	// A MAC is an HMAC-SHA256, truncated to its first half.
	MAC [16]byte
)

// Derive returns the key of a ticket, if k is the secret of the replica that has issued it.
func (k *Key) Derive(t Ticket) Key { return k.sum(t[:], nil) }

// Block returns the voucher for the digest of a session's results in batch n. epoch is the replica's current epoch.
func (k *Key) Block(epoch, n uint64, client string, session uint64, results crypto.Digest) MAC {
	who := append(crypto.AppendU64(make([]byte, 0, 72), session), client...)
	return k.vouch(crypto.TagBlockVoucher, epoch, n, results, who)
}

// Read returns the voucher for the digest of a read's result. The client must choose a random nonce when the read
// begins: anyone who could predict it could collect vouchers in advance, and pass them on once they are stale.
func (k *Key) Read(epoch, nonce uint64, op []byte, result crypto.Digest) MAC {
	return k.vouch(crypto.TagReadVoucher, epoch, nonce, result, op)
}

// tagRollCall begins the input of the MAC that answers a roll call.
const tagRollCall crypto.Tag = "pbft1/rollcall\x00"

// RollCall returns the voucher for the replica's current epoch and view. The nonce must be random, as for a read.
func (k *Key) RollCall(epoch, view, nonce uint64) MAC {
	return k.vouch(tagRollCall, epoch, nonce, crypto.Digest{}, crypto.AppendU64(nil, view))
}

func (k *Key) vouch(tag crypto.Tag, epoch, n uint64, d crypto.Digest, rest []byte) MAC {
	sum := k.sum(appendHead(make([]byte, 0, headSize), tag, epoch, n, d), rest)
	return MAC(sum[:])
}

// headSize is an upper bound on the number of bytes that appendHead appends.
const headSize = 64

// appendHead appends the fields with which the input of every voucher begins.
func appendHead(b []byte, tag crypto.Tag, epoch, n uint64, d crypto.Digest) []byte {
	return append(crypto.AppendU64(crypto.AppendU64(append(b, tag...), epoch), n), d[:]...)
}

// innerPad and outerPad are HMAC's two pads. Each is half a block long, the same length as a key.
var innerPad, outerPad = bytes.Repeat([]byte{0x36}, len(Key{})), bytes.Repeat([]byte{0x5c}, len(Key{}))

// sum returns the HMAC-SHA256 (RFC 2104) of head || rest. It avoids package hmac, which allocates state for
// every key, because each read needs four of these sums.
func (k *Key) sum(head, rest []byte) [sha256.Size]byte {
	var buf [256]byte
	block := buf[:sha256.BlockSize]
	inner := sha256.Sum256(append(append(k.padded(block, innerPad), head...), rest...))
	return sha256.Sum256(append(k.padded(block, outerPad), inner[:]...))
}

// padded fills block with the zero-extended key XORed with pad, and returns it.
func (k *Key) padded(block, pad []byte) []byte {
	subtle.XORBytes(block, pad, k[:])
	copy(block[len(k):], pad)
	return block
}

// Equal reports, in constant time, whether two MACs are equal.
func (m MAC) Equal(o MAC) bool { return hmac.Equal(m[:], o[:]) }
