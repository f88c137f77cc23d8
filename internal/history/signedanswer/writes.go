package signedanswer

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// A WritesQuery is the op of a question about the writes of a key.
type WritesQuery struct {
	From feed.Cursor
	Last uint64 // Last is the batch with which the search ends.
	Key  []byte
}

// Op returns the query's encoding.
func (q WritesQuery) Op() []byte { return fmt.Appendf(nil, "%v %d %s", q.From, q.Last, q.Key) }

// ParseWritesQuery is the inverse of WritesQuery.Op.
func ParseWritesQuery(op []byte) (q WritesQuery, err error) {
	fields := bytes.SplitN(op, []byte(" "), 3)
	if len(fields) < 3 {
		return q, errors.New("must have a position, a batch and a key, with a space between them")
	}

	if q.From, err = feed.ParseCursor(string(fields[0])); err != nil {
		return q, err
	}
	if q.Last, err = strconv.ParseUint(string(fields[1]), 10, 63); err != nil {
		return q, fmt.Errorf("the last batch must be a number, got %.40q", fields[1])
	}

	q.From.Position = q.From.Start()
	q.Key = fields[2]
	return q, CheckKey(q.Key)
}

// CheckKey returns an error if no application could have stored a key. A program may store the empty one.
func CheckKey(key []byte) error {
	if len(key) > kvop.MaxKey {
		return fmt.Errorf("the key has %d bytes, but the limit is %d", len(key), kvop.MaxKey)
	}
	return nil
}

// WritesGap returns the position at which the gap ends that an answer of SUBJECT_WRITES reports. It reports false for
// any other answer.
func WritesGap(a *pbftv1.Answer) (end feed.Position, isGap bool) {
	if a.GetSubject() != pbftv1.Subject_SUBJECT_WRITES || !bytes.HasPrefix(a.GetResult(), []byte{pageGap}) {
		return end, false
	}
	page, err := DecodePage(a.GetResult(), feed.Cursor{})
	return page.Next, err == nil
}
