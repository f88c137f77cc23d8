package execution

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// treeDigests are those of the state that is being fetched. One source sends all of them: of the nodes
// above the buckets first, and then of the buckets below those that differ from this replica's. A
// source of an older version sends those of all buckets, which only the root verifies.
type treeDigests struct {
	digestsLeft  int             // wants
	ownNodes     []crypto.Digest // above the buckets, as they are here
	nodes        []crypto.Digest // nil: not known
	leaves       []crypto.Digest // of all buckets; until they come, as they are here
	clientLeaves []crypto.Digest
}

// compare notes the digests as they are here: of staged buckets, or else of this replica's own.
func (t *transfer) compare() {
	t.leaves = t.own.snapshot.Leaves()
	staged := false
	for i := range t.leaves {
		if leaf, ok := t.staged.buckets.Leaf(i); ok {
			t.leaves[i], staged = leaf, true
		}
	}
	if staged {
		t.ownNodes = merkle.Parents(t.e.cfg.Cluster, t.leaves)
	} else {
		t.ownNodes = t.own.snapshot.Nodes()
	}
}

// onNodes takes digests.
func (t *transfer) onNodes(from int, m *message.Nodes) {
	w := want{m.Component, m.Level, m.First}
	if m.N != t.e.Transferring() || w.level == 0 || !t.isAskedOf(w, from) || len(m.Same) > 0 && !t.waiting[w].differences {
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

func (t *transfer) addClients(w want, m *message.Nodes) error {
	if len(t.clientLeaves)+len(m.Digests) > t.e.cfg.mostClients() {
		return errors.New("more clients than there may be")
	}
	t.clientLeaves = append(t.clientLeaves, m.Digests...)
	if len(m.Digests) == clientChunk { // there may be more
		t.todo = append(t.todo, want{message.Clients, w.level, w.index + 1})
		t.digestsLeft++
	}
	t.complete(w)
	return nil
}

// addNodes takes the digests of all nodes above the buckets, and asks for those of the buckets below
// the ones that differ.
func (t *transfer) addNodes(from int, w want, m *message.Nodes) error {
	all, ok := addSame(m, t.ownNodes)
	if !ok || merkle.RootOf(t.e.cfg.Cluster, all) != t.state.AppRoot {
		if t.misfit(from, w) {
			return nil
		}
		return errors.New("its nodes do not hash to the certified root")
	}
	t.nodes = all
	t.complete(w)
	for i := len(all) - 1; i >= 0; i-- {
		if all[i] != t.ownNodes[i] {
			t.todo = append(t.todo, want{message.Application, merkle.BucketLevel, uint32(i)})
			t.digestsLeft++
		}
	}
	return nil
}

// addLeaves takes the digests of the buckets below some nodes.
func (t *transfer) addLeaves(from int, w want, m *message.Nodes) error {
	list := m.Indexes
	if len(list) == 0 {
		for i := range max(len(m.Digests), 8*len(m.Same)) / merkle.Fanout {
			list = append(list, w.index+uint32(i))
		}
	}
	own := make([]crypto.Digest, 0, len(list)*merkle.Fanout)
	for _, i := range list {
		if i >= merkle.NumBuckets/merkle.Fanout {
			return errors.New("digests of no node")
		}
		own = append(own, t.leaves[i*merkle.Fanout:(i+1)*merkle.Fanout]...)
	}
	all, ok := addSame(m, own)
	if !ok || len(list) == 0 {
		return errors.New("digests of half a node")
	}
	var nodes []crypto.Digest
	if t.nodes != nil {
		nodes = merkle.Parents(t.e.cfg.Cluster, all)
	}
	for k, i := range list {
		w.index = i
		switch {
		case !t.isAskedOf(w, from): // it came before, from an earlier request
		case nodes == nil || nodes[k] == t.nodes[i]:
			copy(t.leaves[i*merkle.Fanout:], all[k*merkle.Fanout:(k+1)*merkle.Fanout])
			t.complete(w)
		case !t.misfit(from, w):
			return errors.New("its digests do not hash to those of their nodes")
		}
	}
	return nil
}

// verifyDigests compares the digests with the certified roots, and then asks for the missing pieces.
func (t *transfer) verifyDigests() error {
	c := t.e.cfg.Cluster
	if t.nodes == nil && merkle.RootOf(c, t.leaves) != t.state.AppRoot || c.MerkleRoot(slices.Clone(t.clientLeaves)) != t.state.ClientsRoot {
		t.digestsLeft++ // or it would seem that nothing is missing
		return errors.New("its digests do not hash to the certified roots")
	}
	t.stage()
	return nil
}

// A source that sends differences is asked for whole pieces after too many that did not fit: most
// sources' do, as fingerprints are equal once in 2^16 times.
const (
	misfitWeight = 16
	maxMisfits   = 8 * misfitWeight
)

// sendsDifferences reports whether to ask a source for what is missing here alone.
func (s *source) sendsDifferences() bool { return s.differences && s.misfits < maxMisfits }

// misfit asks for something again as a whole, after a difference that did not fit to what is here. It
// reports false if the answer was a whole one: then its sender is faulty.
func (t *transfer) misfit(from int, w want) bool {
	f := t.waiting[w]
	if !f.differences {
		return false
	}
	t.sources[from].misfits += misfitWeight
	t.whole[w] = true
	delete(t.waiting, w)
	t.dropPart(w)
	t.todo = append(t.todo, w)
	if f.left--; f.left == 0 {
		t.endFetch(f)
	}
	return true
}
