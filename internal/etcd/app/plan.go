package app

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A change is a record that is about to be written.
type change struct {
	record
	// oldLease is the lease that the key had before the change.
	oldLease int64
	// valueFrom is the version whose value is kept by a put with IgnoreValue, and is otherwise 0.
	valueFrom stamp
	// oldSize is what the previous version counted towards the quota, and space is the index of the key's space.
	oldSize, space int
}

// A plan works out what a request will change, and whether it will fail, without changing anything.
//
// As in etcd, all comparisons, even nested ones, see the state before the request. Writes can be planned on that state
// too, because a valid request writes no key twice.
type plan struct {
	*reader
	changes []change
	// deleted holds the keys of earlier deletions, which may overlap with later ones. It is nil until a second deletion is
	// planned.
	deleted map[string]bool
	deletes int // the number of deletions that have been planned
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
		err := p.delete(q.Span)
		response.Deleted = int64(len(p.changes) - before)
		return err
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
	}
	return op.OK
}

func (p *plan) checkLimits() op.Error {
	switch {
	case len(p.changes) > op.MaxDeletedKeys:
		return op.ErrTooManyDeletes
	case p.compared > op.MaxComparedKeys:
		return op.ErrTooManyCompares
	case p.touched > op.MaxTouchedBytes:
		return op.ErrTooManyBytes
	}
	return op.OK
}

// holds evaluates a comparison. The result is meaningless if the evaluation exceeds a limit.
func (p *plan) holds(c *op.Compare) bool {
	found, holds := false, true
	p.each(c.Span, op.After(p.at.revision), func(_ *item, version stamp) bool {
		pair := p.app.pair(p.st, version)
		found, holds = true, satisfies(&pair, c)
		p.compared++
		p.work += getCost
		p.touch(min(len(pair.Value), len(c.Value)))
		return holds && p.checkLimits() == op.OK
	})
	if !found {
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
	c := change{record: record{kind: putRecord}}
	c.Pair = op.Pair{Key: q.Key, Value: q.Value, Create: p.at.revision + 1, Version: 1, Lease: q.Lease}
	p.work += getCost
	p.touch(len(q.Key) + len(q.Value))
	if it := p.app.index.find(q.Key); it != nil && it.last.exists() {
		old := p.app.pair(p.st, it.last)
		c.Create, c.Version, c.oldLease, c.oldSize = old.Create, old.Version+1, old.Lease, charge(&old)
		if q.IgnoreLease {
			c.Lease = old.Lease
		}
		if q.IgnoreValue {
			c.valueFrom = it.last
			p.touch(len(old.Value))
		}
	} else if q.IgnoreValue || q.IgnoreLease {
		return op.ErrKeyNotFound
	}
	p.changes = append(p.changes, c)
	return p.checkLimits()
}

func (p *plan) delete(span op.Span) op.Error {
	p.deletes++
	if p.deletes == 2 {
		p.deleted = make(map[string]bool)
		for i := range p.changes {
			p.deleted[string(p.changes[i].Key)] = true
		}
	}
	p.each(span, op.After(p.at.revision), func(it *item, version stamp) bool {
		p.work += getCost
		p.touch(len(it.key))
		if p.deleted[it.key] {
			p.compared++ // This limits the work of deletions that overlap.
			return p.checkLimits() == op.OK
		}
		if p.deleted != nil {
			p.deleted[it.key] = true
		}
		c := deletion(it.key)
		if !p.app.leases.empty() || len(p.app.spaces) > 0 {
			old := p.app.pair(p.st, version)
			c.oldLease, c.oldSize = old.Lease, charge(&old)
		}
		p.changes = append(p.changes, c)
		return p.checkLimits() == op.OK
	})
	return p.checkLimits()
}

func deletion(key string) change {
	return change{record: record{kind: deleteRecord, Pair: op.Pair{Key: []byte(key)}}}
}
