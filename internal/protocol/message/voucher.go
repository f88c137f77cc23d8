package message

import "github.com/pbft-go/pbft/crypto"

// The messages in this file serve clients that talk to a single replica (extensions.md 4.10 and 10). They travel
// from gateway to gateway, and never enter the consensus core.

// Subscribe asks the receiver to send a Voucher for each block of a session's results while the link stays up.
type Subscribe struct {
	ID      uint64 // ID is chosen by the sender.
	Client  string
	Session uint64
	Ticket  Ticket // Ticket is the ticket that the receiver gave the client. Zero ends the subscription.

	// From is the last batch for which the sender has produced results. Unless it is 0, the receiver also vouches for the
	// session's recent blocks, starting with that batch.
	From uint64
}

// MaxReadBytes is the maximum size of Read.Op.
const MaxReadBytes = 4 << 10

// Read asks for a Voucher for the result of a read-only operation.
type Read struct {
	ID     uint64 // ID is chosen by the sender.
	Nonce  uint64 // Nonce is chosen by the client.
	Op     []byte
	Ticket Ticket // Ticket is zero if the caller trusts the sender and needs no MAC.
	Owner  string // Owner is the name of the client, according to the sender. It affects only when the read runs.

	// RollCall asks the receiver to vouch for its epoch and view, instead of a result.
	RollCall bool
}

// Voucher carries the sender's answer to a client that is connected to the receiver.
type Voucher struct {
	// ID is the ID of the Subscribe or Read that is being answered.
	ID uint64
	// N is the sequence number of the batch, or 0 in the answer to a Read.
	N     uint64
	Epoch uint64
	// Digest is the digest of the block or of the read's result. Zero means that the read has to be ordered.
	Digest crypto.Digest
	MAC    MAC
	// View is the sender's view in the answer to a roll call, and otherwise 0.
	View uint64
}

func (*Subscribe) message() {}
func (*Read) message()      {}
func (*Voucher) message()   {}
