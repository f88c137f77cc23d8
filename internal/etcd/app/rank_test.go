package app

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func TestACursorSurvivesLargeValuesAndLaterWrites(t *testing.T) {
	l := newLab(t).upgrade()
	var at op.Position
	for i, key := range "abcdefg" { // A page has room for two of these values.
		at = op.After(l.do(request(put(string(key), bytes.Repeat([]byte{byte(i % 3)}, 400<<10), 0))).Revision)
	}
	q := op.Request{Kind: op.Range, Span: everything, Limit: 3, Order: op.Order{By: op.ByValue, Descending: true}}
	got := ""
	for rest := (&op.Rest{Best: []byte{0}}); rest != nil && len(got) < 20; got += "." {
		page := &op.Op{Kind: op.KindPage, At: at, Request: q, Best: append([]byte{op.CursorMark}, rest.Best...)}
		for page != nil {
			page.Extended = true
			r := l.read(page).Response
			for _, pair := range r.Pairs {
				got += string(pair.Key)
				l.do(request(put(string(pair.Key), nil, 0)))
			}
			rest, page = r.Rest, r.NextPage(&page.Request)
		}
	}
	if want := "cfb.ead.g."; got != want {
		t.Errorf("the passes returned %q, want %q", got, want)
	}
}

func TestAPageWithAnInvalidCursorIsRefused(t *testing.T) {
	l := newLab(t).upgrade()
	l.do(request(put("a", nil, 0)))
	for _, c := range []struct {
		cursor []byte
		limit  int64
		by     uint8
	}{{nil, 1, op.ByMod}, {[]byte{1}, 1, op.ByMod}, {[]byte{0}, 0, op.ByMod}, {[]byte{0}, 1, op.ByKey}} {
		l.expect(op.ErrMalformed, &op.Op{
			Kind: op.KindPage, Extended: true, At: op.After(2), Best: append([]byte{op.CursorMark}, c.cursor...),
			Request: op.Request{Kind: op.Range, Span: everything, Limit: c.limit, Order: op.Order{By: c.by}},
		})
	}
}

func TestAPageOfContrastsIsBoundedAndChecksItsReferences(t *testing.T) {
	l, value := newLab(t).upgrade().divide(4<<20), make([]byte, 1<<20)
	l.as("north").do(request(put("n/a", value, 0)))
	at := op.After(l.as("south").do(request(put("s/a", append(value, 'x'), 0))).Revision)
	q := op.Request{Kind: op.Range, Span: everything, Abridged: true}
	pairs := l.read(extended(q)).Response.Pairs
	north, south := pairs[0].Value[op.ExcerptBytes:], pairs[1].Value[op.ExcerptBytes:]
	l.do(request(put("s/a", nil, 0)))
	page := func(at op.Position, references []byte) *op.Op {
		best := slices.Concat([]byte{op.CursorMark}, north, references)
		return &op.Op{Kind: op.KindPage, Extended: true, At: at, Request: q, Best: best}
	}
	got := l.read(page(at, bytes.Repeat(south, 100))).Response.Pairs
	if want := "\xff\xef\xff\xffx"; len(got) != 4 || string(got[0].Value) != want {
		t.Errorf("got %v, want four contrasts %q", got, want)
	}
	l.expect(op.ErrMalformed, page(op.After(pairs[0].Mod), south))
	l.expect(op.ErrMalformed, page(at, []byte{op.CursorMark}))
	l.expect(op.ErrMalformed, page(at, []byte{0x80}))
	l.expect(op.ErrCompacted, page(at, []byte{2}))
}
