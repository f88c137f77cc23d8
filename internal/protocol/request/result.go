package request

import (
	"crypto/sha256"
	"hash"

	"github.com/pbft-go/pbft/crypto"
)

// Status is the outcome of a request.
type Status uint8

// Values of Status, numbered as on the wire.
const (
	StatusOK          Status = 1 // the request was executed
	StatusExpired     Status = 2 // the number is below the client's window, and can no longer be used
	StatusRejected    Status = 3 // the number was used by another request
	StatusNotExecuted Status = 4 // the request has not been executed yet; used only in answers to queries
)

// String returns the status as it appears in JSON and in logs.
func (s Status) String() string {
	names := [...]string{"UNKNOWN", "OK", "EXPIRED", "REJECTED", "NOT_EXECUTED"}
	if int(s) >= len(names) {
		return names[0]
	}
	return names[s]
}

// Result is the outcome of one request. If only the digest of the value has been retained, Tombstone is true, and
// Digest and Size are set instead of Value.
type Result struct {
	N         uint64 // the sequence number of the batch, or 0 if the request has expired
	Number    uint64
	Status    Status
	Tombstone bool
	Value     []byte
	Digest    crypto.Digest // the digest of the value; set only in a tombstone
	Size      uint64        // the size of the value in bytes; set only in a tombstone
}

// AppendResult appends one entry of a reply block's canonical list.
func AppendResult(b []byte, session uint64, r *Result) []byte {
	b = crypto.AppendU64(b, r.N)
	b = crypto.AppendU64(b, session)
	b = crypto.AppendU64(b, r.Number)
	b = append(b, byte(r.Status))
	if r.Tombstone {
		b = append(b, 1)
		b = append(b, r.Digest[:]...)
		return crypto.AppendU64(b, r.Size)
	}
	b = append(b, 0)
	return crypto.AppendBytes(b, r.Value)
}

// BlockDigest returns the digest of a reply block. list is the canonical encoding of all outcomes for one client and
// session in one batch, in batch order.
func BlockDigest(c crypto.ClusterID, list []byte) crypto.Digest { return c.Hash(crypto.TagBlock, list) }

// BlockHasher computes BlockDigest without building the list. Call Reset before each block, including the first.
type BlockHasher struct {
	h     hash.Hash
	small []byte // the end of the list, which has not been hashed yet
	sum   crypto.Digest
}

// directValue is the size, in bytes, at or above which a value is hashed in place. Smaller values are buffered,
// because a call to the hash costs as much as copying a few hundred bytes.
const directValue = 512

// Reset starts a block.
func (b *BlockHasher) Reset(c crypto.ClusterID) {
	if b.h == nil {
		b.h = sha256.New()
	}
	b.h.Reset()
	b.small = c.AppendPrefix(b.small[:0], crypto.TagBlock)
}

// Add adds the next outcome.
func (b *BlockHasher) Add(session uint64, r *Result) {
	if r.Tombstone || len(r.Value) < directValue {
		b.small = AppendResult(b.small, session, r)
		if len(b.small) >= 64*directValue {
			b.flush()
		}
		return
	}
	header := *r
	header.Value = nil
	b.small = AppendResult(b.small, session, &header)
	b.small = crypto.AppendU32(b.small[:len(b.small)-4], uint32(len(r.Value)))
	b.flush()
	b.h.Write(r.Value)
}

func (b *BlockHasher) flush() {
	b.h.Write(b.small)
	b.small = b.small[:0]
}

// Sum returns the digest of the block.
func (b *BlockHasher) Sum() crypto.Digest {
	b.flush()
	b.h.Sum(b.sum[:0])
	return b.sum
}

// ResultLeaf returns the leaf of one reply block in a batch's results_root.
func ResultLeaf(c crypto.ClusterID, client []byte, session uint64, block crypto.Digest) crypto.Digest {
	var buf [4 + MaxClientName + 8]byte
	b := crypto.AppendBytes(buf[:0], client)
	b = crypto.AppendU64(b, session)
	return c.Hash(crypto.TagResult, b, block[:])
}

// Outcome is the part of a result on which the replies of f+1 replicas must agree.
type Outcome struct {
	N      uint64
	Status Status
	Digest crypto.Digest // the digest of the value
	Size   uint64        // the size of the value, in bytes
}

// OutcomeOf returns the Outcome of a result.
func OutcomeOf(c crypto.ClusterID, r *Result) Outcome {
	o := Outcome{N: r.N, Status: r.Status, Digest: r.Digest, Size: r.Size}
	if !r.Tombstone {
		o.Digest = c.ValueDigest(r.Value)
		o.Size = uint64(len(r.Value))
	}
	return o
}
