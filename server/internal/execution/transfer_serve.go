package execution

import (
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// A lagging replica fetches a state that the others have certified (storage.md section 9). This file implements
// the serving side; transfer_requests.go implements the fetching side.

const (
	// fragment is the maximum number of bytes of a piece that one message carries.
	fragment = message.MaxFragment
	// answerBytes limits the bytes of pieces sent in answer to one request, so that a small request cannot cause an
	// arbitrarily large answer. The peer asks again for the rest.
	answerBytes = 1 << 20
	// pieceOverhead is charged against answerBytes for each message, in addition to its data.
	pieceOverhead = 64
	// clientChunk is the number of client leaves that are sent for one requested index.
	clientChunk = 4096

	// offerUS is how long, in microseconds of agreed time, a replica keeps offering the same checkpoint to peers that
	// are searching for a state. It is longer than the usual lag in execution between replicas.
	offerUS = 500_000
)

// Post sends a message to a replica.
type Post func(to message.ReplicaID, m message.Message)

// Serve answers a request from a peer that is fetching a state or a part of the history.
func (e *Engine) Serve(from message.ReplicaID, m message.Message, post Post) {
	switch m := m.(type) {
	case *message.FetchHistory:
		e.refiller.Serve(int(from), m, post)
	case *message.FetchManifest:
		e.serveManifest(from, m.N, post)
	case *message.FetchNodes:
		if c := e.leaseCheckpoint(from, m.N, post); c != nil {
			e.serveNodes(from, c, m, post)
		}
	case *message.FetchPieces:
		if c := e.leaseCheckpoint(from, m.N, post); c != nil {
			e.servePieces(from, c, m, post)
		}
	}
}

// serveManifest sends the manifest of the checkpoint at n, or offers another checkpoint if that one is gone.
//
// Under load, a checkpoint may live for only a few milliseconds, so if each replica offered its latest, they would
// all offer different ones. The offer is therefore the newest stable checkpoint that was the first in its period of
// offerUS. That depends only on agreed time, so all replicas offer the same one.
func (e *Engine) serveManifest(from message.ReplicaID, n uint64, post Post) {
	e.searchedAt = e.tick + 1
	c := cmp.Or(e.checkpointAt(n), e.offer)
	if c == nil && len(e.checkpoints) > 0 {
		c = e.checkpoints[0]
	}

	// The lease begins with the offer, or the checkpoint could be gone before the peer's first request arrives.
	if c != nil {
		e.renewLease(from, c, e.tick)
		post(from, &message.Manifest{State: *c.state, Differences: true})
	}
}

// checkpointAt returns the checkpoint at n, or nil if it is not retained.
func (e *Engine) checkpointAt(n uint64) *checkpoint {
	for _, list := range [][]*checkpoint{e.checkpoints, e.leased} {
		for _, c := range list {
			if c.state.N == n {
				return c
			}
		}
	}
	return nil
}

// leaseCheckpoint returns the checkpoint at n, and retains it for a while. If the checkpoint is gone, it offers the
// peer another one and returns nil.
func (e *Engine) leaseCheckpoint(from message.ReplicaID, n uint64, post Post) *checkpoint {
	c := e.checkpointAt(n)
	if c == nil {
		e.serveManifest(from, n, post)
		return nil
	}
	e.renewLease(from, c, e.tick)
	return c
}

// serveNodes sends the digests of the children of the requested inner nodes, or the leaves of a chunk of clients.
func (e *Engine) serveNodes(from message.ReplicaID, c *checkpoint, m *message.FetchNodes, post Post) {
	out := &message.Nodes{N: m.N, Component: m.Component, Level: m.Level, First: m.Indexes[0]}
	switch m.Component {
	case message.Application:
		for k, i := range m.Indexes {
			out.Digests = e.appendChildren(out.Digests, c, m.Level, int(i))
			if out.Digests == nil {
				return
			}

			// The peer takes the nodes to be consecutive unless the answer lists them.
			if i != out.First+uint32(k) {
				out.Indexes = m.Indexes
			}
		}
		omitSame(out, m.Prints)
	case message.Clients:
		first := min(int(m.Indexes[0])*clientChunk, c.clients.Len())
		end := min(first+clientChunk, c.clients.Len())
		out.Digests = append(out.Digests, c.clients.Leaves(first, end)...)
	default:
		return
	}
	post(from, out)
}

// appendChildren appends the digests of the children of a node in the application's tree. It returns nil if there is
// no such node.
func (e *Engine) appendChildren(list []crypto.Digest, c *checkpoint, level uint32, i int) []crypto.Digest {
	first := i * merkle.Fanout
	switch {
	case first >= merkle.NumBuckets || (level == nodeLevel && first >= merkle.NumBuckets/merkle.Fanout):
		return nil
	case level != nodeLevel:
		for i := range merkle.Fanout {
			list = append(list, c.snapshot.Leaf(first+i))
		}
		return list
	}

	if c.nodes == nil {
		c.nodes = c.snapshot.Nodes()
	}
	return append(list, c.nodes[first:first+merkle.Fanout]...)
}

// servePieces sends the requested pieces in fragments, until it has sent answerBytes. If the peer already has part of
// a piece, it sends only the difference.
func (e *Engine) servePieces(from message.ReplicaID, c *checkpoint, m *message.FetchPieces, post Post) {
	sent := 0
	offset := m.Offset
	prints := m.Prints
	for _, i := range m.Indexes {
		if sent >= answerBytes {
			return
		}

		var has merkle.Fingerprints
		has, prints = merkle.NextPrints(prints)
		if d, cost := e.difference(c, m, i, has); d != nil && offset == 0 {
			post(from, &message.Piece{N: m.N, Component: m.Component, Index: i, Size: uint64(len(d)), Data: d, Difference: true})
			sent += cost + pieceOverhead
			continue
		}

		data := e.piece(c, m.Component, i)
		if len(data) > answerBytes {
			e.cachedPiece = cachedPiece{n: m.N, component: m.Component, index: i, data: data, tick: e.tick}
		}

		// Even an empty piece is answered with one message.
		for first := true; first || offset < uint64(len(data)); first = false {
			if sent >= answerBytes || offset > uint64(len(data)) {
				return
			}

			part := data[offset:min(offset+fragment, uint64(len(data)))]
			post(from, &message.Piece{
				N: m.N, Component: m.Component, Index: i, Offset: offset, Size: uint64(len(data)), Data: part,
			})
			sent += len(part) + pieceOverhead
			offset += uint64(len(part))
		}

		offset = 0 // The request's offset applies only to its first piece.
	}
}

// cachedPiece holds the last piece that was too large for one answer. The peer will ask for the next part straight
// away, and building a part costs as much as building the whole piece.
type cachedPiece struct {
	n         uint64 // the checkpoint that the piece belongs to
	component message.Component
	index     uint32
	data      []byte
	tick      uint64 // the tick of the last request for it
}

// piece returns a piece of a checkpoint, or nil if there is none with this index.
func (e *Engine) piece(c *checkpoint, component message.Component, i uint32) []byte {
	p := &e.cachedPiece
	switch {
	case p.data != nil && p.n == c.state.N && p.component == component && p.index == i:
		return p.data
	case component == message.Application && i < merkle.NumBuckets:
		return c.snapshot.Piece(int(i))
	case component == message.Clients && int(i) < c.clients.Len():
		return c.clients.Piece(int(i))
	case component == message.History && i == 0:
		return appendFrontier(nil, &c.frontier)
	case component == message.Configuration && i == 0:
		return c.epochs.append(nil)
	}
	return nil
}
