package execution

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file defines the layout of the state on disk. A save updates all tables atomically, and records in
// tablePosition which batch the state belongs to. An incompatible change requires a new layoutVersion. Only the latest
// version is written, but all are read. In version 1, all bodies are in table 'i' and the position lists no segments.
// In version 2, the position has no epochs. Version 4 replaces the tables 'b' and 'v' with 'e'; see disk_rows.go.
//
//	key                     value
//	b u16 bucket            the bucket's entries, with digests in place of long values; omitted if empty
//	c u64 id                a client: its name, low, last execution and grant, if any
//	e u64 swept, u16 bucket the bucket's row in the save whose position has that value of swept
//	h u64 n                 a batch of the history, without its body
//	i u64 n                 the batch's body, unless the write-ahead log holds it
//	l u64 n                 the batch's link to the history tree; old data may lack it
//	p u64 id, u64 index     a page of the client's outcomes
//	r u64 n                 the results and events of a batch of the history; old data may lack them
//	s                       the position
//	s h                     the inventory of the history; old data may lack it
//	t u64 number            a piece of another state that is being fetched: that state's batch number (u64),
//	                        the component (u8), the bucket (u32), the digest and the piece
//	v u16 bucket, digest    a long value of the bucket, stored once even if several keys have it
const (
	tableBuckets  = 'b'
	tableClients  = 'c'
	tableRows     = 'e'
	tableHistory  = 'h'
	tableBodies   = 'i'
	tableLinks    = 'l'
	tablePages    = 'p'
	tableOutputs  = 'r'
	tablePosition = 's'
	tableFetched  = 't'
	tableValues   = 'v'

	layoutVersion = 4
	layoutBuckets = 3 // the last version without rows
	layoutPlain   = 2 // the last version without epochs
)

// Expendable lists the tables that a replica can afford to lose: the history and the fetched pieces.
var Expendable = []byte{tableHistory, tableBodies, tableFetched, tableOutputs, tableLinks}

func keyOf(b []byte, table byte, id uint64) []byte { return crypto.AppendU64(append(b[:0], table), id) }

// bucketKey returns the key prefix of bucket i in a table.
func bucketKey(table byte, i int) []byte {
	return crypto.AppendU16([]byte{table}, uint16(i))
}

func bucketOfKey(key []byte) int { return int(key[1])<<8 | int(key[2]) }

func pageKey(b []byte, id, index uint64) []byte {
	return crypto.AppendU64(keyOf(b, tablePages, id), index)
}

func scanTable(db StateStore, table byte, f func(key, value []byte) error) error {
	return db.Scan([]byte{table}, []byte{table + 1}, f)
}

// position identifies the state on disk, and holds the parts of it that are not in any other table.
type position struct {
	state    message.State
	frontier crypto.Frontier
	executed uint64
	nextID   uint64 // the highest id that has been assigned to a client
	swept    uint64 // the number of buckets that all saves have swept; 0 until a state is saved as rows
	epochs   epochs
	history  []span    // oldest first
	segments []segment // the log segments that the history refers to, in ascending order

	// These fields are stored in the inventory.
	counted   archive.Ranges // the batches whose sizes are included in the spans, even if they are damaged
	floor     uint64         // HistoryKeep leaves no room for the batches below this number
	withdrawn archive.Ranges // the value of saver.withdrawn when the position was saved
}

// segment identifies a segment of the write-ahead log that holds bodies of the history. last is the highest batch
// whose body it holds.
type segment struct{ number, last uint64 }

// useSegment records that the given segment holds the body of batch n.
func (p *position) useSegment(number, n uint64) {
	i, ok := slices.BinarySearchFunc(p.segments, number, func(s segment, number uint64) int {
		return cmp.Compare(s.number, number)
	})
	if !ok {
		p.segments = slices.Insert(p.segments, i, segment{number: number})
	}
	p.segments[i].last = max(p.segments[i].last, n)
}

// span is a range of batches in the history on disk. It may have gaps where a state transfer skipped batches.
type span struct {
	first, last uint64
	bytes       int64 // the approximate size
}

// put adds the position to a save, which makes it the state on disk once the save is committed.
func (p *position) put(out Save, c *Config) error {
	b := crypto.AppendU16(nil, layoutVersion)
	b = append(b, c.Cluster[:]...)
	b = p.state.Append(b)
	b = crypto.AppendBytes(b, appendFrontier(nil, &p.frontier))
	b = crypto.AppendU64(b, p.executed)
	b = crypto.AppendU64(b, uint64(c.ClientWindow)) // The layout of the pages depends on it.
	b = crypto.AppendU64(b, p.nextID)

	b = crypto.AppendU32(b, uint32(len(p.history)))
	for _, h := range p.history {
		b = crypto.AppendU64(crypto.AppendU64(b, h.first), h.last)
		b = crypto.AppendU64(b, uint64(h.bytes))
	}
	b = crypto.AppendU32(b, uint32(len(p.segments)))
	for _, s := range p.segments {
		b = crypto.AppendU64(crypto.AppendU64(b, s.number), s.last)
	}

	b = p.epochs.append(b)
	b = crypto.AppendU64(b, p.swept)

	d := c.Cluster.ValueDigest(b)
	return out.Put([]byte{tablePosition}, append(b, d[:]...))
}

// ErrDamaged is wrapped by the errors that report a damaged saved state.
var ErrDamaged = errors.New("it has been damaged since it was saved")

func damaged(format string, args ...any) error {
	return fmt.Errorf("execution: saved state: %w: %w", fmt.Errorf(format, args...), ErrDamaged)
}

// readPosition returns the position on disk, or nil if there is no state.
func readPosition(cfg *Config, db StateStore) (*position, error) {
	b, ok, err := db.Get([]byte{tablePosition})
	if err != nil {
		return nil, fmt.Errorf("execution: saved state: %w", err)
	}
	if !ok {
		return nil, nil
	}

	// The version and the cluster are checked before the digest. Otherwise the intact data of a newer release, or of
	// another cluster, could be reported as damaged.
	r := crypto.NewReader(b)
	version := r.U16()
	if version == 0 || version > layoutVersion {
		return nil, fmt.Errorf(
			"execution: the saved state has layout %d, but this server reads only layouts up to %d: "+
				"use the release that wrote it",
			version, layoutVersion)
	}
	if c := crypto.ClusterID(r.Digest()); c != cfg.Cluster {
		return nil, fmt.Errorf("execution: the saved state belongs to cluster %s, but this is cluster %s", c, cfg.Cluster)
	}
	end := len(b) - len(crypto.Digest{})
	if end < 0 || cfg.Cluster.ValueDigest(b[:end]) != crypto.Digest(b[end:]) {
		return nil, damaged("the record of the saved position is corrupt")
	}

	pos := &position{state: message.ReadState(&r)}
	peaks := r.Bytes()
	pos.executed = r.U64()
	window := r.U64()
	pos.nextID = r.U64()
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		pos.history = append(pos.history, span{first: r.U64(), last: r.U64(), bytes: int64(r.U64())})
	}

	if version > 1 {
		for n := r.U32(); n > 0 && r.Err() == nil; n-- {
			pos.segments = append(pos.segments, segment{number: r.U64(), last: r.U64()})
		}
	}
	if version > layoutPlain {
		if pos.epochs, err = readEpochs(&r); err != nil {
			return nil, damaged("position: %w", err)
		}
	}
	if version > layoutBuckets {
		pos.swept = r.U64()
	}
	r.Digest() // This digest has been verified above.
	if err := r.Done(); err != nil {
		return nil, damaged("position: %w", err)
	}

	if window != uint64(cfg.ClientWindow) {
		return nil, fmt.Errorf(
			"execution: the saved state has a client window of %d, but the configuration says %d: "+
				"restore the previous value on all replicas",
			window, cfg.ClientWindow)
	}
	if pos.frontier, err = parseFrontier(cfg.Cluster, pos.state.HistoryRoot, pos.state.HistorySize, peaks); err != nil {
		return nil, damaged("%w", err)
	}
	return pos, nil
}
