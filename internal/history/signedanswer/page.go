package signedanswer

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// These are the states of a page.
const (
	pageEntries byte = iota
	pageGap
	pageNothingNew
)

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
