package merkle

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// The executor cannot run a batch while it is inside a call to the store, and hashing or copying a large state in
// one go takes as long as hundreds of batches. The tests in this file count how many buckets a single call hashes
// or copies.

const workKeys = 2000

// rewrite gives each of workKeys keys a new value, and calls the given function after each write.
func rewrite(s *Store, round int, after func()) {
	for i := range workKeys {
		s.Put(fmt.Append(nil, "k", i), fmt.Append(nil, round))
		after()
	}
}

func TestADigestHashesNoMoreBucketsThanItIsAskedTo(t *testing.T) {
	s := New(testCluster)
	rewrite(s, 0, func() {})
	changed := s.Changed()
	s.Checkpoint()
	rewrite(s, 1, func() {})
	if left := s.tree.pending.count(); left != changed {
		t.Fatalf("the checkpoint and the writes after it hashed %d buckets, want none", changed-left)
	}
	const piece = 50
	unhashed := func() int {
		n := s.tree.pending.count()
		for _, nodes := range s.tree.stale {
			n += nodes.count()
		}
		return n
	}
	for done := false; !done; {
		buckets, all := s.tree.pending.count(), unhashed()
		done = s.Digest(piece)
		if hashed := max(buckets-s.tree.pending.count(), all-unhashed()); hashed > piece {
			t.Fatalf("Digest(%d) hashed %d buckets or nodes", piece, hashed)
		}
	}
}

// TestVersionsAreMergedInPieces holds one snapshot while many others come and go, as happens
// while a peer fetches the state.
func TestVersionsAreMergedInPieces(t *testing.T) {
	s := New(testCluster)
	oldest := s.Checkpoint().version
	last := s.Checkpoint()
	// The oldest version has no copies of its own, so any that it gains come from merging.
	merged := 0
	check := func() {
		if n := len(oldest.buckets) - merged; n > 16 {
			t.Fatalf("one call merged %d buckets, want at most 16", n)
		}
		merged = len(oldest.buckets)
	}
	for round := range MaxIdle + 3 {
		rewrite(s, round, check)
		next := s.Checkpoint()
		check()
		last.Release()
		check()
		last = next
	}
	if merged < workKeys/2 {
		t.Fatalf("only %d buckets were merged", merged)
	}
}

// TestKnownDigestsAreNotRecomputed corrupts the data underneath a known digest, so that a call that recomputed the
// digest would return a different one.
func TestKnownDigestsAreNotRecomputed(t *testing.T) {
	key := []byte("k")
	i := BucketOf(key)
	damage := func(entries []byte) { entries[len(entries)-1]++ }
	s := New(testCluster)
	s.Put(key, []byte("v"))
	snapshot := s.Checkpoint()
	root, leaf, nodes, piece := s.CheckpointRoot(), snapshot.Leaf(i), snapshot.Nodes(), snapshot.Piece(i)

	s.tree.levels[0][i^1] = crypto.Digest{1}
	if !slices.Equal(snapshot.Nodes(), nodes) {
		t.Error("the nodes of the last checkpoint were hashed again")
	}
	damage(s.buckets[i].data)
	if snapshot.Leaf(i) != leaf || snapshot.Leaves()[i] != leaf {
		t.Error("an unchanged bucket was hashed again")
	}
	s.Put(key, []byte("new"))
	damage(snapshot.copied(i).Entries)
	if snapshot.Leaf(i) != leaf || snapshot.Leaves()[i] != leaf {
		t.Error("the copy of a bucket was hashed again")
	}

	other := New(testCluster)
	staged := NewStaged(other)
	if err := staged.Put(i, leaf, piece); err != nil {
		t.Fatal(err)
	}
	damage(staged.list[i].Entries)
	staged.Install(other.Checkpoint())
	if rootOf(other) != root {
		t.Error("a staged bucket was hashed again after it was installed")
	}
}
