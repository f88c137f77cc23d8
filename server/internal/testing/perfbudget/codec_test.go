//go:build !quick

package perfbudget

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// someBatch is large enough that sequence and request numbers take several bytes to encode, as they do in a cluster
// that has been running for a while.
const someBatch = 1 << 20

// requestPath is the gateway's work for one batch: it parses each client's message, then encodes and checks the group
// in it.
type requestPath struct {
	tb     testing.TB
	frames [][]byte // frames holds one message from each client.
	sizes  []int    // sizes holds the encoded size of each client's group.
	in     wire.SessionRequest
}

func newRequestPath(tb testing.TB) path {
	p := &requestPath{tb: tb}
	for i := range clients {
		m := wire.SessionRequest{Groups: []wire.Group{{Handle: 3, Requests: requests(i, someBatch)}}}
		p.frames = append(p.frames, m.Append(nil))
		p.sizes = append(p.sizes, len(group(tb, i, someBatch).Raw))
	}
	return p
}

func (p *requestPath) prepare(int) {}

func (p *requestPath) handle() {
	for i, frame := range p.frames {
		if err := p.in.Parse(frame); err != nil {
			p.tb.Fatal(err)
		}
		g := request.Group{Client: "client-0", Session: session, Requests: p.in.Groups[0].Requests}
		view, err := request.ParseGroup(g.Append(make([]byte, 0, p.sizes[i])))
		if err == nil {
			err = message.CheckGroup(&view, false)
		}
		if err != nil || view.Count != groupSize {
			p.tb.Fatalf("got a group of %d requests and error %v, want %d requests and no error", view.Count, err, groupSize)
		}
	}
}

// proposalPath is what a backup does with the body of a pre-prepare.
type proposalPath struct {
	tb    testing.TB
	batch *message.Batch
}

func newProposalPath(tb testing.TB) path {
	h := message.Header{N: someBatch, WallUS: someBatch}
	return &proposalPath{tb, message.NewBatch(cluster, h, groups(tb, someBatch))}
}

func (p *proposalPath) prepare(int) {}

func (p *proposalPath) handle() {
	b, err := message.ParseBatch(cluster, limits, p.batch.Header, p.batch.Body)
	if err != nil {
		p.tb.Fatal(err)
	}
	if b.Digest != p.batch.Digest {
		p.tb.Fatalf("the digest is %s, want %s", b.Digest, p.batch.Digest)
	}
}

// replyPath is the reply to a batch: the replica encodes each session's block, and the
// client parses it.
type replyPath struct {
	tb     testing.TB
	blocks []wire.SessionResponse // blocks holds one response for each client.
	buf    []byte
	in     wire.SessionResponse
}

func newReplyPath(tb testing.TB) path {
	p := &replyPath{tb: tb}
	for i := range clients {
		k := wire.Block{Handle: 3, N: someBatch, View: 1}
		for _, r := range requests(i, someBatch) {
			k.Results = append(k.Results, request.Result{
				N: someBatch, Number: r.Number, Status: request.StatusOK, Value: []byte("OK"),
			})
		}
		p.blocks = append(p.blocks, wire.SessionResponse{Blocks: []wire.Block{k}})
	}
	return p
}

func (p *replyPath) prepare(int) {}

func (p *replyPath) handle() {
	for i := range p.blocks {
		p.buf = p.blocks[i].Append(p.buf[:0])
		if err := p.in.Parse(p.buf); err != nil {
			p.tb.Fatal(err)
		}
		if n := len(p.in.Blocks[0].Results); n != groupSize {
			p.tb.Fatalf("got %d results, want %d", n, groupSize)
		}
	}
}
