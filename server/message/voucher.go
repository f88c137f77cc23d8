package message

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/voucher"
)

// These messages serve clients that talk to one replica (docs/protocol.md 4.10 and 10). They go from gateway to
// gateway, and never enter the core.

// Subscribe asks for a Voucher for each block of a session, as long as the link lasts.
type Subscribe struct {
	ID      uint64 // chosen by the sender
	Client  string
	Session uint64
	Ticket  voucher.Ticket // that the client has of the receiver; zero: the subscription ends
}

// MaxReadBytes bounds the operation of a Read.
const MaxReadBytes = 4 << 10

// Read asks for a Voucher for the result of an operation that changes nothing.
type Read struct {
	ID     uint64 // chosen by the sender
	Nonce  uint64 // chosen by the client
	Op     []byte
	Ticket voucher.Ticket // zero: the caller trusts the sender, and needs no MAC
}

// Voucher is its sender's answer to a client of the receiver.
type Voucher struct {
	ID     uint64 // of the Subscribe or the Read
	N      uint64 // of the batch; 0 for a Read
	Epoch  uint64
	Digest crypto.Digest // of the block or the result; zero: the read has to be ordered
	MAC    voucher.MAC
}

func (*Subscribe) message() {}
func (*Read) message()      {}
func (*Voucher) message()   {}
