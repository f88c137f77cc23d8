package signedanswer

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// These are the states of a page.
const (
	pageEntries byte = iota
	pageGap
	pageNothingNew
	pageOtherHistory
)

// A PageQuery is the op of a question about a page of a feed.
type PageQuery struct {
	From    feed.Cursor
	Prefix  string // Prefix selects changes, or events.
	Stamped bool   // Stamped is set if the page is to end with its stamp.
}

// PageOp returns the op of a question about the changes or the events with a prefix.
func PageOp(from feed.Cursor, prefix string) []byte {
	cursor := from.String()
	if from.Stamp == (feed.Stamp{}) {
		cursor += "@"
	}
	return []byte(cursor + " " + prefix)
}

// ParsePageQuery decodes the op of a question whose subject is one of Feeds.
func ParsePageQuery(subject pbftv1.Subject, op []byte) (q PageQuery, err error) {
	from := string(op)
	cursor, prefix, _ := strings.Cut(from, " ")
	changes := subject == pbftv1.Subject_SUBJECT_CHANGES
	q.Stamped = changes || strings.Contains(from, "@")

	// A topic follows only a cursor, because a plain position may be surrounded by spaces.
	if changes || (subject == pbftv1.Subject_SUBJECT_EVENTS && strings.Contains(cursor, "@")) {
		from = cursor
		q.Prefix = prefix
	}

	if q.From, err = feed.ParseCursor(from); err != nil {
		return q, err
	}
	q.From.Position = q.From.Start()
	return q, CheckPrefix(q.Prefix)
}

// EncodeStamped returns the result for a whole page, with its stamp.
func EncodeStamped(p feed.Page) []byte { return p.Stamp.Append(EncodePage(p, p.Next)) }

// EncodeNow returns the result that gives the end of the feeds. It says that nothing is newer, so it needs a quorum.
func EncodeNow(c feed.Cursor) []byte {
	return EncodeStamped(feed.Page{From: c.Position, Next: c.Position, Stamp: c.Stamp})
}

// stateOf maps each standing to the state of the page that reports it.
var stateOf = []byte{feed.Within: pageEntries, feed.Trimmed: pageGap, feed.Foreign: pageOtherHistory}

// EncodeStanding returns the result that gives the standing of a cursor.
func EncodeStanding(c feed.Cursor, s feed.Standing) []byte {
	b := EncodeNow(c)
	b[0] = stateOf[s]
	return b
}

// EncodeReused returns the result that refuses a dated cursor. It has the limit in place of the cursor.
func EncodeReused(e *feed.ReusedError) []byte { return EncodeStanding(e.Limit, feed.Foreign) }

// DecodeReused returns the error that such a result describes.
func DecodeReused(result []byte, at feed.Position) error {
	in := crypto.NewReader(result)
	in.U8()
	limit := feed.Position{Batch: in.U64(), Index: in.U32()}
	in.U32()
	stamp := feed.ReadStamp(&in)
	if err := in.Done(); err != nil {
		return fmt.Errorf("decoding the refusal of position %v: %w", at, err)
	}
	return &feed.ReusedError{At: at, Limit: feed.Cursor{Position: limit, Stamp: stamp}}
}

// DecodeStanding returns the standing that a result of SUBJECT_POSITION or SUBJECT_STATE reports for its cursor.
func DecodeStanding(result []byte) (feed.Standing, error) {
	if len(result) == 0 || !slices.Contains(stateOf, result[0]) {
		return 0, errors.New("the answer does not say whether the position is in this history")
	}
	return feed.Standing(slices.Index(stateOf, result[0])), nil
}

// DecodePage decodes a page that begins at the given cursor, with or without its stamp. If the page says that the
// cursor is foreign, the error is feed.ErrOtherHistory.
func DecodePage(result []byte, from feed.Cursor) (feed.Page, error) {
	in := crypto.NewReader(result)
	state := in.U8()
	p := feed.Page{From: from.Position, Next: feed.Position{Batch: in.U64(), Index: in.U32()}, Gap: state == pageGap}
	count := in.U32()
	switch {
	case state == pageOtherHistory:
		return feed.Page{}, feed.OtherHistory(from)
	case state > pageOtherHistory || count > feed.MaxEntries:
		return feed.Page{}, fmt.Errorf("a page cannot have the state %d and %d entries", state, count)
	}

	p.Entries = make([]feed.Entry, count)
	for i := range p.Entries {
		p.Entries[i] = readEntry(&in)
	}

	if in.Len() > 0 {
		p.Stamp = feed.ReadStamp(&in)
	}
	for i := range p.Entries {
		p.Entries[i].Era = p.Stamp.Era
	}
	return p, in.Done()
}

func readEntry(in *crypto.Reader) feed.Entry {
	e := feed.Entry{
		Position: feed.Position{Batch: in.U64(), Index: in.U32()}, TimeUS: int64(in.U64()),
		Client: string(in.Bytes()), Number: in.U64(), Op: in.Bytes(), Topic: string(in.Bytes()), Value: in.Bytes(),
		NoResult: in.U8() != 0, Size: in.U64(),
	}
	if e.Size > 0 {
		e.Digest = in.Digest()
	}
	return e
}

// EncodePage returns the result for the part of a page that precedes the position until. It cuts a page only
// between batches, or a faulty replica could lead a follower through endless empty positions. A page that is full ends
// at the same position everywhere.
func EncodePage(p feed.Page, until feed.Position) []byte {
	if until.Index == 0 && p.From.Before(until) && until.Before(p.Next) {
		beyond := len(p.Since(until).Entries)
		p.Entries = p.Entries[:len(p.Entries)-beyond]
		p.Next = until
	}

	b := slices.Grow([]byte{pageEntries}, p.Bytes())
	if p.Gap {
		b[0] = pageGap
	} else if p.Next == p.From {
		b[0] = pageNothingNew
	}
	b = crypto.AppendU32(crypto.AppendU32(crypto.AppendU64(b, p.Next.Batch), p.Next.Index), uint32(len(p.Entries)))

	for i := range p.Entries {
		e := &p.Entries[i]
		noResult := byte(0)
		if e.NoResult {
			noResult = 1
		}
		b = crypto.AppendU64(crypto.AppendU32(crypto.AppendU64(b, e.Batch), e.Index), uint64(e.TimeUS))
		b = crypto.AppendBytes(crypto.AppendU64(crypto.AppendString(b, e.Client), e.Number), e.Op)
		b = crypto.AppendBytes(crypto.AppendString(b, e.Topic), e.Value)
		b = crypto.AppendU64(append(b, noResult), e.Size)
		if e.Size > 0 {
			b = append(b, e.Digest[:]...)
		}
	}
	return b
}
