// Package backup reads and writes backups. A backup holds the state of a checkpoint, the
// signatures of the quorum that certified it, and the proofs of how the cluster's keys have
// changed until then. docs/backup.md describes the format.
//
// A replica writes it, and whoever reads it verifies it (Reader): the client that fetches it, and
// the program that makes a new cluster of it.
package backup

import (
	"hash/crc32"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/trust"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// A file begins with magic, which is followed by the version of its format in two bytes.
const (
	magic     = "pbft backup\n"
	startSize = len(magic) + 2
)

// latestFormat is the newest version of the format.
const latestFormat = 2

// LatestFormat returns the newest version of the format. All earlier ones can be read and written
// as well.
func LatestFormat() uint32 { return latestFormat }

// The kinds of records. Those between have pieces of the state, and the number of their component.
const (
	kindHeader = 0
	kindEnd    = 255
)

const (
	recordHead = 1 + 4 + 4 // kind, index, size
	recordSum  = 4
	// maxHeader and maxPiece bound the data of records.
	maxHeader = 1<<20 + trust.MaxChainBytes
	maxPiece  = 1 << 27
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header says what the file has, and proves it.
type Header struct {
	Cluster     crypto.ClusterID
	Agreed      []config.Value // what the replicas agreed on, with their keys
	State       message.State
	Epoch       *message.Epoch      // of State, nil: it began with the configuration
	Certificate message.Certificate // of State

	// Format is the version of the file format; 0 means 1. Version 1 lacks the fields below.
	Format uint32

	// Next is the epoch that was ordered in State but had not begun, or nil if there is none.
	Next *message.Epoch

	// Chain holds the proofs that lead to the epoch of State. They are not trusted until Verify
	// has followed them.
	Chain trust.Chain

	// Reached is the last batch that a replica reported as ordered when a backup of an older
	// state was taken, or 0. No signature covers it.
	Reached uint64
}

// appendRecord appends a record. Its checksum finds damage, and names the place; who changes a
// file on purpose can correct it, and is found out by the digests.
func appendRecord(b []byte, kind message.Component, index uint32, data []byte) []byte {
	at := len(b)
	b = crypto.AppendU32(append(b, byte(kind)), index)
	b = crypto.AppendBytes(b, data)
	return crypto.AppendU32(b, crc32.Checksum(b[at:], castagnoli))
}

// AppendHeader appends what a file begins with.
func AppendHeader(b []byte, h *Header) []byte {
	data := h.State.Append(append([]byte(nil), h.Cluster[:]...))
	data = crypto.AppendU32(data, uint32(len(h.Agreed)))
	for _, v := range h.Agreed {
		data = crypto.AppendString(crypto.AppendString(data, v.Name), v.Value)
	}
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

// newest returns the end of a chain, as much of it as fits into a header.
func newest(c trust.Chain) trust.Chain {
	size := 0
	for i, m := range slices.Backward(c) {
		if size += 4 + len(m.Append(nil)); size > trust.MaxChainBytes {
			return c[i+1:]
		}
	}
	return c
}

// AppendPiece appends a piece of the state.
func AppendPiece(b []byte, p *execution.Piece) []byte {
	return appendRecord(b, p.Component, p.Index, p.Data)
}

// AppendEnd appends what a complete file ends with.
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
		if h.Chain, err = trust.ReadChain(&r); err != nil {
			return nil, err
		}
	}
	return h, r.Done()
}
