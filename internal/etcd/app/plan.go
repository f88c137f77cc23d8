package app

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// compareWork is the work that one extended operation may spend on comparing ranges.
var compareWork = op.MaxComparedKeys * getCost

// A change is a record that is about to be written.
type change struct {
	record
	// oldLease is the lease that the key had before a put.
	oldLease int64
	// valueFrom is the version whose value is kept by a put with IgnoreValue, and is otherwise 0.
	valueFrom stamp
	// oldSize is what the previous version counted towards the quota, and space is the index of the key's space, or -1.
	oldSize, space int
	// keyBytes is the total length of the keys in a run, whose oldSize is a total too.
	keyBytes int
}

// size returns what a put or a single deletion counts towards the quota.
func (c *change) size() int {
	if c.valueFrom != 0 {
		return c.oldSize
	}
	return charge(&c.Pair)
}

// A plan works out what a request will change, and whether it will fail, without changing anything.
//
// As in etcd, all comparisons, even nested ones, see the state before the request. Writes can be planned on that state
// too, except that a deletion must also find the keys that the request has put.
type plan struct {
	*reader
	changes    []change
	overlap    int // the number of keys that deletions have found already deleted
	kept       int // the size of the values that puts keep, and of the keys at which comparisons have stopped
	rangeWork  int // the work that counts towards compareWork
	unfinished bool

	puts    index // the keys of the puts in changes[:indexed]
	indexed int
}

// prepare plans q. It fills in those fields of response that describe the plan, and leaves the rest to reader.respond.
func (p *plan) prepare(q *op.Request, response *op.Response) op.Error {
	response.Kind = q.Kind
	switch q.Kind {
	case op.Range:
		return p.checkRevision(q.Revision)
	case op.Put:
		return p.put(q)
	case op.Delete:
		before := len(p.changes)
		response.Deleted = p.delete(q.Span)
		p.records = append(p.records, uint16(len(p.changes)-before))
		return p.checkLimits()
	}
	response.Succeeded = true
	for i := 0; i < len(q.Compares) && response.Succeeded; i++ {
		response.Succeeded = p.holds(&q.Compares[i])
		if err := p.checkLimits(); err != op.OK {
			return err
		}
	}
	branch := q.Branch(response.Succeeded)
	response.Responses = make([]op.Response, len(branch))
	for i := range branch {
		if err := p.prepare(&branch[i], &response.Responses[i]); err != op.OK {
			return err
		}
	}
	return op.OK
}

func (p *plan) checkRevision(revision int64) op.Error {
	switch {
	case revision > p.at.revision:
		return op.ErrFutureRevision
	case revision > 0 && revision < p.at.compacted:
		return op.ErrCompacted
	case revision < 0 && revision < cmp.Or(p.at.compacted, -1) && p.app.op.Extended && p.app.op.Request.Kind == op.Txn:
		return op.ErrCompacted // etcd's compacted revision starts at -1, and only transactions compare negative ones with it.
	}
	return op.OK
}

func (p *plan) checkLimits() op.Error {
	switch {
	case len(p.changes) > op.MaxExtendedEntries, p.overlap > op.MaxOverlap,
		p.app.op.Extended && p.kept > op.MaxTouchedBytes:
		return op.ErrTooMuchWork
	case p.unfinished:
		return op.ErrUnfinished
	case p.app.op.Extended: // Everything else is bounded by the size of the request.
	case len(p.changes) > op.MaxDeletedKeys && p.app.generation == 0:
		return op.ErrTooManyDeletes
	case p.compared > op.MaxComparedKeys:
		return op.ErrTooManyCompares
	case p.touched > op.MaxTouchedBytes:
		return op.ErrTooManyBytes
	}
	return op.OK
}

// holds evaluates a comparison. The result is meaningless if the evaluation exceeds a limit.
//
// It records its progress in c.Checked. A large comparison takes several extended operations,
// and is still atomic, because each of them first examines the keys that have been put since the previous one.
func (p *plan) holds(c *op.Compare) bool {
	at := op.After(p.at.revision)
	done := c.Checked
	examined := 0
	holds := true
	if p.app.op.Extended && c.Target == op.TargetMod && c.Relation == op.Less && c.Number > 0 {
		done = op.Checked{Revision: c.Number - 1} // It holds for all older versions.
	}
	c.Checked = op.Checked{Revision: p.at.revision}
	examine := func(it item, version stamp) bool {
		pair, cost := p.inspect(it, version, p.app.op.Extended && c.Target != op.TargetValue && c.Target != op.TargetLease)
		size := min(len(pair.Value), len(c.Value))
		holds = satisfies(&pair, c)
		examined++
		p.compared++
		p.work += cost
		p.touch(size)
		// The first key is free, so that comparisons that have failed cannot keep later ones from making progress.
		if p.app.op.Extended && examined > 1 {
			p.rangeWork += cost + size/bytesPerUnit
		}
		p.unfinished = holds && examined > 1 && p.rangeWork > compareWork
		if !holds || p.unfinished {
			c.Checked.Below = []byte(it.key())
		}
		return c.Checked.Below == nil && p.checkLimits() == op.OK
	}
	checked := c.Span
	partly := len(done.Below) > 0
	if partly && bytes.Compare(done.Below, c.Key) > 0 && c.Contains(done.Below) {
		checked.End = done.Below
	} else if partly {
		done = op.Checked{}
		partly = false
	}
	known := stampAt(op.After(min(max(done.Revision, 0), p.at.revision)))
	skipped := p.each(checked, at, walker{known: known}, examine)
	if partly && c.Checked.Below == nil {
		p.each(op.Span{Key: done.Below, End: c.End}, at, walker{}, examine)
	}
	p.kept += len(c.Checked.Below)
	if skipped+examined == 0 {
		return c.Target != op.TargetValue && satisfies(&op.Pair{}, c)
	}
	return holds
}

func (p *plan) touch(size int) {
	p.touched += size
	p.work += size / bytesPerUnit
}

func satisfies(pair *op.Pair, c *op.Compare) bool {
	var order int
	switch c.Target {
	case op.TargetVersion:
		order = cmp.Compare(pair.Version, c.Number)
	case op.TargetCreate:
		order = cmp.Compare(pair.Create, c.Number)
	case op.TargetMod:
		order = cmp.Compare(pair.Mod, c.Number)
	case op.TargetValue:
		order = bytes.Compare(pair.Value, c.Value)
	case op.TargetLease:
		order = cmp.Compare(pair.Lease, c.Number)
	}
	switch c.Relation {
	case op.Equal:
		return order == 0
	case op.Greater:
		return order > 0
	case op.Less:
		return order < 0
	}
	return order != 0
}

func (p *plan) put(q *op.Request) op.Error {
	if q.Lease != 0 && p.app.leases.get(q.Lease) == nil {
		return op.ErrLeaseNotFound
	}

	c := change{record: record{kind: putRecord}, space: p.app.spaces.Find(q.Key)}
	c.Pair = op.Pair{Key: q.Key, Value: q.Value, Create: p.at.revision + 1, Version: 1, Lease: q.Lease}
	p.work += getCost
	p.touch(len(q.Key) + len(q.Value))

	if it := p.app.index.find(q.Key); it.slot != nil && it.last.exists() && it.deletedIn != p.app.serial {
		old := p.app.pair(p.st, it.last)
		c.Create = old.Create
		c.Version = old.Version + 1
		c.oldLease = old.Lease
		c.oldSize = charge(&old)
		if q.IgnoreLease {
			c.Lease = old.Lease
		}
		if q.IgnoreValue {
			c.valueFrom = it.last
			p.touch(len(old.Value))
			p.kept += len(old.Value)
		}
	} else if q.IgnoreValue || q.IgnoreLease {
		return op.ErrKeyNotFound
	}

	p.changes = append(p.changes, c)
	return p.checkLimits()
}

// delete plans a deletion, and returns the number of its keys. The result is meaningless if it exceeds a limit.
func (p *plan) delete(span op.Span) (keys int64) {
	a := p.app
	first := len(p.changes)
	inRuns := a.generation > 0 && !span.Single()
	p.work += getCost
	visit := func(it item) bool {
		again := it.deletedIn == a.serial
		if !again {
			it.deletedIn = a.serial
			keys++
		}
		if inRuns {
			p.work += visitCost
			if again {
				p.overlap++
			} else {
				p.changes = a.appendToRun(p.changes, first, it, 0)
			}
			return true
		}
		p.work += getCost
		p.touch(len(it.key()))
		if again {
			p.compared++ // This limits the work of deletions that overlap.
		} else {
			p.changes = append(p.changes, a.deletion(it.key(), int(it.size)))
		}
		return p.checkLimits() == op.OK
	}
	p.walkWithPuts(span, visit)
	return keys
}

// walkWithPuts walks over the span of a deletion as if the planned puts had been made.
func (p *plan) walkWithPuts(span op.Span, visit func(item) bool) {
	a := p.app
	for ; a.op.Extended && p.indexed < len(p.changes); p.indexed++ {
		if c := &p.changes[p.indexed]; c.kind == putRecord {
			at := op.Position{Revision: p.at.revision + 1, Index: uint16(p.indexed)}
			p.puts.add(c.Key, stampAt(at), func(it item) { it.size = int32(c.size()) })
			p.work += getCost
		}
	}

	rest := span
	puts := walker{since: never, deletes: true}
	puts.visit = func(put item) bool {
		key := []byte(put.key())
		if !bytes.Equal(rest.Key, key) {
			a.index.walk(op.Span{Key: rest.Key, End: key}, never, visit)
		}
		if replaced := a.index.find(key); replaced.slot != nil {
			replaced.deletedIn = a.serial
		}

		more := visit(put)
		rest.Key = key
		put.last = newStamp(put.last.position(), true)
		p.work += 2 * getCost
		return more
	}

	puts.walk(&p.puts, span)
	a.index.walk(rest, never, visit)
}

func (a *App) deletion(key string, oldSize int) change {
	r := record{kind: deleteRecord, Pair: op.Pair{Key: []byte(key)}}
	return change{record: r, oldSize: oldSize, space: a.spaces.Find(r.Key)}
}
