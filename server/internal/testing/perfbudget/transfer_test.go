//go:build !quick

package perfbudget

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// lagging is a pair of engines: replica fetches the state from source, which stands in for all of its peers.
type lagging struct {
	tb              testing.TB
	source, replica *execution.Engine
	lastN, stable   uint64
	numbers         uint64 // numbers is how many request numbers each writer has used.
	tick            uint64
	keys            int   // keys is the number of keys in the state.
	whole           int   // whole is the size of a full transfer, in bytes.
	posted          int   // posted counts the bytes of state and digests that both engines have sent.
	pieces          int   // pieces counts the calls to the source since its last checkpoint.
	digests         []int // digests records how many calls each checkpoint digest took.

	// call runs f, which calls an engine, and may measure it under the name what.
	call func(what string, f func())
}

// newLagging returns a source that keeps a state with the given number of keys in db, and a replica that has already
// fetched all of it.
func newLagging(tb testing.TB, keys int, db execution.StateStore) *lagging {
	l := &lagging{
		tb: tb, source: newStoreEngine(tb, 0, keys, db), replica: newStoreEngine(tb, replicas-1, keys, nil),
		keys: keys, call: func(_ string, f func()) { f() },
	}
	l.write(keys)
	x := l.fetch()
	l.whole = x.bytes
	tb.Logf("all keys: %.2f MB in %d messages", float64(x.bytes)/1e6, x.messages)
	return l
}

// fetching is a transfer in progress.
type fetching struct {
	*lagging
	state           *message.State
	queue           []parcel
	bytes, messages int // Both directions are counted.
	done            bool
}

type parcel struct {
	from, to message.ReplicaID
	m        message.Message
}

// fetch fetches the source's state.
func (l *lagging) fetch() *fetching {
	x := l.beginFetch()
	for range 1000 {
		x.step(1 << 30)
		if x.done {
			return x
		}
	}
	l.tb.Fatalf("no state was installed after %d messages", x.messages)
	return nil
}

func (l *lagging) beginFetch() *fetching {
	x := &fetching{lagging: l, state: l.source.CheckpointState(l.lastN)}
	l.stable = l.lastN
	c := &message.Certificate{}
	for i := range replicas - 1 {
		c.Votes = append(c.Votes, message.Checkpoint{
			N: l.lastN, Replica: message.ReplicaID(i), Digest: message.CheckpointDigest(cluster, x.state),
		})
	}
	l.replica.Install(c, []int{0, 1, 2, 3})
	return x
}

func (x *fetching) post(from message.ReplicaID) execution.Post {
	return func(to message.ReplicaID, m message.Message) {
		x.queue = append(x.queue, parcel{from, to, m})
		switch m := m.(type) {
		case *message.Piece:
			x.posted += len(m.Data)
		case *message.Nodes:
			x.posted += len(m.Digests) * len(crypto.Digest{})
		}
	}
}

// step advances the clock by one tick and delivers up to most messages.
func (x *fetching) step(most int) {
	const self = replicas - 1
	x.tick++
	x.source.Tick(x.tick, nil)
	x.call("Advance of the transfer", func() { x.replica.Tick(x.tick, x.post(self)) })
	for x.replica.HasWork() {
		x.call("Advance of the transfer", func() { x.replica.Advance() })
	}
	for ; most > 0 && len(x.queue) > 0 && !x.done; most-- {
		p := x.queue[0]
		x.queue = x.queue[1:]
		x.bytes += wireSize(x.tb, p.m)
		x.messages++
		if p.to != self {
			x.call("Serve", func() { x.source.Serve(p.from, p.m, x.post(p.to)) })
			continue
		}
		x.call("Receive", func() {
			if done := x.replica.Receive(p.from, p.m, x.post(self)); done != nil {
				x.done = true
				if *done.State != *x.state {
					x.tb.Fatalf("installed %+v, want %+v", done.State, x.state)
				}
			}
		})
	}
}

// wireSize returns the size of a frame that holds only m, which must be a state transfer message.
func wireSize(tb testing.TB, m message.Message) int {
	w := &pbftv1.PeerMessage{}
	switch m := m.(type) {
	case *message.FetchManifest:
		w.Message = &pbftv1.PeerMessage_FetchManifest{FetchManifest: &pbftv1.FetchManifest{N: m.N, Digest: m.Digest[:]}}
	case *message.Manifest:
		s := &m.State
		w.Message = &pbftv1.PeerMessage_Manifest{Manifest: &pbftv1.Manifest{
			Epoch: s.Epoch, N: s.N, AppRoot: s.AppRoot[:], ClientsRoot: s.ClientsRoot[:], HistoryRoot: s.HistoryRoot[:],
			HistorySize: s.HistorySize, LastTimeUs: s.LastTimeUS, ConfigDigest: s.ConfigDigest[:], Differences: m.Differences,
		}}
	case *message.FetchNodes:
		w.Message = &pbftv1.PeerMessage_FetchNodes{FetchNodes: &pbftv1.FetchNodes{
			N: m.N, Component: pbftv1.Component(m.Component), Level: m.Level, Indexes: m.Indexes, Prints: m.Prints,
		}}
	case *message.Nodes:
		w.Message = &pbftv1.PeerMessage_Nodes{Nodes: &pbftv1.Nodes{
			N: m.N, Component: pbftv1.Component(m.Component), Level: m.Level, First: m.First,
			Digests: digests(m.Digests), Same: m.Same, Indexes: m.Indexes,
		}}
	case *message.FetchPieces:
		w.Message = &pbftv1.PeerMessage_FetchPieces{FetchPieces: &pbftv1.FetchPieces{
			N: m.N, Component: pbftv1.Component(m.Component), Indexes: m.Indexes, Offset: m.Offset,
			Prints: m.Prints, Since: m.Since,
		}}
	case *message.Piece:
		w.Message = &pbftv1.PeerMessage_Piece{Piece: &pbftv1.Piece{
			N: m.N, Component: pbftv1.Component(m.Component), Index: m.Index, Offset: m.Offset,
			Size: m.Size, Data: m.Data, Difference: m.Difference,
		}}
	default:
		tb.Fatalf("%T is not a state transfer message", m)
	}
	return proto.Size(&pbftv1.PeerFrame{Messages: []*pbftv1.PeerMessage{w}})
}

func digests(list []crypto.Digest) (out [][]byte) {
	for i := range list {
		out = append(out, list[i][:])
	}
	return out
}
