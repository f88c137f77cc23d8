package execution

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// treeDigests holds the digests of the state that is being fetched. A single source sends all of them: first those
// of the buckets' parent nodes, and then those of the buckets below each node that differs from this replica's.
type treeDigests struct {
	digestsLeft  int             // the number of outstanding wants for digests
	ownNodes     []crypto.Digest // the local digests of the buckets' parent nodes
	nodes        []crypto.Digest // the fetched digests of those nodes, or nil until they have arrived
	leaves       []crypto.Digest // the digests of all buckets; each is the local one until it has been fetched
	clientLeaves []crypto.Digest
}

// compare initialises leaves and ownNodes with the local digests, preferring staged buckets to this replica's own.
func (t *transfer) compare() {
	t.leaves = t.own.snapshot.Leaves()
	staged := false
	for i := range t.leaves {
		if leaf, ok := t.staged.buckets.Leaf(i); ok {
			t.leaves[i] = leaf
			staged = true
		}
	}

	if staged {
		t.ownNodes = merkle.Parents(t.e.cfg.Cluster, t.leaves)
	} else {
		t.ownNodes = t.own.snapshot.Nodes()
	}
}

// onNodes handles an answer that carries digests.
func (t *transfer) onNodes(from int, m *message.Nodes) {
	w := want{component: m.Component, level: m.Level, index: m.First}
	if m.N != t.e.Transferring() || w.level == 0 || !t.isAskedOf(w, from) {
		return
	}

	// An answer that omits digests may be a late one to an earlier request. It is ignored if the current request is for
	// all of them, because a collision of fingerprints would otherwise get a correct source banned.
	if len(m.Same) > 0 && !t.waiting[w].differences {
		return
	}

	var err error
	switch {
	case w.component == message.Clients:
		err = t.addClients(w, m)
	case w.level == nodeLevel:
		err = t.addNodes(from, w, m)
	default:
		err = t.addLeaves(from, w, m)
	}

	if err == nil && t.digestsLeft == 0 {
		err = t.verifyDigests()
	}
	if err != nil {
		t.ban(from, err)
	}
}

// addClients stores a chunk of the clients' leaves. They cannot be verified until all have arrived, so only the limit
// on clients keeps a faulty source from sending chunks for ever.
func (t *transfer) addClients(w want, m *message.Nodes) error {
	if len(t.clientLeaves)+len(m.Digests) > t.e.cfg.mostClients() {
		return errors.New("the state has more clients than the limit allows")
	}

	t.clientLeaves = append(t.clientLeaves, m.Digests...)
	if len(m.Digests) == clientChunk { // A full chunk may be followed by another.
		t.todo = append(t.todo, want{component: message.Clients, level: w.level, index: w.index + 1})
		t.digestsLeft++
	}
	t.complete(w)
	return nil
}

// addNodes verifies and stores the digests of the buckets' parent nodes. For each node that differs from the local
// one, it queues a want for the digests of the buckets below it.
func (t *transfer) addNodes(from int, w want, m *message.Nodes) error {
	all, ok := addSame(m, t.ownNodes)
	if !ok || merkle.RootOf(t.e.cfg.Cluster, all) != t.state.AppRoot {
		if t.noteFailedDelta(from, w) {
			return nil
		}
		return errors.New("its nodes do not hash to the certified root")
	}

	t.nodes = all
	t.complete(w)

	// The wants form a stack, so pushing them in descending order has them requested in ascending order.
	for i := len(all) - 1; i >= 0; i-- {
		if all[i] != t.ownNodes[i] {
			t.todo = append(t.todo, want{component: message.Application, level: merkle.BucketLevel, index: uint32(i)})
			t.digestsLeft++
		}
	}
	return nil
}

// addLeaves verifies and stores the digests of the buckets below one or more nodes.
func (t *transfer) addLeaves(from int, w want, m *message.Nodes) error {
	// An answer lists its nodes only if they are not consecutive. Otherwise its length says how many there are.
	indexes := m.Indexes
	if len(indexes) == 0 {
		for i := range max(len(m.Digests), 8*len(m.Same)) / merkle.Fanout {
			indexes = append(indexes, w.index+uint32(i))
		}
	}

	own := make([]crypto.Digest, 0, len(indexes)*merkle.Fanout)
	for _, i := range indexes {
		if i >= merkle.NumBuckets/merkle.Fanout {
			return errors.New("it sent digests for a node that does not exist")
		}
		own = append(own, t.leaves[i*merkle.Fanout:(i+1)*merkle.Fanout]...)
	}
	all, ok := addSame(m, own)
	if !ok || len(indexes) == 0 {
		return errors.New("it sent an incomplete list of digests")
	}

	nodes := merkle.Parents(t.e.cfg.Cluster, all)
	for k, i := range indexes {
		w.index = i
		switch {
		case !t.isAskedOf(w, from): // An earlier request has already delivered this node.
		case nodes[k] == t.nodes[i]:
			copy(t.leaves[i*merkle.Fanout:], all[k*merkle.Fanout:(k+1)*merkle.Fanout])
			t.complete(w)
		case !t.noteFailedDelta(from, w):
			return errors.New("its digests do not hash to those of their nodes")
		}
	}
	return nil
}

// verifyDigests checks the clients' leaves against the certified root, and then queues wants for the missing pieces.
// The digests of the buckets were verified as they arrived.
func (t *transfer) verifyDigests() error {
	// The leaves are copied because MerkleRoot overwrites its argument.
	if t.e.cfg.Cluster.MerkleRoot(slices.Clone(t.clientLeaves)) != t.state.ClientsRoot {
		t.digestsLeft++ // Otherwise the transfer would appear to be complete.
		return errors.New("its digests do not hash to the certified roots")
	}

	t.stage()
	return nil
}

// A failed delta is a difference that does not produce the expected digest. Even correct sources cause a few, because
// two fingerprints collide once in 2^16 times. Each one adds failedDeltaWeight to the source's score, and each
// completed want subtracts one. While the score is at least maxFailedDeltas, the source is asked only for whole pieces.
const (
	failedDeltaWeight = 16
	maxFailedDeltas   = 8 * failedDeltaWeight
)

// sendsDifferences reports whether the source should be asked for differences rather than whole pieces.
func (s *source) sendsDifferences() bool { return s.failedDeltas < maxFailedDeltas }

// noteFailedDelta handles an answer for w that failed verification. If the request allowed differences, the cause may
// be a collision of fingerprints, so it queues w to be fetched whole. Otherwise it returns false: the sender is faulty.
func (t *transfer) noteFailedDelta(from int, w want) bool {
	f := t.waiting[w]
	if !f.differences {
		return false
	}

	t.sources[from].failedDeltas += failedDeltaWeight
	t.whole[w] = true
	delete(t.waiting, w)
	t.dropPart(w)
	t.todo = append(t.todo, w)

	f.left--
	if f.left == 0 {
		t.endFetch(f)
	}
	return true
}
