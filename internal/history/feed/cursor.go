package feed

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
)

// A restore, or a seal that has lost batches, uses batch numbers again. A position alone therefore does not say where a
// follower is, and a cursor adds a description of the last batch that the follower has seen.

// An Era names the cluster and the epoch that have executed a batch. A restore changes the former, and a seal the
// latter. The zero value means that they are unknown.
type Era uint64

// EraOf returns the era of an epoch. A part of the id suffices, because no faulty replica can choose it.
func EraOf(c crypto.ClusterID, epoch uint64) Era {
	return Era(binary.BigEndian.Uint32(c[:]))<<32 | Era(uint32(epoch))
}

// SameCluster reports whether two eras belong to one cluster.
func (e Era) SameCluster(o Era) bool { return e>>32 == o>>32 }

// IsBefore reports whether an era's epoch is earlier than the given one.
func IsBefore(e Era, epoch uint64) bool { return uint32(e) < uint32(epoch) }

// A Stamp describes a batch. Its time tells two histories apart if they have the same era, as when a cluster has begun
// again from nothing. It is 0 if it is unknown.
type Stamp struct {
	Era    Era
	TimeUS int64
}

// StampSize is the size of an encoded stamp, in bytes.
const StampSize = 16

// Append appends the stamp's encoding.
func (s Stamp) Append(b []byte) []byte {
	return crypto.AppendU64(crypto.AppendU64(b, uint64(s.Era)), uint64(s.TimeUS))
}

// ReadStamp decodes a stamp.
func ReadStamp(in *crypto.Reader) Stamp { return Stamp{Era: Era(in.U64()), TimeUS: int64(in.U64())} }

// Matches reports whether two stamps may describe the same batch.
func (s Stamp) Matches(o Stamp) bool {
	sameTime := s.TimeUS == o.TimeUS || s.TimeUS == 0 || o.TimeUS == 0
	return s.Era == o.Era && sameTime
}

// Seen returns the last batch of which a follower at p has seen anything, or 0.
func (p Position) Seen() uint64 {
	if p.Index > 0 || p.Batch == 0 {
		return p.Batch
	}
	return p.Batch - 1
}

// A Cursor is a position that names its history. If its stamp is zero, it is plain, and if the stamp has only a time,
// it is dated.
type Cursor struct {
	Position
	Stamp Stamp // Stamp describes the batch that Position.Seen returns.
}

// Stamped reports whether the cursor describes the last batch that its follower has seen.
func (c Cursor) Stamped() bool { return c.Stamp.Era != 0 }

// String returns the position, followed by any stamp in the form "12.3@0a1b...".
func (c Cursor) String() string {
	b := make([]byte, 0, 64)
	b = append(strconv.AppendUint(b, c.Batch, 10), '.')
	b = strconv.AppendUint(b, uint64(c.Index), 10)
	if !c.isPlain() {
		var stamp [StampSize]byte
		b = hex.AppendEncode(append(b, '@'), c.Stamp.Append(stamp[:0]))
	}
	return string(b)
}

// Now is what callers write in place of a cursor to get only the entries that are still to come.
const Now = "now"

// ParseCursor parses the result of Cursor.String, or whatever ParsePosition accepts.
func ParseCursor(text string) (Cursor, error) {
	positionText, stampText, _ := strings.Cut(strings.TrimSpace(text), "@")
	position, err := ParsePosition(positionText)
	if err != nil || stampText == "" {
		return Cursor{Position: position}, err
	}

	stamp, err := hex.DecodeString(stampText)
	if err != nil || len(stamp) != StampSize {
		return Cursor{}, fmt.Errorf("a position must have %d hexadecimal digits after the @, as in the field resume, "+
			"got %.80q", 2*StampSize, text)
	}
	return Cursor{Position: position, Stamp: ReadStamp(new(crypto.NewReader(stamp)))}, nil
}

// Stamp returns the stamp of the entry's batch.
func (e *Entry) Stamp() Stamp {
	if e.Era == 0 {
		return Stamp{}
	}
	return Stamp{Era: e.Era, TimeUS: e.TimeUS}
}

// Resume returns the cursor that follows the entry.
func (e *Entry) Resume() Cursor { return Cursor{Position: e.Next(), Stamp: e.Stamp()} }

// Resume returns the cursor that follows the page.
func (p *Page) Resume() Cursor { return Cursor{Position: p.Next, Stamp: p.Stamp} }

// A Standing says how a cursor relates to a history.
type Standing int

// These are the standings.
const (
	Within  Standing = iota // The history has the batch that the cursor names.
	Trimmed                 // The history no longer tells.
	Foreign                 // The history has another batch of that number, other results for it, or none yet.
)

// GapAt returns the page for a follower whose cursor is Trimmed. Even if the next batch is at hand, it may not be the
// one that follows what the follower has seen, so the follower must be told of a gap.
func GapAt(p Position) Page { return Page{From: p, Next: Position{Batch: p.Batch + 1}, Gap: true} }

// SealedAt is like GapAt, for changes that precede the seal which began an era. It is the only gap with an era.
func SealedAt(p Position, era Era) Page {
	page := GapAt(p)
	page.Stamp.Era = era
	return page
}

// ErrOtherHistory matches the error for a cursor that is Foreign.
var ErrOtherHistory = errors.New("belongs to another history")

// OtherHistory returns that error.
func OtherHistory(c Cursor) error {
	return fmt.Errorf("position %v %w: the cluster has since been restored from a backup, or sealed with a loss of "+
		"batches or a change of their results; rebuild what you have derived from the feed, and follow it from "+
		"the beginning", c, ErrOtherHistory)
}
