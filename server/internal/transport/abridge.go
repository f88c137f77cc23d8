package transport

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	// abridgeFrom is the number of voters at which the saving is worth the risk of an extra round trip.
	abridgeFrom = 13
	// votesKept is the number of checkpoint votes that are remembered for each voter. Its lowest one is dropped first, so
	// nobody can displace another replica's votes by replaying older ones.
	votesKept = 8
	// wholesKept is the number of consecutive views whose view changes a peer can ask for. Later ones supersede them.
	wholesKept = 4
)

// abridged is a view change without its certificate, which the receiver rebuilds from the votes that it has seen. If
// every replica sent a quorum's votes to every other, the traffic would grow with the cube of their number.
type abridged struct {
	message.ViewChange
	voters uint64        // a bitmap of the replicas whose votes were left out
	whole  crypto.Digest // the digest of the whole view change
}

// abridge takes the output of encode, and returns what to send to the peer. Only this replica's own view changes are
// abridged, so that those that it forwards repair a loss in a single step.
func (p *peer) abridge(whole message.Message, size int) (message.Message, int) {
	m, ok := original(whole).(*message.ViewChange)
	if !ok || m.Replica != p.t.self {
		return whole, size
	}
	hasCertificate := m.H > 0
	if !hasCertificate || size > sizeAbridged || !p.rebuilds.Load() {
		return whole, size
	}

	// The peer will ask for the whole message if it lacks any of the votes.
	p.wholes[m.NewView%wholesKept].Store(&entry{msg: whole, size: size})

	a := &abridged{ViewChange: *m, whole: m.Digest(p.t.o.Config.ClusterID)}
	a.Certificate.Votes = nil
	for _, v := range m.Certificate.Votes {
		a.voters |= 1 << v.Replica
	}
	return encode(a)
}

// rebuild restores a view change, which the caller must then verify. If it cannot, it asks the peer for the whole
// message and returns nil. That is no fault of the peer's: a voter may have withheld its vote, or signed it twice.
func (l *link) rebuild(a *abridged) message.Message {
	// The peer pays for the votes, or a few bytes could take up a lot of time and memory.
	t := l.p.t
	if l.p.work.AllowN(time.Now(), bits.OnesCount64(a.voters)) {
		a.Certificate.Votes = t.votes.find(a.H, a.voters)
		if a.Digest(t.o.Config.ClusterID) == a.whole {
			return &a.ViewChange
		}
	}

	l.connect.putUrgent(appendNonce(nil, kindFetchWhole, a.NewView))
	return nil
}

// sendWhole answers a request from the peer's rebuild, at most once for each abridged message.
func (p *peer) sendWhole(view uint64) {
	if e := p.wholes[view%wholesKept].Swap(nil); e != nil {
		p.send(e.msg, e.size)
	}
}

// recentVotes holds each voter's highest checkpoint votes, in ascending order.
type recentVotes struct {
	mu sync.Mutex
	by map[message.ReplicaID][]message.Checkpoint
}

func compareN(v message.Checkpoint, n uint64) int { return cmp.Compare(v.N, n) }

// note remembers the votes in a message that this replica has verified or is sending.
func (r *recentVotes) note(m message.Message) {
	var votes []message.Checkpoint
	switch m := m.(type) {
	case *message.Checkpoint:
		votes = []message.Checkpoint{*m}
	case *message.StableCertificate:
		votes = m.Certificate.Votes
	case *message.ViewChange:
		votes = m.Certificate.Votes
	}

	for _, v := range votes {
		r.add(v)
	}
}

// add remembers a vote, unless it already holds one from that voter for the same checkpoint.
func (r *recentVotes) add(v message.Checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()

	kept := r.by[v.Replica]
	i, found := slices.BinarySearchFunc(kept, v.N, compareN)
	if found {
		return
	}

	kept = slices.Insert(kept, i, v)
	excess := max(0, len(kept)-votesKept)
	r.by[v.Replica] = kept[excess:]
}

// find returns the votes for checkpoint n that it holds from the replicas in a bitmap.
func (r *recentVotes) find(n, voters uint64) (votes []message.Checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// Each round takes the lowest bit that is set, and then clears it.
	for ; voters != 0; voters &= voters - 1 {
		voter := message.ReplicaID(bits.TrailingZeros64(voters))
		kept := r.by[voter]
		if i, found := slices.BinarySearchFunc(kept, n, compareN); found {
			votes = append(votes, kept[i])
		}
	}
	return votes
}
