package etcd

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"reflect"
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
			rest = r.Rest
			if int64(len(r.Pairs)) == page.Request.Limit { // The pass is complete.
				break
			}
			page = r.NextPage(&page.Request)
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

func TestShortPagesReturnTheSameDataInSmallerParts(t *testing.T) {
	const keys = 20_000
	l := newLab(t)
	l.expect(op.ErrMalformed, &op.Op{Kind: op.KindEvents, Short: true, At: op.After(1), Spans: []op.Span{everything}})
	l.upgrade().fill("k", keys, 0)
	revision := l.do(request(del(prefix("k")))).Revision
	readAll := func(short bool) (pairs []op.Pair, deletions []op.Event, largest int) {
		read := func(o *op.Op) *op.Result {
			if o.Extended, o.Short = true, short; !op.IsBulkRead(o.Encode()) {
				t.Fatalf("%+v is not a bulk read", o)
			}
			r := l.read(o)
			largest = max(largest, len(r.Events), len(r.Response.Pairs))
			return r
		}
		for o := (&op.Op{Kind: op.KindPage, At: op.After(revision - 1), Request: get(prefix("k"))}); o != nil; {
			r := read(o).Response
			pairs, o = append(pairs, r.Pairs...), r.NextPage(&o.Request)
		}
		for o, more := events(revision), true; more; {
			r := read(o)
			deletions, o.At, more = append(deletions, r.Events...), r.Next, r.More
		}
		return pairs, deletions, largest
	}
	wantPairs, wantEvents, full := readAll(false)
	gotPairs, gotEvents, short := readAll(true)
	if len(gotPairs) != keys || !reflect.DeepEqual(gotPairs, wantPairs) || !reflect.DeepEqual(gotEvents, wantEvents) {
		t.Errorf("the %d pairs and %d events of short pages differ from those of full pages", len(gotPairs), len(gotEvents))
	}
	if short > full/3 {
		t.Errorf("a short page had %d entries, and a full one %d", short, full)
	}
}

// The digests were computed by release 0.4. If this test fails, do not change them: old logs would replay differently.
func TestTheReadsOfOldProxiesKeepTheirResultsAndTheirWork(t *testing.T) {
	l := newLab(t).upgrade()
	for first := 0; first < 12_000; first += 3000 {
		load := txn()
		for i := first; i < first+3000; i++ {
			load.Success = append(load.Success, put(fmt.Sprintf("k%05d", i), fmt.Appendf(nil, "%0*d", 14+i%5, i*7919%1000), 0))
		}
		l.do(extended(load))
	}
	at, digest := op.After(l.app.meta.revision), sha256.New()
	order := func(o *op.Op) op.Response {
		r := l.do(o).Response
		fmt.Fprintf(digest, "%x %d\n", l.results.Get(0), l.app.work)
		return r
	}
	// pass reads pages until all keys have been examined, and returns the last candidates.
	pass := func(q op.Request, best []byte) []byte {
		for page := (&op.Op{Kind: op.KindPage, At: at, Request: q, Best: best}); ; {
			page.Extended = true
			r := order(page)
			if r.Rest == nil {
				return nil
			}
			if len(r.Rest.From) == 0 {
				return r.Rest.Best
			}
			page = r.NextPage(&page.Request)
		}
	}
	check := func(what, want string) {
		if got := fmt.Sprintf("%.8x", digest.Sum(nil)); got != want {
			t.Errorf("the digest of %s is %s, want %s", what, got, want)
		}
		digest.Reset()
	}
	sorted := func(s op.Span, limit int64) op.Request {
		return op.Request{Kind: op.Range, Span: s, Limit: limit, Order: op.Order{By: op.ByValue, Descending: true}}
	}

	order(extended(sorted(prefix("k001"), 11_000)))
	order(extended(sorted(everything, 11_000)))
	pass(sorted(everything, 30_000), nil)
	bound := pass(sorted(everything, 11_000), nil)
	check("the samples", "751289855bb29820")
	pass(sorted(everything, 0), bound)
	check("the bounded range", "09696571a758f8fa")
	cursor := pass(sorted(everything, 100), append([]byte{op.CursorMark}, bound...))
	pass(sorted(everything, op.MaxRanked), append([]byte{op.CursorMark}, cursor...))
	check("the ranges after a cursor", "35339c8511f8c9a5")
	abridged, references := op.Request{Kind: op.Range, Span: prefix("k001"), Abridged: true}, []byte{op.CursorMark}
	for _, p := range order(extended(abridged)).Pairs {
		references = append(references, p.Value[min(len(p.Value), op.ExcerptBytes):]...)
	}
	pass(abridged, references)
	check("the abridged values and their contrasts", "ef538417f5eb19fb")
	order(&op.Op{Kind: op.KindPage, Extended: true, Short: true, At: at, Request: get(everything)})
	order(&op.Op{Kind: op.KindEvents, Extended: true, Short: true, At: op.After(1), Spans: []op.Span{everything}})
	check("the short pages", "624ec2d79755415c")
}
