package clienttable

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// TestTheClientTreeHasTheRootOfItsLeaves checks the incremental root against MerkleRoot, however leaves are
// changed, added and removed between two roots, and however many steps each root takes.
func TestTheClientTreeHasTheRootOfItsLeaves(t *testing.T) {
	rnd := rand.New(rand.NewPCG(8, 1))
	tree := newLab(t, nil).tree
	var leaves []crypto.Digest
	for round := range 3000 {
		if rnd.IntN(4) == 0 {
			size := rnd.IntN(1 << rnd.IntN(9))
			tree.Resize(size)
			kept := min(size, len(leaves))
			leaves = append(leaves[:kept], make([]crypto.Digest, size-kept)...)
			for i := kept; i < size; i++ {
				leaves[i] = testCluster.Hash(crypto.TagClient, fmt.Append(nil, round, i))
				tree.Set(i, leaves[i])
			}
		}
		for range rnd.IntN(5) * min(len(leaves), 1) {
			i := rnd.IntN(len(leaves))
			leaves[i] = testCluster.Hash(crypto.TagClient, fmt.Append(nil, round, -i))
			tree.Set(i, leaves[i])
		}
		for most := 1 + rnd.IntN(100); !tree.Step(most); {
		}
		if got, want := tree.Root(), testCluster.MerkleRoot(slices.Clone(leaves)); got != want {
			t.Fatalf("round %d, %d leaves: root %s, want %s", round, len(leaves), got, want)
		}
	}
}

// TestTheClientsRootIsThatOfTheirLeaves checks the root while clients are added, are evicted and send requests. It
// also checks that the last checkpoint's view of each client does not change.
func TestTheClientsRootIsThatOfTheirLeaves(t *testing.T) {
	l := newLab(t, func(c *Config) { c.MaxClients, c.ClientWindow = 40, 64 })
	rnd := rand.New(rand.NewPCG(8, 2))
	var pieces [][]byte // the clients' pieces at the last checkpoint
	last := l.checkpoint()
	for round := range 400 {
		for range rnd.IntN(8) {
			id, first := fmt.Sprint("c", rnd.IntN(35+round%50/40*20)), rnd.Uint64N(uint64(50+round))
			l.execute(id, first, text(rnd.IntN(300)))
			l.execute(id, first+1+rnd.Uint64N(20), text(rnd.IntN(30)))
		}
		l.endBatch()
		for i, want := range pieces {
			if !bytes.Equal(last.Piece(i), want) {
				t.Fatalf("round %d: client %q differs from what it was at the checkpoint", round, last.clients[i].name)
			}
		}
		if rnd.IntN(3) > 0 {
			continue
		}
		last.Release()
		pieces, last = nil, l.checkpoint()
		var leaves []crypto.Digest
		for _, c := range l.restarted().sortedClients() {
			leaves, pieces = append(leaves, c.Leaf()), append(pieces, c.AppendPiece(nil))
		}
		if got := last.Leaves(0, last.Len()); !slices.Equal(got, leaves) {
			t.Fatalf("round %d: peers would receive different leaves", round)
		}
		if want := testCluster.MerkleRoot(leaves); l.Root() != want {
			t.Fatalf("round %d, %d clients: root %s, want %s", round, len(pieces), l.Root(), want)
		}
	}
}
