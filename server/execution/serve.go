package execution

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// A lagging replica fetches a state that the others certified (docs/protocol.md section 9).
// This file has the side that serves it; transfer.go fetches.

const (
	// fragment is the largest part of a piece in one message.
	fragment = message.MaxFragment
	// answerBytes bounds the pieces in answer to one request. The peer asks again for the
	// rest, so that no request is amplified by more.
	answerBytes = 1 << 20
	// pieceOverhead is what a piece counts beside its bytes.
	pieceOverhead = 64
	// clientChunk is how many clients' leaves answer for one index.
	clientChunk = 4096

	// leaseTicks is how long an old checkpoint stays after the last request for it.
	// maxLeaseTicks bounds that from when a newer one is stable, or a peer that asks for
	// ever would keep it for ever. A tick is 10 ms.
	leaseTicks    = 1000
	maxLeaseTicks = 60_000

	// offerUS is how long, by agreed time, an offer is at least the same while peers look
	// for states: longer than replicas are apart in execution.
	offerUS = 500_000
)

// Post sends a message to a replica.
type Post func(to message.ReplicaID, m message.Message)

// Serve answers a peer that fetches state.
func (e *Engine) Serve(from message.ReplicaID, m message.Message, post Post) {
	switch m := m.(type) {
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

// serveManifest sends the state of the checkpoint at n, or an offer if that is gone. A checkpoint
// may live for some milliseconds only, and then each replica would offer another one. So it is the
// newest stable one that is the first of its half second: that follows from agreed time, and so
// all replicas offer the same.
func (e *Engine) serveManifest(from message.ReplicaID, n uint64, post Post) {
	e.searchedAt = e.tick + 1
	c := cmp.Or(e.checkpointAt(n), e.offer)
	if c == nil && len(e.checkpoints) > 0 {
		c = e.checkpoints[0]
	}
	if c != nil {
		e.renewLease(from, c)
		post(from, &message.Manifest{State: *c.state, Differences: true})
	}
}

// checkpointAt returns the checkpoint at n if it is kept, or nil.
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

// lease is the last request of a peer.
type lease struct {
	n    uint64 // checkpoint
	tick uint64
}

// leaseCheckpoint returns the checkpoint at n, and keeps it for a while. If it is gone, the
// peer is told which one there is.
func (e *Engine) leaseCheckpoint(from message.ReplicaID, n uint64, post Post) *checkpoint {
	c := e.checkpointAt(n)
	if c == nil {
		e.serveManifest(from, n, post)
		return nil
	}
	e.renewLease(from, c)
	return c
}

func (e *Engine) renewLease(from message.ReplicaID, c *checkpoint) {
	for len(e.leases) <= int(from) {
		e.leases = append(e.leases, lease{})
	}
	e.leases[from] = lease{c.state.N, e.tick}
}

// isLeased reports whether a peer fetches a checkpoint that is older than the stable one, or may
// begin to. Offers are kept only while peers search: each may cost a copy of the state.
func (e *Engine) isLeased(c *checkpoint) bool {
	if c == e.offer && e.searchedAt != 0 && e.tick-(e.searchedAt-1) < leaseTicks {
		return true
	}
	return e.tick-c.supersededAt < maxLeaseTicks && slices.ContainsFunc(e.leases, func(l lease) bool {
		return l.n == c.state.N && e.tick-l.tick < leaseTicks
	})
}

// expireLeases releases the old checkpoints that no peer fetches any more.
func (e *Engine) expireLeases() {
	e.leased = slices.DeleteFunc(e.leased, func(c *checkpoint) bool {
		if e.isLeased(c) {
			return false
		}
		if c == e.offer {
			e.offer = nil
		}
		c.release(e.clients)
		return true
	})
}

// serveNodes sends digests: of the children of inner nodes, or of a chunk of clients.
func (e *Engine) serveNodes(from message.ReplicaID, c *checkpoint, m *message.FetchNodes, post Post) {
	out := &message.Nodes{N: m.N, Component: m.Component, Level: m.Level, First: m.Indexes[0]}
	switch m.Component {
	case message.Application:
		for k, i := range m.Indexes {
			if out.Digests = e.appendChildren(out.Digests, c, m.Level, int(i)); out.Digests == nil {
				return
			}
			if i != out.First+uint32(k) {
				out.Indexes = m.Indexes
			}
		}
		omitSame(out, m.Prints)
	case message.Clients:
		first := min(int(m.Indexes[0])*clientChunk, len(c.clients.clients))
		end := min(first+clientChunk, len(c.clients.clients))
		out.Digests = append(out.Digests, e.clients.leavesOf(c.clients, first, end)...)
	default:
		return
	}
	post(from, out)
}

// appendChildren appends the digests below a node of the application's tree. It returns nil if there
// is no such node.
func (e *Engine) appendChildren(list []crypto.Digest, c *checkpoint, level uint32, i int) []crypto.Digest {
	first := i * merkle.Fanout
	switch {
	case first >= merkle.NumBuckets || level == nodeLevel && first >= merkle.NumBuckets/merkle.Fanout:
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

// servePieces sends pieces in fragments, up to the bytes of one answer. Where the peer has a part of
// one, it sends the difference.
func (e *Engine) servePieces(from message.ReplicaID, c *checkpoint, m *message.FetchPieces, post Post) {
	sent, offset, prints := 0, m.Offset, m.Prints
	for _, i := range m.Indexes {
		if sent >= answerBytes {
			return
		}
		var has merkle.Prints
		has, prints = merkle.NextPrints(prints)
		if d, cost := e.difference(c, m, i, has); d != nil && offset == 0 {
			post(from, &message.Piece{N: m.N, Component: m.Component, Index: i, Size: uint64(len(d)), Data: d, Difference: true})
			sent += cost + pieceOverhead
			continue
		}
		data := e.piece(c, m.Component, i)
		if len(data) > answerBytes {
			e.cachedPiece = cachedPiece{m.N, m.Component, i, data, e.tick}
		}
		for first := true; first || offset < uint64(len(data)); first = false {
			if sent >= answerBytes || offset > uint64(len(data)) {
				return
			}
			part := data[offset:min(offset+fragment, uint64(len(data)))]
			post(from, &message.Piece{N: m.N, Component: m.Component, Index: i, Offset: offset, Size: uint64(len(data)), Data: part})
			sent += len(part) + pieceOverhead
			offset += uint64(len(part))
		}
		offset = 0
	}
}

// cachedPiece is the last piece that took more than one answer: the peer asks for the next
// part at once, and to make a part costs as much as to make the whole.
type cachedPiece struct {
	n         uint64 // checkpoint
	component message.Component
	index     uint32
	data      []byte
	tick      uint64 // of the last request
}

// piece returns a piece of a checkpoint, or nil if there is none with this index.
func (e *Engine) piece(c *checkpoint, component message.Component, i uint32) []byte {
	p := &e.cachedPiece
	switch {
	case p.data != nil && p.n == c.state.N && p.component == component && p.index == i:
		return p.data
	case component == message.Application && i < merkle.NumBuckets:
		return c.snapshot.Piece(int(i))
	case component == message.Clients && int(i) < len(c.clients.clients):
		return clientPiece(e.clients.clientAt(c.clients, c.clients.clients[i]))
	case component == message.History && i == 0:
		return appendFrontier(nil, &c.frontier)
	case component == message.Configuration && i == 0:
		return c.epochs.append(nil)
	}
	return nil
}
