// Package backup is an implementation detail that reads and writes backup files.
//
// A backup holds the state at a checkpoint, the signatures of the quorum that certified it, and proofs of how the
// cluster's keys had changed up to that point. It may also hold the history. backup-format.md describes the format.
//
// A replica writes a backup with [AppendHeader], [AppendPiece] and [AppendEnd]. Both the client that fetches a backup
// and the program that restores a cluster from it use a [Reader], which always verifies what it reads.
package backup

import (
	"hash/crc32"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// A file begins with magic, followed by the two-byte version of its format.
const (
	magic     = "pbft backup\n"
	startSize = len(magic) + 2
)

// HistoryFormat is the version of the format in which the history follows the state.
const HistoryFormat = 3

// LatestFormat returns the newest version of the format for a backup without the history, which is what replicas send.
// All earlier versions can also be read and written.
func LatestFormat() uint32 { return 2 }

// The kinds of the first and the last record. The records between them hold pieces of the state, and the kind of each
// is the number of the piece's component.
const (
	kindHeader = 0
	kindEnd    = 255
)

const (
	recordHead = 1 + 4 + 4 // the size of a record's kind, index and length
	recordSum  = 4         // the size of its checksum
	// maxHeader and maxPiece limit the size of a record's data, in bytes.
	maxHeader = 1<<20 + epochproof.MaxChainBytes
	maxPiece  = 1 << 27
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header describes the state in a backup, and carries the evidence that the cluster certified it.
type Header struct {
	Cluster     crypto.ClusterID
	Agreed      []config.Value // the agreed values, including the replicas' keys
	State       message.State
	Epoch       *message.Epoch      // the epoch of State, or nil if it began with the configuration file
	Certificate message.Certificate // the certificate for State

	// Format is the version of the file format; 0 means 1. Version 1 lacks the fields below.
	Format uint32

	// Next is the epoch that was ordered in State but had not begun, or nil if there is none.
	Next *message.Epoch

	// Chain holds the proofs that lead to the epoch of State. They are not trusted until Verify
	// has followed them.
	Chain epochproof.Chain

	// Reached is 0 unless the backup had to fall back to an older state. It is then the last batch that a replica
	// reported as ordered. No signature covers it.
	Reached uint64
}

// appendRecord appends a record. The checksum detects and locates accidental damage. Someone who alters the file
// deliberately can fix the checksum, but is then caught by the digests.
func appendRecord(b []byte, kind message.Component, index uint32, data []byte) []byte {
	at := len(b)
	b = crypto.AppendU32(append(b, byte(kind)), index)
	b = crypto.AppendBytes(b, data)
	return crypto.AppendU32(b, crc32.Checksum(b[at:], castagnoli))
}

// AppendHeader appends the start of a file: the magic, the format version and the header record.
func AppendHeader(b []byte, h *Header) []byte {
	data := h.State.Append(append([]byte(nil), h.Cluster[:]...))
	data = append(data, config.EncodeValues(h.Agreed)...)
	data = message.AppendEpoch(data, h.Epoch)
	data = crypto.AppendU32(data, uint32(len(h.Certificate.Votes)))
	for i := range h.Certificate.Votes {
		v := &h.Certificate.Votes[i]
		data = append(v.AppendSigned(data), v.Signature[:]...)
	}
	if h.Format >= 2 {
		data = message.AppendEpoch(data, h.Next)
		data = crypto.AppendU64(data, h.Reached)
		data = newest(h.Chain).Append(data)
	}
	b = crypto.AppendU16(append(b, magic...), uint16(max(h.Format, 1)))
	return appendRecord(b, kindHeader, 0, data)
}

// newest returns the longest suffix of a chain that fits into a header.
func newest(c epochproof.Chain) epochproof.Chain {
	size := 0
	for i, m := range slices.Backward(c) {
		size += 4 + len(m.Append(nil))
		if size > epochproof.MaxChainBytes {
			return c[i+1:]
		}
	}
	return c
}

// A Piece is one part of the state in a backup.
type Piece = execution.Piece

// AppendPiece appends a piece of the state.
func AppendPiece(b []byte, p *Piece) []byte {
	return appendRecord(b, p.Component, p.Index, p.Data)
}

// AppendEnd appends the record that marks the end of a complete file.
func AppendEnd(b []byte) []byte { return appendRecord(b, kindEnd, 0, nil) }

// readHeader decodes the data of the first record.
func readHeader(format uint32, data []byte) (h *Header, err error) {
	r := crypto.NewReader(data)
	h = &Header{Format: format, Cluster: crypto.ClusterID(r.Digest()), State: message.ReadState(&r)}
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		h.Agreed = append(h.Agreed, config.Value{Name: string(r.Bytes()), Value: string(r.Bytes())})
	}
	if h.Epoch, err = message.ReadOptionalEpoch(&r); err != nil {
		return nil, err
	}
	for n := r.U32(); n > 0; n-- {
		v, err := message.ReadCheckpoint(&r)
		if err != nil {
			return nil, err
		}
		h.Certificate.Votes = append(h.Certificate.Votes, v)
	}
	if format >= 2 {
		if h.Next, err = message.ReadOptionalEpoch(&r); err != nil {
			return nil, err
		}
		h.Reached = r.U64()
		if h.Chain, err = epochproof.ReadChain(&r); err != nil {
			return nil, err
		}
	}
	return h, r.Done()
}
