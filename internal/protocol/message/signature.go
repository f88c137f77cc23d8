package message

import "github.com/pbft-go/pbft/crypto"

// FetchSignature asks a replica to work out the answer to a client's question, and to sign it (docs/audit.md#receipts).
// Like its reply, it travels from gateway to gateway.
type FetchSignature struct {
	ID      uint64 // ID is chosen by the sender. A question that follows up another has the next ID.
	Subject int32  // Subject is a pbft.v1.Subject.
	Op      []byte
	Number  uint64
	Nonce   [16]byte
	// Caller is only the sender's claim. That is enough, because an answer that depends on the caller names it.
	Caller string
	// Batch and Index are the position at which a page must end. For a receipt, Batch has executed the request.
	// A question about a write with Batch 0 and Index 1 is answered once the write has been executed.
	Batch uint64
	Index uint32
}

// Signature answers the FetchSignature with the same ID.
type Signature struct {
	ID     uint64
	N      uint64 // N is the sender's last executed batch, and TimeUS is its agreed time.
	TimeUS int64
	Bytes  [crypto.SignatureSize]byte // Bytes is all zeros if the sender cannot answer.
	Result crypto.Digest              // Result is the digest of the result that the sender has signed.
}

func (*FetchSignature) message() {}
func (*Signature) message()      {}
