package mirror

import (
	"context"
	"errors"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// This file reads entries directly, with the first two questions of a mirror (docs/internals/mirror.md). A quorum signs
// the current position, and the page is never older than that, so the read is linearizable.

// An Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
}

// A Range selects a page of entries.
type Range struct {
	Prefix string // Prefix must have passed signedanswer.CheckPrefix.
	After  string // After is the key after which the page begins, or "" for the first page.
	Limit  int    // Limit is between 1 and signedanswer.MaxLimit.
	Values bool
}

// A Page holds entries in ascending order.
type Page struct {
	Entries []Entry
	More    bool
	Batch   uint64         // Batch is the one whose state the page shows.
	Answer  *pbftv1.Answer // Answer is what the replicas have signed.
}

// Get returns a page that has the entry with the given key, or none. The key must have passed
// signedanswer.CheckPrefix.
func Get(ctx context.Context, src Asker, key string) (Page, error) {
	q := signedanswer.StateQuery{Prefix: key, Start: []byte(key), Limit: 1, Shape: signedanswer.OnlyStart}
	page, err := read(ctx, src, q)

	// A page without a limit also has the keys that follow this one.
	if len(page.Entries) > 0 && page.Entries[0].Key != key {
		page.Entries = nil
	}
	page.More = false
	return page, err
}

// ReadPage returns the first entries of a range.
func ReadPage(ctx context.Context, src Asker, r Range) (Page, error) {
	q := signedanswer.StateQuery{Prefix: r.Prefix, Start: []byte(r.Prefix), Limit: r.Limit}
	if !r.Values {
		q.Shape = signedanswer.KeysOnly
	}

	switch {
	case r.After == "" || r.After < r.Prefix:
	case strings.HasPrefix(r.After, r.Prefix):
		q.Start = append([]byte(r.After), 0) // This is the smallest key that follows.
	default:
		// All keys with the prefix come earlier. The cluster is asked all the same, for its batch and the caller's right.
		page, err := Get(ctx, src, r.Prefix)
		page.Entries = nil
		return page, err
	}

	// A program can store the empty key. A page must not end with that, or the next one would be the first again.
	page, err := read(ctx, src, q)
	if page.More && page.Entries[len(page.Entries)-1].Key == "" {
		q.Limit++
		return read(ctx, src, q)
	}
	return page, err
}

// read answers a query with a limit as of now.
func read(ctx context.Context, src Asker, q signedanswer.StateQuery) (Page, error) {
	for pauses := Pauses(); ; {
		var err error
		if q.After, _, err = Now(ctx, src); err != nil {
			return Page{}, err
		}

		// A seal between the two questions may have dropped the position.
		page, err := readAfter(ctx, src, q)
		if !errors.Is(err, feed.ErrOtherHistory) {
			return page, err
		}
		if !pauses.Sleep(ctx) {
			return Page{}, ctx.Err()
		}
	}
}

// readAfter answers a query with a limit, even if the replicas know no limits.
func readAfter(ctx context.Context, src Asker, q signedanswer.StateQuery) (Page, error) {
	answer, err := src.Ask(ctx, pbftv1.Subject_SUBJECT_STATE, q.Op())
	if err != nil && ctx.Err() == nil {
		// The previous release refuses the limit. Any other refusal recurs.
		unlimited := signedanswer.StateQuery{After: q.After, Prefix: q.Prefix, Start: q.Start}
		answer, err = src.Ask(ctx, pbftv1.Subject_SUBJECT_STATE, unlimited.Op())
	}
	if err != nil {
		return Page{}, err
	}

	signed, err := signedanswer.DecodeState(answer.GetResult(), &q)
	if err != nil {
		return Page{}, err
	}

	page := Page{Batch: signed.At.Seen(), Answer: answer}
	for key, value := range signed.Entries {
		if len(page.Entries) == q.Limit {
			page.More = true
			break
		}

		// A value that the caller keeps must not hold the whole page in memory.
		entry := Entry{Key: string(key)}
		if q.Shape != signedanswer.KeysOnly {
			entry.Value = append([]byte{}, value...)
		}
		page.Entries = append(page.Entries, entry)
	}

	page.More = page.More || (signed.Next != nil && len(page.Entries) > 0)
	return page, nil
}
