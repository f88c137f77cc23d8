package etcd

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
	valueFrom ordinal
	// oldSize is what the previous version counted towards the quota.
	oldSize int
	// space is the index of the key's space, or outsideSpaces.
	space int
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
	overlap    int  // the number of keys that deletions have found already deleted
	keptBytes  int  // the size of the values that puts keep, and of the keys at which comparisons have stopped
	rangeWork  int  // the work that counts towards compareWork
	unfinished bool // set if a comparison has to be continued by another operation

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
		p.deletionRecords = append(p.deletionRecords, uint16(len(p.changes)-before))
		return p.checkLimits()
	}
	return p.txn(q, response)
}

// txn evaluates the comparisons of a transaction, and plans the branch that they select.
func (p *plan) txn(q *op.Request, response *op.Response) op.Error {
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

// checkRevision returns an error if a range cannot be read at the given revision.
func (p *plan) checkRevision(revision int64) op.Error {
	inExtendedTxn := p.app.op.Extended && p.app.op.Request.Kind == op.Txn
	switch {
	case revision > p.asOf.revision:
		return op.ErrFutureRevision
	case revision > 0 && revision < p.asOf.compacted:
		return op.ErrCompacted
	case inExtendedTxn && revision < 0 && revision < cmp.Or(p.asOf.compacted, -1):
		return op.ErrCompacted // etcd's compacted revision starts at -1, and only transactions compare negative ones with it.
	}
	return op.OK
}

// checkLimits returns an error if the plan has exceeded a limit. The order of the cases decides which error is
// reported, so it is part of the rules.
func (p *plan) checkLimits() op.Error {
	extended := p.app.op.Extended
	switch {
	case len(p.changes) > op.MaxExtendedEntries, p.overlap > op.MaxOverlap, extended && p.keptBytes > op.MaxTouchedBytes:
		return op.ErrTooMuchWork
	case p.unfinished:
		return op.ErrUnfinished
	case extended:
		return op.OK // Everything else is bounded by the size of the request.
	case len(p.changes) > op.MaxDeletedKeys && !p.app.hasRulesV3():
		return op.ErrTooManyDeletes
	case p.comparedKeys > op.MaxComparedKeys:
		return op.ErrTooManyCompares
	case p.touchedBytes > op.MaxTouchedBytes:
		return op.ErrTooManyBytes
	}
	return op.OK
}

// holds evaluates a comparison. The result is meaningless if the evaluation exceeds a limit.
//
// It records its progress in c.Checked. A large comparison takes several extended operations,
// and is still atomic, because each of them first examines the keys that have been put since the previous one.
func (p *plan) holds(c *op.Compare) bool {
	done := p.progress(c)
	c.Checked = op.Checked{Revision: p.asOf.revision}

	examined := 0
	holds := true
	visit := func(it item, version ordinal) bool {
		holds = p.examine(c, it, version, examined == 0)
		examined++
		if !holds || p.unfinished {
			c.Checked.Below = []byte(it.key())
			return false
		}
		return p.checkLimits() == op.OK
	}

	// In the part that has been checked, only the keys that have been put since need another look. If nothing has been
	// checked, that applies to every key.
	checked := c.Span
	hasRest := len(done.Below) > 0
	if hasRest {
		checked.End = done.Below
	}
	at := op.After(p.asOf.revision)
	checkedAt := op.After(min(max(done.Revision, 0), p.asOf.revision))
	skipped := p.each(checked, at, walker{known: ordinalAt(checkedAt)}, visit)

	stopped := c.Checked.Below != nil
	if hasRest && !stopped {
		p.each(op.Span{Key: done.Below, End: c.End}, at, walker{}, visit)
	}
	p.keptBytes += len(c.Checked.Below)

	// As in etcd, a missing key fails every comparison of values, and all its numbers are 0.
	if skipped+examined == 0 {
		return c.Target != op.TargetValue && satisfies(&op.Pair{}, c)
	}
	return holds
}

// progress returns the part of a comparison that is already known to hold.
func (p *plan) progress(c *op.Compare) op.Checked {
	if p.app.op.Extended && c.Target == op.TargetMod && c.Relation == op.Less && c.Number > 0 {
		return op.Checked{Revision: c.Number - 1} // It holds for all older versions.
	}

	below := c.Checked.Below
	if len(below) == 0 {
		return c.Checked
	}

	// The key comes from the caller, and is of use only if it divides the span in two.
	if bytes.Compare(below, c.Key) <= 0 || !c.Contains(below) {
		return op.Checked{}
	}
	return c.Checked
}

// examine reports whether c holds for a version of a key. It counts the work, and sets p.unfinished if no more keys
// may be examined.
func (p *plan) examine(c *op.Compare, it item, version ordinal, isFirst bool) bool {
	extended := p.app.op.Extended
	numbersOnly := extended && c.Target != op.TargetValue && c.Target != op.TargetLease
	pair, cost := p.inspect(it, version, numbersOnly)
	holds := satisfies(&pair, c)

	size := min(len(pair.Value), len(c.Value))
	p.comparedKeys++
	p.work += cost
	p.touch(size)

	// The first key is free, so that comparisons that have failed cannot keep later ones from making progress.
	if extended && !isFirst {
		p.rangeWork += cost + size/bytesPerUnit
	}
	p.unfinished = holds && !isFirst && p.rangeWork > compareWork
	return holds
}

// touch counts size bytes that are compared or written.
func (p *plan) touch(size int) {
	p.touchedBytes += size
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
	c.Pair = op.Pair{Key: q.Key, Value: q.Value, Create: p.asOf.revision + 1, Version: 1, Lease: q.Lease}
	p.work += getCost
	p.touch(len(q.Key) + len(q.Value))

	it := p.app.index.find(q.Key)
	exists := it.found() && it.last.exists() && !p.hasDeleted(it)
	if !exists && (q.IgnoreValue || q.IgnoreLease) {
		return op.ErrKeyNotFound
	}

	if exists {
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
			p.keptBytes += len(old.Value)
		}
	}

	p.changes = append(p.changes, c)
	return p.checkLimits()
}

// hasDeleted reports whether the plan already deletes the key.
func (p *plan) hasDeleted(it item) bool { return it.deletedIn == p.app.serial }

// delete plans a deletion, and returns the number of its keys. The result is meaningless if it exceeds a limit.
func (p *plan) delete(span op.Span) (keys int64) {
	a := p.app
	first := len(p.changes)
	inRuns := a.hasRulesV3() && !span.Single()
	p.work += getCost

	visit := func(it item) bool {
		again := p.hasDeleted(it)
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
			p.comparedKeys++ // This limits the work of deletions that overlap.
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
	if a.op.Extended {
		p.indexPuts()
	}

	// The two indexes are merged in the order of their keys, because a run stands for consecutive keys.
	rest := span
	puts := walker{since: never, deletes: true}
	puts.visit = func(put item) bool {
		key := []byte(put.key())
		if !bytes.Equal(rest.Key, key) {
			a.index.walk(op.Span{Key: rest.Key, End: key}, never, visit)
		}

		// The key is deleted in its planned version, so its stored version must not be deleted as well.
		if replaced := a.index.find(key); replaced.found() {
			replaced.deletedIn = a.serial
		}

		more := visit(put)
		rest.Key = key
		put.last = newOrdinal(put.last.position(), true)
		p.work += 2 * getCost
		return more
	}

	puts.walk(&p.puts, span)
	a.index.walk(rest, never, visit)
}

// indexPuts brings p.puts up to date, with the ordinals that the puts will have once they are committed.
func (p *plan) indexPuts() {
	for ; p.indexed < len(p.changes); p.indexed++ {
		c := &p.changes[p.indexed]
		if c.kind != putRecord {
			continue
		}

		at := op.Position{Revision: p.asOf.revision + 1, Index: uint16(p.indexed)}
		p.puts.add(c.Key, ordinalAt(at), func(it item) { it.size = int32(c.size()) })
		p.work += getCost
	}
}

// deletion returns the change that deletes a single key.
func (a *App) deletion(key string, oldSize int) change {
	r := record{kind: deleteRecord, Pair: op.Pair{Key: []byte(key)}}
	return change{record: r, oldSize: oldSize, space: a.spaces.Find(r.Key)}
}
