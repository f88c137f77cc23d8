package etcd

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A model is the most naive store that behaves like etcd. It keeps a full copy of the keys for every revision, and
// executes a request on a further copy, which it discards if the request fails.
type model struct {
	revision, compacted, clockUS int64
	upgraded                     bool // upgraded is set once the rules have version 3.

	keys   map[int64]keys // keys holds the contents of the store at each revision.
	events []op.Event
	leases map[int64]modelLease
}

type keys map[string]op.Pair

type modelLease struct{ ttl, deadlineUS int64 }

func newModel() *model {
	return &model{revision: 1, keys: map[int64]keys{1: {}}, leases: map[int64]modelLease{}}
}

func (k keys) in(s op.Span) (pairs []op.Pair) {
	for _, name := range slices.Sorted(maps.Keys(k)) {
		if s.Contains([]byte(name)) {
			pairs = append(pairs, k[name])
		}
	}
	return pairs
}

func (m *model) byExpiry() []int64 {
	return slices.SortedFunc(maps.Keys(m.leases), func(a, b int64) int {
		return cmp.Or(cmp.Compare(m.leases[a].deadlineUS, m.leases[b].deadlineUS), cmp.Compare(a, b))
	})
}

// pass lets time pass, and revokes the leases that expire.
func (m *model) pass(us int64) {
	m.clockUS += min(us, secondUS)
	for _, id := range m.byExpiry() {
		if m.leases[id].deadlineUS <= m.clockUS {
			m.execute(&op.Op{Kind: op.KindRevoke, Lease: id})
		}
	}
}

func (m *model) keysOf(lease int64) (names [][]byte) {
	for _, p := range m.keys[m.revision].in(everything) {
		if p.Lease == lease {
			names = append(names, p.Key)
		}
	}
	return names
}

func (m *model) execute(o *op.Op) *op.Result {
	r := &op.Result{Kind: o.Kind, Error: o.Validate()}
	if r.Error == op.OK {
		r.Error = m.update(o, r)
	}
	if r.Error != op.OK {
		r = &op.Result{Kind: o.Kind, Error: r.Error}
	}
	if r.Error == op.ErrCompacted {
		r.Compacted = m.compacted
	}
	r.Revision = m.revision
	return r
}

func (m *model) update(o *op.Op, r *op.Result) op.Error {
	l, exists := m.leases[o.Lease]
	switch o.Kind {
	case op.KindRequest:
		return m.request(&o.Request, r)
	case op.KindCompact:
		if o.Revision <= m.compacted {
			return op.ErrCompacted
		} else if o.Revision > m.revision {
			return op.ErrFutureRevision
		}
		m.compacted = o.Revision
	case op.KindRaise:
		m.keys[m.revision+o.Revision] = m.keys[m.revision]
		m.revision += o.Revision
		m.compacted = m.revision
	case op.KindGrant:
		if exists {
			return op.ErrLeaseExists
		}
		r.TTL = max(o.TTL, 2)
		m.leases[o.Lease] = modelLease{r.TTL, m.clockUS + r.TTL*secondUS}
	case op.KindRevoke:
		if !exists {
			return op.ErrLeaseNotFound
		}
		all := txn()
		for _, name := range m.keysOf(o.Lease) {
			all.Success = append(all.Success, del(op.Span{Key: name}))
		}
		delete(m.leases, o.Lease)
		return m.request(&all, &op.Result{})
	case op.KindKeepAlive:
		if exists {
			r.TTL, m.leases[o.Lease] = l.ttl, modelLease{l.ttl, m.clockUS + l.ttl*secondUS}
		}
	case op.KindTimeToLive:
		r.TTL = -1
		if exists {
			r.TTL, r.GrantedTTL, r.Keys = (l.deadlineUS-m.clockUS)/secondUS, l.ttl, m.keysOf(o.Lease)
		}
	case op.KindLeases:
		r.Leases = slices.SortedFunc(maps.Keys(m.leases), func(a, b int64) int { return cmp.Compare(uint64(a), uint64(b)) })
		if m.upgraded {
			r.Leases = m.byExpiry()
		}
	}
	return op.OK
}

func (m *model) request(q *op.Request, r *op.Result) op.Error {
	d := draft{model: m, now: maps.Clone(m.keys[m.revision])}
	r.Response = d.run(q)
	if d.err == op.OK && len(d.changes) > 0 {
		m.revision++
		m.keys[m.revision], m.events = d.now, append(m.events, d.changes...)
	}
	return d.err
}

// A draft is a request in progress.
type draft struct {
	*model
	now     keys
	changes []op.Event
	err     op.Error
}

func (d *draft) run(q *op.Request) op.Response {
	r := op.Response{Kind: q.Kind}
	switch q.Kind {
	case op.Range:
		d.find(q, &r)
	case op.Put:
		r.Pairs = d.now.in(q.Span)
		d.put(q)
	case op.Delete:
		r.Pairs = d.now.in(q.Span)
		r.Deleted = int64(len(r.Pairs))
		for _, p := range r.Pairs {
			e := op.Event{Pair: op.Pair{Key: p.Key, Mod: d.revision + 1}}
			if old, ok := d.keys[d.revision][string(p.Key)]; ok {
				e.Prev = &old
			}
			delete(d.now, string(p.Key))
			d.changes = append(d.changes, e)
		}
	case op.Txn:
		r.Succeeded = !slices.ContainsFunc(q.Compares, d.fails)
		for _, inner := range q.Branch(r.Succeeded) {
			r.Responses = append(r.Responses, d.run(&inner))
		}
	}
	if q.Kind != op.Range && !q.PrevKV {
		r.Pairs = nil
	}
	r.Revision = d.revision + int64(min(len(d.changes), 1))
	return r
}

func (d *draft) find(q *op.Request, r *op.Response) {
	from := d.now
	if q.Revision > 0 {
		from = d.keys[q.Revision]
		if q.Revision > d.revision {
			d.err = cmp.Or(d.err, op.ErrFutureRevision)
		} else if q.Revision < d.compacted {
			d.err = cmp.Or(d.err, op.ErrCompacted)
		}
	}
	pairs := from.in(q.Span)
	slices.SortStableFunc(pairs, q.Order.Compare)
	for _, p := range pairs {
		r.Count++
		if q.KeysOnly {
			p.Value = nil
		}
		filtered := p.Mod < q.MinMod || q.MaxMod > 0 && p.Mod > q.MaxMod ||
			p.Create < q.MinCreate || q.MaxCreate > 0 && p.Create > q.MaxCreate || q.Lease != 0 && p.Lease != q.Lease
		if !filtered && !q.CountOnly && (q.Limit <= 0 || len(r.Pairs) < int(q.Limit)) {
			r.Pairs = append(r.Pairs, p)
		}
	}
}

func (d *draft) put(q *op.Request) {
	old, existed := d.now[string(q.Key)]
	if _, ok := d.leases[q.Lease]; q.Lease != 0 && !ok {
		d.err = cmp.Or(d.err, op.ErrLeaseNotFound)
	} else if !existed && (q.IgnoreValue || q.IgnoreLease) {
		d.err = cmp.Or(d.err, op.ErrKeyNotFound)
	}
	e := op.Event{Pair: op.Pair{Key: q.Key, Value: q.Value, Lease: q.Lease, Mod: d.revision + 1, Version: old.Version + 1}}
	e.Pair.Create = cmp.Or(old.Create, d.revision+1)
	if q.IgnoreValue {
		e.Pair.Value = old.Value
	}
	if q.IgnoreLease {
		e.Pair.Lease = old.Lease
	}
	if existed {
		e.Prev = &old
	}
	d.now[string(q.Key)], d.changes = e.Pair, append(d.changes, e)
}

func (d *draft) fails(c op.Compare) bool {
	pairs := d.keys[d.revision].in(c.Span)
	if len(pairs) == 0 {
		if c.Target == op.TargetValue {
			return true
		}
		pairs = []op.Pair{{}}
	}
	return slices.ContainsFunc(pairs, func(p op.Pair) bool {
		order := cmp.Compare([]int64{p.Version, p.Create, p.Mod, 0, p.Lease}[c.Target], c.Number)
		if c.Target == op.TargetValue {
			order = bytes.Compare(p.Value, c.Value)
		}
		return ![]bool{order == 0, order > 0, order < 0, order != 0}[c.Relation]
	})
}
