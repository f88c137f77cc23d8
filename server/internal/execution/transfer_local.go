package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// This file determines what a transfer need not fetch: whatever this replica's state contained when the transfer
// began, and whatever is already staged.

const (
	// busyCalls is the number of calls to digestOwn that may see new batches before it settles for the last checkpoint.
	busyCalls = 5
	// ownPieces is the number of batches over which the digest of this replica's state is spread, if batches arrive.
	ownPieces = 64
)

// digestOwn sets t.own, the local state with which the fetched state is compared. It uses the last checkpoint if that
// is the current state, and otherwise digests the current state. But if batches keep arriving, the next checkpoint
// would have to wait for that digest, so digestOwn makes do with the last checkpoint.
func (t *transfer) digestOwn() {
	e := t.e

	// Only one digest can be in progress. If there is one, the next tick tries again.
	if t.own != nil || e.hashing != nil {
		return
	}

	last := len(e.checkpoints) - 1
	switch {
	case last >= 0 && (e.checkpoints[last].state.N == e.lastN || t.busy == busyCalls):
		c := e.checkpoints[last]
		t.own = &checkpoint{state: c.state, snapshot: c.snapshot.Share(), clients: c.clients.Share()}
	case e.lastN != t.lastN && t.busy < busyCalls:
		t.lastN = e.lastN
		t.busy++
	default:
		t.own = &checkpoint{state: &message.State{N: e.lastN}, private: true}
		e.beginDigest(t.own, ownPieces)
	}
}

// hasOwn reports whether t.own is set and its digest is complete.
func (t *transfer) hasOwn() bool { return t.own != nil && t.e.hashing != t.own }

// end ends the transfer without installing a new state.
func (t *transfer) end() {
	e := t.e
	if t.hasOwn() { // Otherwise advanceDigest releases t.own once its digest is complete.
		t.own.release()
	}

	t.staged.drop()
	if e.saver != nil {
		e.saver.endProgress()
	}
	e.transfer = nil
}

// bucket returns the local content of bucket i in wire format, preferring a staged bucket to the replica's own. The
// result is valid until the next call.
func (t *transfer) bucket(i int) []byte {
	if _, ok := t.staged.buckets.Leaf(i); ok {
		return t.staged.buckets.Piece(i)
	}
	return t.own.snapshot.View(i, &t.scratch)
}

// query is a fetch request under construction.
type query struct {
	first       want
	n           uint64
	seed        uint64
	limit       int // the maximum number of wants
	differences bool
	indexes     []uint32
	prints      []byte
	since       uint64
}

// newQuery starts a request to the given source for wants of the same kind as w.
func (t *transfer) newQuery(w want, to int) *query {
	q := &query{
		first: w, n: t.state.N, seed: printSeed(t.state), limit: message.MaxIndexes,
		differences: t.sources[to].sendsDifferences() && !t.whole[w],
	}

	if w.component == message.Clients {
		// A client's difference builds on this replica's results, which cannot be trusted if its state is discarded.
		if q.differences && !t.e.Discarded() {
			q.since = t.own.state.N
		}

		switch {
		case w.level != 0:
			// A source answers with only one chunk of leaves.
			q.limit = 1
		case q.since == 0:
			q.limit = wholeClients
		}
	}
	return q
}

// add adds w to the request, with the fingerprints of what this replica already has of it. It returns false if w
// does not fit into this request.
func (q *query) add(t *transfer, w want) bool {
	prints := q.prints
	switch {
	case w.level == nodeLevel:
		// This one want stands for all nodes of its level, so it makes up a whole request.
		for i := range uint32(merkle.NumBuckets / merkle.Fanout / merkle.Fanout) {
			q.indexes = append(q.indexes, i)
		}
		t.compare()
		if q.differences {
			q.prints = appendDigestPrints(nil, t.ownNodes)
		}
		return true
	case w.component != message.Application: // Only the application's state has fingerprints.
	case !q.differences:
	case w.level == merkle.BucketLevel:
		first := w.index * merkle.Fanout
		prints = appendDigestPrints(prints, t.leaves[first:first+merkle.Fanout])
	case len(t.partial[w].data) > 0:
		// A piece that has partly arrived is continued as it is, so its list of fingerprints is empty.
		prints = append(prints, 0, 0)
	default:
		prints = merkle.AppendPrints(prints, q.seed, t.bucket(int(w.index)))
	}

	// A want whose fingerprints alone exceed the limit is requested without them, or it would never be sent.
	if len(prints) > message.MaxPrints {
		if len(q.indexes) > 0 {
			return false
		}
		prints = nil
	}

	q.prints = prints
	q.indexes = append(q.indexes, w.index)
	return true
}

func (q *query) message(offset uint64) message.Message {
	if q.first.level != 0 {
		return &message.FetchNodes{
			N: q.n, Component: q.first.component, Level: q.first.level, Indexes: q.indexes, Prints: q.prints,
		}
	}
	return &message.FetchPieces{
		N: q.n, Component: q.first.component, Indexes: q.indexes, Offset: offset, Prints: q.prints, Since: q.since,
	}
}
