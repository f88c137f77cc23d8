// Package feed defines what the followers of a cluster receive, and when they may believe it.
//
// A feed is a sequence of entries that is derived from the executed batches, so it is the same at all correct
// replicas, although each of them may have lost different parts of it. A replica sends its copy as a series of
// pages. A [Merger] compares the pages of all voters, and passes on only what f+1 of them confirm.
package feed

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

// A Kind identifies a feed. Its values are those of pbft.v1.Feed.
type Kind int32

// These are the feeds.
const (
	Log     Kind = 1 // the executed operations, with their results
	Events  Kind = 2 // the events that the application has emitted
	Heads   Kind = 3 // no entries, so that pages report only how far execution has progressed
	Changes Kind = 4 // the puts and deletes of the application's keys
)

// These are the topics of changes.
const (
	Put    = "put"
	Delete = "delete"
)

// A Selection is the part of a feed that a follower wants.
type Selection struct {
	Kind   Kind
	Prefix string // Prefix selects events by their topics, and changes by their keys.

	// Awaited is an executed batch that the follower is waiting to reach, or 0. Up to there, no page is held back.
	Awaited uint64
}

// QuietPeriod is how long a replica holds back a page that has none of the selected entries.
const QuietPeriod = time.Second

// IsNarrow reports whether the selection is one for which pages are held back, and which a hub gets in signed pages.
func (s Selection) IsNarrow() bool { return s.Kind == Changes || s.Prefix != "" }

// A Position is a place in a feed: a batch, and an index among that batch's entries.
type Position struct {
	Batch uint64
	Index uint32
}

// First is the first position of every feed.
var First = Position{Batch: 1}

// Start returns the position at which a follower begins if it asks for p. There is no batch 0.
func (p Position) Start() Position {
	if p.Batch == 0 {
		return First
	}
	return p
}

// Next returns the position that follows an entry at p.
func (p Position) Next() Position { return Position{Batch: p.Batch, Index: p.Index + 1} }

// Compare returns -1, 0 or 1, depending on whether p is before, at or after o.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Batch, o.Batch), cmp.Compare(p.Index, o.Index))
}

// Before reports whether p is before o.
func (p Position) Before(o Position) bool { return p.Compare(o) < 0 }

// String returns the position in the form "12.3".
func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Batch, p.Index) }

// ParsePosition parses the result of Position.String, or a batch number alone.
func ParsePosition(text string) (Position, error) {
	batchText, indexText, dotted := strings.Cut(strings.TrimSpace(text), ".")
	if !dotted {
		indexText = "0"
	}
	batch, batchErr := strconv.ParseUint(batchText, 10, 64)
	index, indexErr := strconv.ParseUint(indexText, 10, 32)
	if batchErr != nil || indexErr != nil {
		return Position{}, fmt.Errorf("a position must be a batch number such as 12, "+
			"or a batch number and an index such as 12.3, got %.40q", text)
	}
	return Position{Batch: batch, Index: uint32(index)}, nil
}

// An Entry is an executed operation, an event or a change.
type Entry struct {
	Position
	TimeUS int64 // TimeUS is the agreed time of the batch.
	Era    Era   // Era is that of the entry's page.

	// Client, Number and Op describe an operation, and Topic describes an event. A change has its key in Op.
	Client string
	Number uint64
	Op     []byte
	Topic  string

	// Value is the operation's result or the event's data. If that is too large, Size and Digest are set instead. The
	// value of a put is always whole.
	Value  []byte
	Size   uint64
	Digest crypto.Digest

	// NoResult is set if the operation's result is not known.
	NoResult bool
}

// entryOverhead is the approximate size of an entry without its variable parts, in bytes.
const entryOverhead = 192

// Bytes returns the approximate size of the entry, in bytes.
func (e *Entry) Bytes() int {
	return entryOverhead + len(e.Client) + len(e.Op) + len(e.Topic) + len(e.Value)
}

// LabelOf returns what a prefix selects: the key of a change, or the topic of an event.
func LabelOf(kind Kind, e *Entry) []byte {
	if kind == Changes {
		return e.Op
	}
	return []byte(e.Topic)
}

// isEvent reports whether the entry is an event or a change. An operation always has a client.
func (e *Entry) isEvent() bool { return e.Client == "" }

// sameSubject reports whether two entries are equal, apart from their values.
func (e *Entry) sameSubject(o *Entry) bool {
	return e.Position == o.Position && e.TimeUS == o.TimeUS && e.Client == o.Client && e.Number == o.Number &&
		e.Topic == o.Topic && bytes.Equal(e.Op, o.Op)
}

// sameValue reports whether both entries have a value, and the values are equal.
func (e *Entry) sameValue(o *Entry) bool {
	return !e.NoResult && !o.NoResult && e.Size == o.Size && e.Digest == o.Digest && bytes.Equal(e.Value, o.Value)
}

// A page is complete once it has reached PageBytes, so it never has more than MaxEntries entries. A replica also ends
// a page after MaxBatches batches, so that a follower who is far behind never holds up execution for long.
const (
	PageBytes  = 512 << 10
	MaxEntries = PageBytes/entryOverhead + 1
	MaxBatches = 512
)

// A Page holds all entries from the position From up to, but not including, Next. If Gap is set, those entries are
// not known, and Next is the start of a batch. A page must not be modified once it has been passed on.
type Page struct {
	From, Next Position
	Entries    []Entry
	Gap        bool

	// Stamp is that of the cursor at Next. All batches of a page have its era. A gap has no era, unless SealedAt has
	// made it, but its end may be dated.
	Stamp Stamp
}

// Bytes returns the approximate size of the page, in bytes.
func (p *Page) Bytes() int {
	size := entryOverhead
	for i := range p.Entries {
		size += p.Entries[i].Bytes()
	}
	return size
}

// complete reports whether the page has all its entries and all their results.
func (p *Page) complete() bool {
	return !p.Gap && !slices.ContainsFunc(p.Entries, func(e Entry) bool { return e.NoResult })
}

// Since returns the part of the page that begins at a position between From and Next.
func (p Page) Since(from Position) Page {
	for len(p.Entries) > 0 && p.Entries[0].Before(from) {
		p.Entries = p.Entries[1:]
	}
	p.From = from
	return p
}

// WithPrefix returns the page without the changes whose keys, or the events whose topics, do not begin with prefix.
func (p Page) WithPrefix(kind Kind, prefix string) Page {
	if prefix == "" {
		return p
	}

	all := p.Entries
	p.Entries = nil
	for i := range all {
		if bytes.HasPrefix(LabelOf(kind, &all[i]), []byte(prefix)) {
			p.Entries = append(p.Entries, all[i])
		}
	}
	return p
}

// Check returns an error unless the page covers at least one position, and its entries are in order and in range.
func (p *Page) Check() error {
	switch {
	case !p.From.Before(p.Next):
		return fmt.Errorf("a page must end after it begins, but this one runs from %v to %v", p.From, p.Next)
	case p.Gap && (len(p.Entries) > 0 || p.Next.Index != 0):
		return errors.New("a gap must have no entries, and must end at the start of a batch")
	}
	for i := range p.Entries {
		at := p.Entries[i].Position
		if at.Before(p.From) || !at.Before(p.Next) || (i > 0 && !p.Entries[i-1].Before(at)) {
			return fmt.Errorf("the entry at %v is out of order in the page from %v to %v", at, p.From, p.Next)
		}
	}
	return nil
}
