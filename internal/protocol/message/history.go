package message

import "github.com/pbft-go/pbft/crypto"

// HistorySubject says what a FetchHistory asks for. history-format.md describes the answers.
type HistorySubject uint8

// Values of HistorySubject, numbered as on the wire.
const (
	HistoryHoldings HistorySubject = 1 + iota // which batches the receiver holds
	HistoryRecords                            // a page of batches that ends with Last
	HistoryMarks                              // the digests of such a page
)

// MaxHistory is the largest size of HistoryAnswer.Data, in bytes.
const MaxHistory = 1 << 20

// FetchHistory asks about the executed batches from First to Last.
type FetchHistory struct {
	Subject     HistorySubject
	First, Last uint64
	Offset      uint64        // Offset is the number of bytes of the page that have already arrived.
	Digest      crypto.Digest // Digest is the digest of the part digests that the sender expects.
	NoBodies    bool          // NoBodies is set if the sender has the bodies, and lacks only other parts of the batches.
}

// HistoryAnswer answers a FetchHistory, whose subject, last batch and offset it repeats.
type HistoryAnswer struct {
	Subject      HistorySubject
	Last, Offset uint64
	Data         []byte
	More         bool // More is set if the page continues.
}

func (*FetchHistory) message()  {}
func (*HistoryAnswer) message() {}
