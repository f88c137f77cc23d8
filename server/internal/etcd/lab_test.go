package etcd

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A lab runs the application on a store, as a replica would.
type lab struct {
	testing.TB
	app      *App
	store    *execution.Store
	n        uint64
	client   string // client submits the operations.
	extended bool   // extended applies to further pages.
	timeUS   int64
	results  statemachine.Results
}

func newLab(t testing.TB) *lab {
	return &lab{TB: t, app: New().(*App), store: execution.NewStore(crypto.ClusterID{}), timeUS: 1_700_000_000 * secondUS}
}

// upgrade raises the rules to version 3.
func (l *lab) upgrade() *lab {
	l.store.SetSpaces(nil, 1)
	l.extended = true
	return l
}

func extended(q op.Request) *op.Op { return &op.Op{Kind: op.KindRequest, Request: q, Extended: true} }

// applyEncoded executes one batch, afterUS microseconds after the previous one. The results are in l.results.
func (l *lab) applyEncoded(afterUS int64, ops ...[]byte) {
	l.n, l.timeUS = l.n+1, l.timeUS+max(afterUS, 1)
	b := statemachine.Batch{N: l.n, TimeUS: l.timeUS, Timers: l.store.TakeDue(l.timeUS)}
	for _, data := range ops {
		b.Ops = append(b.Ops, statemachine.Op{Client: l.client, Data: data})
	}
	l.results = statemachine.Results{}
	l.app.Apply(&b, l.store, &l.results)
	if l.results.Len() != len(ops) {
		l.Fatalf("%d operations produced %d results", len(ops), l.results.Len())
	}
}

func encode(ops []*op.Op) [][]byte {
	encoded := make([][]byte, len(ops))
	for i, o := range ops {
		encoded[i] = o.Encode()
	}
	return encoded
}

func (l *lab) apply(afterUS int64, ops ...*op.Op) []*op.Result {
	l.applyEncoded(afterUS, encode(ops)...)
	results := make([]*op.Result, len(ops))
	for i := range results {
		results[i] = l.decode(l.results.Get(i))
	}
	return results
}

func (l *lab) decode(b []byte) *op.Result {
	l.Helper()
	r, err := op.DecodeResult(b)
	if err != nil {
		l.Fatal(err)
	}
	return r
}

// expect executes o in a batch of its own, and checks its error.
func (l *lab) expect(want op.Error, o *op.Op) *op.Result {
	l.Helper()
	r := l.apply(1, o)[0]
	if r.Error != want {
		l.Fatalf("the operation ended with %q, want %q", r.Error, want)
	}
	return r
}

func (l *lab) do(o *op.Op) *op.Result {
	l.Helper()
	return l.expect(op.OK, o)
}

func (l *lab) read(o *op.Op) *op.Result {
	l.Helper()
	b, ok := l.app.Read(o.Encode(), l.store, nil)
	if !ok {
		l.Fatalf("Read refused %+v", o)
	}
	return l.decode(b)
}

// complete fetches the remaining pages of r, which answers q, and of the responses within it.
func (l *lab) complete(q *op.Request, r *op.Response) (pages int) {
	l.Helper()
	for i := range r.Responses {
		pages += l.complete(&q.Branch(r.Succeeded)[i], &r.Responses[i])
	}
	for page := r.NextPage(q); page != nil; pages++ {
		page.Extended = l.extended
		next := l.read(page)
		if next.Error != op.OK {
			l.Fatalf("reading a further page: %v", next.Error)
		}
		r.Pairs = append(r.Pairs, next.Response.Pairs...)
		if q.Kind == op.Range {
			r.Count += next.Response.Count
		}
		page = next.Response.NextPage(&page.Request)
	}
	r.Rest = nil
	return pages
}

// count returns the number of keys with the given prefix.
func (l *lab) count(name string) int64 {
	q := op.Request{Kind: op.Range, Span: prefix(name), CountOnly: true}
	r := l.read(request(q))
	l.complete(&q, &r.Response)
	return r.Response.Count
}

// idle lets time pass without any operations, and returns the number of batches that the timer triggered.
func (l *lab) idle(forUS int64) (batches int) {
	end := l.timeUS + forUS
	for {
		due, set := l.store.TimerAt(timerKey)
		if !set || due > end {
			l.timeUS = max(l.timeUS, end)
			return batches
		}
		l.applyEncoded(due - l.timeUS)
		batches++
	}
}

// restart replaces the application with a new one that knows only the state.
func (l *lab) restart() {
	l.Helper()
	l.app = New().(*App)
	if err := l.app.Restored(l.n, l.store); err != nil {
		l.Fatal(err)
	}
}

func request(q op.Request) *op.Op { return &op.Op{Kind: op.KindRequest, Request: q} }

func key(name string) op.Span { return op.Span{Key: []byte(name)} }

var everything = op.Span{Key: []byte{0}, End: []byte{0}}

func prefix(name string) op.Span {
	if name == "" {
		return everything
	}
	end := []byte(name)
	end[len(end)-1]++
	return op.Span{Key: []byte(name), End: end}
}

func put(name string, value []byte, lease int64) op.Request {
	return op.Request{Kind: op.Put, Span: key(name), Value: value, Lease: lease}
}

func del(s op.Span) op.Request { return op.Request{Kind: op.Delete, Span: s} }

func get(s op.Span) op.Request { return op.Request{Kind: op.Range, Span: s} }

func txn(requests ...op.Request) op.Request { return op.Request{Kind: op.Txn, Success: requests} }

func grant(id, ttl int64) *op.Op { return &op.Op{Kind: op.KindGrant, Lease: id, TTL: ttl} }

func compact(revision int64) *op.Op { return &op.Op{Kind: op.KindCompact, Revision: revision} }

func events(from int64) *op.Op {
	return &op.Op{Kind: op.KindEvents, At: op.Position{Revision: from}, Spans: []op.Span{everything}, PrevKV: true}
}
