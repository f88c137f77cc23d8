//go:build liar

package replica

import (
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// A liar makes a replica in a test build misbehave in one way, which the environment variable PBFT_LIE selects:
//
//	equivocate  proposes one batch to half of the replicas and another to the rest, and votes for both
//	silent      sends nothing to replica 0; replica 0 itself sends nothing to the last replica
//	votes       votes for digests that nobody proposed, and claims to be far ahead
//	starve      never proposes the requests of the client named by PBFT_VICTIM
//	replies     sends wrong results to clients and to other replicas (lie_demo.go)
//	split       leaves its batches prepared but not committed (lie_demo.go)
//	state       sends corrupt pieces of state
//	flood       relays as many requests as it can from clients that do not exist
//	unwatched   acts like starve, but first relays the requests to the others, so that they know
//	            of them without having started a timer
//	victim      orders nothing and, as primary, fills the window of a single other replica with
//	            proposals (lie_views.go)
//	far         proposes once, at the end of the window, to a single other replica
//	questions   sends the others as many queries as it can
//	hold        as primary, holds each request back for almost two seconds (lie_hold.go)
//	shy         acts like hold, but serves at once whatever the other replicas have seen
//	reads       answers no reads and, as primary, keeps one backup from answering (lie_reads.go)
//	backdate    as primary, dates its batches almost as early as the others accept, while a file
//	            named "backdate" exists in its working directory
//
// If PBFT_LIE_CUE is set, the replica behaves well until a file exists whose name is that value followed by its index.
//
// The simulator has a counterpart of each of these (server/internal/sim/liar.go).
type liar struct {
	demoLiar
	flooded uint64 // flooded counts the requests that "flood" has sent.
	raised  uint64 // raised is the last read floor that "reads" has given its victim.
	bait    bait
	asked   []message.Message // asked holds the fixed queries that "questions" sends.
	self, n int
	cluster crypto.ClusterID
	other   map[uint64]*message.Batch // other holds, by number, the batches that "equivocate" sent to the second half.
}

const lying = true

// victim returns the name of the client to starve.
func victim() string { return os.Getenv("PBFT_VICTIM") }

func (l *liar) init(r *Replica) {
	l.replica = r
	l.self = r.o.Index
	l.n = len(r.cfg.Nodes)
	l.cluster = r.cluster
}

// postLies sends a message, letting the liar alter or drop it for each recipient.
func (r *Replica) postLies(s consensus.Send) {
	for to := range r.lies.n {
		if to == r.o.Index || (s.To != consensus.Everyone && s.To != to) {
			continue
		}

		m, changed := r.lies.send(to, s.Msg)
		if !changed {
			m = s.Msg
		}
		if m != nil {
			r.transport.Load().Send(message.ReplicaID(to), m)
		}
	}
}

// cued is set once the file of PBFT_LIE_CUE has appeared.
var cued atomic.Bool

func awaitsCue() bool { return !cued.Load() && os.Getenv("PBFT_LIE_CUE") != "" }

func testLie() string {
	if awaitsCue() {
		return ""
	}
	return os.Getenv("PBFT_LIE")
}

// wallUS returns the time that the core takes for the wall clock.
func (l *liar) wallUS(now time.Time) int64 {
	if testLie() != "backdate" {
		return now.UnixMicro()
	}

	if _, err := os.Stat("backdate"); err == nil {
		cfg := l.replica.cfg
		now = now.Add(-cfg.MaxDrift - cfg.ViewChangeTimeout*2/3) // The rest of the timeout is left for the transit.
	}
	return now.UnixMicro()
}

// corrupt puts the liar between the core and the rest of the replica.
func (l *liar) corrupt(loop *driver.Loop) {
	loop.Env = lyingEnv{Env: loop.Env}
	loop.Filter = func(in *consensus.Input) bool {
		if in.Kind == consensus.InTick && awaitsCue() {
			_, err := os.Stat(fmt.Sprint(os.Getenv("PBFT_LIE_CUE"), l.self))
			cued.Store(err == nil)
		}
		return !l.ignores(in)
	}
}

// send returns the message that the recipient gets instead of m, or nil to drop it. It reports false if m is to be sent
// unchanged.
func (l *liar) send(to int, m message.Message) (message.Message, bool) {
	switch testLie() {
	case "equivocate":
		return l.equivocate(to, m)
	case "silent":
		return nil, (to == 0 && l.self != 0) || (l.self == 0 && to == l.n-1)
	case "votes":
		return l.votes(m)
	case "victim":
		return nil, orders(m)
	case "state":
		if m, ok := m.(*message.Piece); ok && len(m.Data) > 0 {
			p := *m
			p.Data = append([]byte{m.Data[0] ^ 1}, m.Data[1:]...)
			return &p, true
		}
	}
	return nil, false
}

func (l *liar) equivocate(to int, m message.Message) (message.Message, bool) {
	if to < l.n/2 {
		return nil, false
	}

	switch m := m.(type) {
	case *message.PrePrepare:
		if l.other == nil || len(l.other) > 1<<10 {
			l.other = make(map[uint64]*message.Batch)
		}

		h := m.Batch.Header
		h.WallUS++
		b := message.NewBatch(l.cluster, h, m.Batch.Groups)
		l.other[h.N] = b
		return &message.PrePrepare{View: m.View, Batch: b}, true
	case *message.Prepare:
		if b := l.other[m.N]; b != nil {
			return &message.Prepare{View: m.View, N: m.N, Digest: b.Digest}, true
		}
	case *message.Commit:
		if b := l.other[m.N]; b != nil {
			return &message.Commit{View: m.View, N: m.N, Digest: b.Digest}, true
		}
	}
	return nil, false
}

func (l *liar) votes(m message.Message) (message.Message, bool) {
	switch m := m.(type) {
	case *message.Prepare:
		return &message.Prepare{View: m.View, N: m.N, Digest: crypto.Digest{1}}, true
	case *message.Commit:
		return &message.Commit{View: m.View, N: m.N, Digest: crypto.Digest{1}}, true
	case *message.Status:
		s := *m
		s.H += 1 << 30
		s.LastExecuted += 1 << 30
		s.LastCommitted += 1 << 30
		return &s, true
	}
	return nil, false
}

// ignores sees each input before the core does, and reports whether to drop it. On ticks, it also sends the liar's
// unsolicited messages.
func (l *liar) ignores(in *consensus.Input) bool {
	switch testLie() {
	case "flood":
		if in.Kind == consensus.InTick {
			l.flood()
		}
	case "questions":
		if in.Kind == consensus.InTick {
			l.question()
		}
	case lieReads:
		if in.Kind == consensus.InTick {
			l.blockReads()
		}
	case "starve":
		return isVictims(in)
	case "unwatched":
		if m, ok := in.Msg.(*message.Relay); ok && isVictims(in) {
			l.relayEarly(int(in.From), m)
		}
		return isVictims(in)
	case "victim":
		l.proposeToOne(in)
		return in.Kind == consensus.InRequest || (in.Kind == consensus.InMessage && orders(in.Msg))
	case "far":
		l.proposeToOne(in)
	}
	return false
}

// isVictims reports whether an input is one of the victim's requests.
func isVictims(in *consensus.Input) bool {
	if in.Kind == consensus.InRequest {
		return string(in.Group.Client) == victim()
	}
	m, ok := in.Msg.(*message.Relay)
	return ok && string(m.Group.Client) == victim()
}

// relayEarly relays a request to the others before its sender asks them to start a timer.
func (l *liar) relayEarly(from int, m *message.Relay) {
	for to := range l.n {
		if to != l.self && to != from {
			l.replica.transport.Load().Send(message.ReplicaID(to), &message.Relay{Group: m.Group})
		}
	}
}

// flood invents floodPerTick clients every 10 ms. It stops at maxFlood, because the replicas can be compared only once
// the flood is over.
const (
	floodPerTick = 200
	maxFlood     = 200_000
)

// flood relays invented requests to all replicas, the primary among them.
func (l *liar) flood() {
	for i := 0; i < floodPerTick && l.flooded < maxFlood; i++ {
		l.flooded++
		l.replica.transport.Load().Broadcast(&message.Relay{Group: l.invent(l.flooded)})
	}
}

// invent returns a valid request that no client sent.
func (l *liar) invent(k uint64) request.GroupView {
	g := request.Group{Client: fmt.Sprintf("invented %d/%d", l.self, k), Requests: []request.Request{{
		Number: 1, Kind: request.KindOperation, Op: []byte("get k"), ClientTime: request.NoClientTime,
	}}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err) // a liar that silently behaved well would let tests pass without checking anything
	}
	return v
}

// The liar sends as many queries as the links can carry, but leaves itself time to vote, because the cluster needs its
// votes.
const (
	questionsPerTick = 64      // the number of queries of each kind that each replica gets per tick
	questionsQueued  = 1 << 20 // the liar pauses while more bytes than this are queued for a replica
)

// makeQuestions returns the queries that never change. Each is valid and as large as allowed.
func (l *liar) makeQuestions() []message.Message {
	bodies := &message.FetchBody{Digests: make([]crypto.Digest, message.MaxFetch)}
	for i := range bodies.Digests {
		bodies.Digests[i] = crypto.Digest{1, byte(i)}
	}

	return []message.Message{
		bodies,
		&message.FetchViewChange{Ref: message.ViewChangeRef{Replica: message.ReplicaID(l.self), Digest: crypto.Digest{1}}},
		&message.FetchCertificate{},
		&message.FetchReply{Client: victim(), Number: 1},
		&message.Status{Status: message.Normal, WantStatus: true},
	}
}

// question asks every other replica for everything.
func (l *liar) question() {
	if l.asked == nil {
		l.asked = l.makeQuestions()
	}

	newest := l.replica.core.Info().LastCommitted
	first := newest - min(newest, message.MaxCommitted) + 1
	committed := &message.FetchCommitted{From: first, To: first + message.MaxCommitted - 1}

	for _, p := range l.replica.transport.Load().Peers() {
		if !p.Connected || p.QueuedBytes > questionsQueued {
			continue
		}
		for range questionsPerTick {
			l.replica.transport.Load().Send(message.ReplicaID(p.Index), l.asked...)
			l.replica.transport.Load().Send(message.ReplicaID(p.Index), committed)
		}
	}
}
