package signedanswer

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
)

const (
	// MaxPrefix is the length of the longest prefix that can be mirrored, in bytes.
	MaxPrefix = 1024
	// MaxLimit is the highest limit of a page of the state.
	MaxLimit = 1000
	// maxStart limits the key at which a page of the state begins, so that the question for it is not too large.
	maxStart = 2048
	// maxStatePage limits a page that cannot end where it should, because its keys are too much alike.
	maxStatePage = 66 << 20
)

// CheckPrefix returns an error if a prefix is too long.
func CheckPrefix(prefix string) error {
	if len(prefix) > MaxPrefix {
		return fmt.Errorf("the prefix has %d bytes, but the limit is %d", len(prefix), MaxPrefix)
	}
	return nil
}

// A Shape says what a page of the state with a limit holds.
type Shape uint8

// These are the shapes.
const (
	WithValues Shape = iota
	KeysOnly         // KeysOnly makes every value empty.
	OnlyStart        // OnlyStart selects the entry whose key is the query's Start, and no other.
)

// A StateQuery is the op of a question about a page of the state.
type StateQuery struct {
	After  feed.Cursor // After must be in the history, and the page must not be older.
	Prefix string
	Start  []byte // Start is the lowest key of the page. It begins with Prefix.

	// Limit is the number of entries after which the page ends, or 0 if it has none, and then no Shape either. The
	// previous release refuses a query with a limit.
	Limit int
	Shape Shape
}

// Op returns the query's encoding.
func (q *StateQuery) Op() []byte {
	op := crypto.AppendBytes(crypto.AppendString(crypto.AppendString(nil, q.After.String()), q.Prefix), q.Start)
	if q.Limit == 0 {
		return op
	}
	return append(crypto.AppendU32(op, uint32(q.Limit)), byte(q.Shape))
}

// ParseStateQuery is the inverse of StateQuery.Op.
func ParseStateQuery(op []byte) (q StateQuery, err error) {
	in := crypto.NewReader(op)
	after := in.Bytes()
	q.Prefix = string(in.Bytes())
	q.Start = in.Bytes()
	if in.Err() == nil && in.Len() > 0 {
		limit := in.U32()
		q.Shape = Shape(in.U8())
		if limit < 1 || limit > MaxLimit || q.Shape > OnlyStart {
			return q, fmt.Errorf("may end only with a limit from 1 to %d, and a shape from 0 to %d", MaxLimit, OnlyStart)
		}
		q.Limit = int(limit)
	}
	if in.Done() != nil || !bytes.HasPrefix(q.Start, []byte(q.Prefix)) {
		return q, errors.New("must be three byte strings: a position, a prefix, and a key that begins with that prefix")
	}

	if q.After, err = feed.ParseCursor(string(after)); err != nil {
		return q, err
	}
	return q, CheckPrefix(q.Prefix)
}

// HasLimit reports whether a question asks for a page of the state with a limit, as a get or a list does.
func HasLimit(subject pbftv1.Subject, op []byte) bool {
	if subject != pbftv1.Subject_SUBJECT_STATE {
		return false
	}
	q, err := ParseStateQuery(op)
	return err == nil && q.Limit > 0
}

// EncodeNoState returns the result for a query whose cursor is not known to be in the history.
func EncodeNoState() []byte { return []byte{pageOtherHistory} }

// EncodeState returns the result for the first of the entries, which must ascend, and be those of the state just before
// the cursor. Where the page ends depends only on the query and the entries, so all signers agree on it.
func EncodeState(q *StateQuery, at feed.Cursor, entries iter.Seq2[[]byte, []byte]) ([]byte, error) {
	var list, last, next []byte
	var count uint32
	for key, value := range entries {
		if q.Shape == OnlyStart && !bytes.Equal(key, q.Start) {
			break
		}
		if q.Shape == KeysOnly {
			value = nil
		}

		atLimit := q.Limit > 0 && int(count) >= q.Limit
		if atLimit || len(list) >= feed.PageBytes {
			if next = separator(last, key); next != nil {
				break
			}
		}
		if len(list)+len(key)+len(value) > maxStatePage {
			return nil, fmt.Errorf("too many keys begin with the same %d bytes, such as %.40q; shorten them", maxStart, key)
		}

		// A list of this size will probably fill a page. Growing it step by step would allocate five times as much.
		if len(list) >= feed.PageBytes/32 && cap(list) < feed.PageBytes {
			list = slices.Grow(list, feed.PageBytes)
		}
		list = crypto.AppendBytes(crypto.AppendBytes(list, key), value)
		last = append(last[:0], key...)
		count++
	}

	b := at.Stamp.Append(crypto.AppendU64([]byte{pageEntries}, at.Seen()))
	b = append(b, byte(min(len(next), 1)))
	return append(crypto.AppendU32(crypto.AppendBytes(b, next), count), list...), nil
}

// separator returns the shortest beginning of key that is greater than last, or nil if that exceeds maxStart.
func separator(last, key []byte) []byte {
	same := 0
	for same < len(last) && last[same] == key[same] {
		same++
	}
	if same >= maxStart {
		return nil
	}
	return bytes.Clone(key[:same+1])
}

// A StatePage holds all entries from a query's Start up to Next, in ascending order.
type StatePage struct {
	At      feed.Cursor // At follows the batch whose state the page shows.
	Next    []byte      // Next is the Start of the following page, or nil if there is none.
	Entries iter.Seq2[[]byte, []byte]
}

// DecodeState decodes the result for a query. The page aliases it. If the query's cursor is not in the history, the
// error is feed.ErrOtherHistory.
func DecodeState(result []byte, q *StateQuery) (p StatePage, err error) {
	in := crypto.NewReader(result)
	state := in.U8()
	if state == pageOtherHistory {
		return p, feed.OtherHistory(q.After)
	}

	p.At = feed.Cursor{Position: feed.Position{Batch: in.U64() + 1}, Stamp: feed.ReadStamp(&in)}
	more := in.U8() != 0
	if next := in.Bytes(); more {
		p.Next = next
	}

	count := in.U32()
	list := in
	p.Entries = func(yield func(key, value []byte) bool) {
		rest := list
		for range count {
			if !yield(rest.Bytes(), rest.Bytes()) {
				return
			}
		}
	}

	for i := uint32(0); i < count && in.Err() == nil; i++ {
		in.Bytes()
		in.Bytes()
	}
	stalls := more && bytes.Compare(p.Next, q.Start) <= 0
	if state != pageEntries || in.Done() != nil || stalls {
		return StatePage{}, errors.New("a page of the state is malformed")
	}
	return p, nil
}
