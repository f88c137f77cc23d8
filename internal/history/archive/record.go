// Package archive defines the form in which executed batches travel between replicas and into backups, and decides
// which of them to believe. docs/internals/history-format.md explains the rules and the bytes.
//
// A [Record] consists of several parts, any of which its holder may lack. There are two reasons to believe a part: f+1
// voters report the same [Marks] for it, or a [Prover] links it to the history tree, which every checkpoint certifies.
package archive

import (
	"fmt"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Part is a part of a record that can be held, lost and confirmed on its own.
type Part int

// The parts of a record. The others are of no use without the first.
const (
	Batch   Part = iota // the requests, their outcomes and the agreed time
	Results             // the application's results
	Events              // the application's events
	Proof               // the link to the history tree
	NumParts
)

// Parts is a set of parts.
type Parts uint8

// Whole is the set of all parts.
const Whole Parts = 1<<NumParts - 1

// Has reports whether p is in the set.
func (s Parts) Has(p Part) bool { return s&(1<<p) != 0 }

// With returns the set with p added.
func (s Parts) With(p Part) Parts { return s | 1<<p }

const (
	// MaxOutputs is the largest total size of the results and events in a record, in bytes. Larger ones do not travel.
	MaxOutputs = 64 << 20
	// MaxRecord is the largest size of an encoded record, in bytes.
	MaxRecord = MaxOutputs + 80<<20

	tagPart crypto.Tag = "pbft1/part\x00"
)

// A Record is an executed batch. All correct replicas have the same bytes for each part.
type Record struct {
	Parts Parts // Parts says which of the fields below are known. It always has Batch.

	// Cluster is the cluster that executed the batch, which is a former one if the batch precedes a restore.
	Cluster  crypto.ClusterID
	Header   message.Header
	Null     bool // Null is set for a null batch, whose header has only an epoch and a number.
	TimeUS   int64
	Body     []byte
	Outcomes []byte // Outcomes has one byte for each request; see Outcome.

	Results []byte // Results lists the result of each executed operation; see Values.
	Events  []byte // Events lists the topic and the data of each event.

	// Link is nil if it is unknown. If it is set although Parts lacks Proof, it is only a guess.
	Link *Link
}

// Digest returns the digest under which the batch was ordered.
func (r *Record) Digest() crypto.Digest {
	if r.Null {
		return r.Cluster.NullDigest(r.Header.Epoch, r.Header.N)
	}
	return r.Header.Digest(r.Cluster)
}

// Size returns roughly the size of the record's encoding, in bytes.
func (r *Record) Size() int {
	size := 128 + len(r.Body) + len(r.Outcomes) + len(r.Results) + len(r.Events)
	if r.Link != nil {
		size += r.Link.Size()
	}
	return size
}

// Parse checks the body against the header, and returns the batch, or nil for a null batch. Part digests cover the body
// only through the header, so no record may be believed until Parse has succeeded.
func (r *Record) Parse() (*message.Batch, error) {
	h := r.Header
	switch {
	case len(r.Outcomes) != int(h.Count):
		return nil, fmt.Errorf("batch %d has %d requests and %d outcomes", h.N, h.Count, len(r.Outcomes))
	case !r.Null:
		limits := message.Limits{MaxBatch: math.MaxInt, MaxBatchBytes: math.MaxInt, Past: true}
		return message.ParseBatch(r.Cluster, limits, h, r.Body)
	case h != message.Header{Epoch: h.Epoch, N: h.N} || len(r.Body)+len(r.Results)+len(r.Events) > 0:
		return nil, fmt.Errorf("batch %d is a null batch, but is not empty", h.N)
	}
	return nil, nil
}

// Keep removes all parts but the given ones, and any guessed link.
func (r *Record) Keep(parts Parts) {
	r.Parts &= parts
	if !r.Parts.Has(Results) {
		r.Results = nil
	}
	if !r.Parts.Has(Events) {
		r.Events = nil
	}
	if !r.Parts.Has(Proof) {
		r.Link = nil
	}
}

// Marks holds the part digests of a record, with the zero digest for a part that the record lacks. They have nothing to
// do with a mirror's mark.
type Marks [NumParts]crypto.Digest

// Marks returns the record's part digests. It does not need the body.
func (r *Record) Marks() (m Marks) {
	digest := r.Digest()
	hash := func(p Part, data ...[]byte) {
		if r.Parts.Has(p) {
			m[p] = r.Cluster.Hash(tagPart, append([][]byte{{byte(p)}, digest[:]}, data...)...)
		}
	}
	hash(Batch, crypto.AppendU64(nil, uint64(r.TimeUS)), r.Outcomes)
	hash(Results, r.Results)
	hash(Events, r.Events)
	if r.Link != nil {
		hash(Proof, r.Link.Append(nil))
	}
	return m
}

// These flags share the first byte of an encoded record with its parts.
const (
	flagNull = 1 << (NumParts + iota)
	flagLink
	flagFormer
	flagUnknown
)

// Append appends the record's encoding, which names its cluster only if that is not the given one.
func (r *Record) Append(b []byte, cluster crypto.ClusterID) []byte {
	at := len(b)
	b = append(b, byte(r.Parts))
	if r.Null {
		b[at] |= flagNull
	}
	if r.Cluster != cluster {
		b[at] |= flagFormer
		b = append(b, r.Cluster[:]...)
	}
	b = crypto.AppendU64(r.Header.Append(b), uint64(r.TimeUS))
	for _, field := range [][]byte{r.Body, r.Outcomes, r.Results, r.Events} {
		b = crypto.AppendBytes(b, field)
	}
	if r.Link != nil {
		b[at] |= flagLink
		b = r.Link.Append(b)
	}
	return b
}

// ReadRecord decodes a record that Append has encoded. The record aliases the reader's memory.
func ReadRecord(in *crypto.Reader, cluster crypto.ClusterID) (*Record, error) {
	flags := in.U8()
	r := &Record{Parts: Parts(flags) & Whole, Null: flags&flagNull != 0, Cluster: cluster}
	if flags&flagFormer != 0 {
		r.Cluster = crypto.ClusterID(in.Digest())
	}

	r.Header = message.ReadHeader(in)
	r.TimeUS = int64(in.U64())
	r.Body = in.Bytes()
	r.Outcomes = in.Bytes()
	r.Results = in.Bytes()
	r.Events = in.Bytes()
	if flags&flagLink != 0 {
		r.Link = ReadLink(in, r.Header.N)
	}

	switch {
	case in.Err() != nil:
		return nil, fmt.Errorf("the record of a batch is cut short: %w", in.Err())
	case r.Header.N == 0, !r.Parts.Has(Batch), flags >= flagUnknown, flags&flagFormer != 0 && r.Cluster == cluster,
		!r.Parts.Has(Results) && len(r.Results) > 0, !r.Parts.Has(Events) && len(r.Events) > 0,
		r.Parts.Has(Proof) && r.Link == nil:
		return nil, fmt.Errorf("the record of batch %d is malformed", r.Header.N)
	}
	return r, nil
}
