package execution

import (
	"slices"
	"strings"

	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// What a transfer need not fetch: this replica's state as it was when the transfer began, and what
// is staged already.

const (
	busyCalls = 5  // of digestOwn, each after new batches
	ownPieces = 64 // batches until the digest is complete, if there are any
)

// digestOwn digests this replica's state, unless its last checkpoint is that. While batches come, the
// next checkpoint would have to wait for that digest, so the last one must do.
func (t *transfer) digestOwn() {
	e := t.e
	if t.own != nil || e.hashing != nil {
		return
	}
	last := len(e.checkpoints) - 1
	switch {
	case last >= 0 && (e.checkpoints[last].state.N == e.lastN || t.busy == busyCalls):
		c := e.checkpoints[last]
		t.own = &checkpoint{state: c.state, snapshot: c.snapshot.Share(), clients: c.clients}
		t.own.clients.users++
	case e.lastN != t.lastN && t.busy < busyCalls:
		t.lastN, t.busy = e.lastN, t.busy+1
	default:
		t.own = &checkpoint{state: &message.State{N: e.lastN}, private: true}
		e.beginDigest(t.own, ownPieces)
	}
}

// hasOwn reports whether that is complete.
func (t *transfer) hasOwn() bool { return t.own != nil && t.e.hashing != t.own }

// end ends the transfer without a new state.
func (t *transfer) end() {
	e := t.e
	if t.hasOwn() { // else the last piece of its digest releases it
		t.own.release(e.clients)
	}
	t.staged.drop()
	if e.saver != nil {
		e.saver.endProgress()
	}
	e.transfer = nil
}

// bucket returns a bucket as it is here, valid until the next call.
func (t *transfer) bucket(i int) []byte {
	if _, ok := t.staged.buckets.Leaf(i); ok {
		return t.staged.buckets.Piece(i)
	}
	return t.own.snapshot.View(i, &t.scratch)
}

// client returns a client as it was when the transfer began, or nil.
func (t *transfer) client(name string) *clientState {
	list := t.own.clients.clients
	i, ok := slices.BinarySearchFunc(list, name, func(c *client, name string) int { return strings.Compare(c.name, name) })
	if !ok {
		return nil
	}
	return t.e.clients.clientAt(t.own.clients, list[i])
}

// query is a request that is being made.
type query struct {
	first       want
	n           uint64
	seed        uint64
	limit       int // wants
	differences bool
	indexes     []uint32
	prints      []byte
	since       uint64
}

// newQuery begins a request for wants like this one.
func (t *transfer) newQuery(w want, to int) *query {
	q := &query{
		first: w, n: t.state.N, seed: printSeed(t.state), limit: message.MaxIndexes,
		differences: t.sources[to].sendsDifferences() && !t.whole[w],
	}
	if w.component == message.Clients {
		if q.differences && !t.e.Discarded() { // a difference builds on results that this replica has right
			q.since = t.own.state.N
		}
		switch {
		case w.level != 0:
			q.limit = 1
		case q.since == 0:
			q.limit = wholeClients
		}
	}
	return q
}

// add adds a want, and says what is here of it. It reports false if there is no room for that.
func (q *query) add(t *transfer, w want) bool {
	prints := q.prints
	switch {
	case w.level == nodeLevel:
		for i := range uint32(merkle.NumBuckets / merkle.Fanout / merkle.Fanout) {
			q.indexes = append(q.indexes, i)
		}
		t.compare()
		if q.differences {
			q.prints = appendDigestPrints(nil, t.ownNodes)
		}
		return true
	case w.component != message.Application:
	case !q.differences && w.level != 0 && len(q.indexes) > 0 && q.indexes[len(q.indexes)-1]+1 != w.index:
		return false // an older version answers as if they were consecutive
	case !q.differences:
	case w.level == merkle.BucketLevel:
		first := w.index * merkle.Fanout
		prints = appendDigestPrints(prints, t.leaves[first:first+merkle.Fanout])
	case len(t.partial[w].data) > 0:
		prints = append(prints, 0, 0)
	default:
		prints = merkle.AppendPrints(prints, q.seed, t.bucket(int(w.index)))
	}
	if len(prints) > message.MaxPrints {
		if len(q.indexes) > 0 {
			return false
		}
		prints = nil
	}
	q.prints, q.indexes = prints, append(q.indexes, w.index)
	return true
}

func (q *query) message(offset uint64) message.Message {
	if q.first.level != 0 {
		return &message.FetchNodes{N: q.n, Component: q.first.component, Level: q.first.level, Indexes: q.indexes, Prints: q.prints}
	}
	return &message.FetchPieces{N: q.n, Component: q.first.component, Indexes: q.indexes, Offset: offset, Prints: q.prints, Since: q.since}
}
