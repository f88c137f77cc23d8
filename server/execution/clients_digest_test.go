package execution

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// TestTheClientTreeHasTheRootOfItsLeaves checks the incremental root against MerkleRoot, however leaves are
// changed, added and removed between two roots, and however many steps each root takes.
func TestTheClientTreeHasTheRootOfItsLeaves(t *testing.T) {
	rnd := rand.New(rand.NewPCG(8, 1))
	tree := newClientTable(&Config{Params: message.Params{Cluster: testCluster}}).tree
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
	l := newLab(t, &echo{}, func(c *Config) { c.MaxClients, c.ClientWindow = 40, 64 })
	rnd := rand.New(rand.NewPCG(8, 2))
	var pieces [][]byte // the clients' pieces at the last checkpoint
	var before *clientVersion
	for round := range 400 {
		var groups []request.GroupView
		for range rnd.IntN(8) {
			first := rnd.Uint64N(uint64(50 + round))
			list := []op{{first, text(rnd.IntN(300))}, {first + 1 + rnd.Uint64N(20), text(rnd.IntN(30))}}
			groups = append(groups, group(t, fmt.Sprint("c", rnd.IntN(35+round%50/40*20)), 1, list...))
		}
		x := l.next(groups...)
		x.Checkpoint = rnd.IntN(3) == 0
		out := l.Execute(x)
		for i, want := range pieces {
			m := l.clients.clientAt(before, before.clients[i])
			if got := clientPiece(m); string(got) != string(want) {
				t.Fatalf("round %d: client %q differs from what it was at the checkpoint", round, m.name)
			}
		}
		if !x.Checkpoint {
			continue
		}
		var leaves []crypto.Digest
		pieces, before = nil, l.newestCheckpoint().clients
		for _, c := range l.clients.sortedClients() {
			fresh, err := l.clients.parseClientPiece(c.leaf, clientPiece(&c.clientState))
			if err != nil {
				t.Fatal(err)
			}
			leaves = append(leaves, fresh.leaf)
			pieces = append(pieces, clientPiece(&c.clientState))
		}
		if got := l.clients.leavesOf(before, 0, len(leaves)); !slices.Equal(got, leaves) {
			t.Fatalf("round %d: peers would receive different leaves", round)
		}
		if want := l.cfg.Cluster.MerkleRoot(leaves); out.State.ClientsRoot != want {
			t.Fatalf("round %d, %d clients: root %s, want %s", round, len(pieces), out.State.ClientsRoot, want)
		}
	}
}

// TestTheClientsPagesAreHashedInPieces checks that no call holds the executor for long by hashing
// much of the client table. The batch after a checkpoint is the critical one, because it changes
// clients whose pages the digest still needs.
func TestTheClientsPagesAreHashedInPieces(t *testing.T) {
	const clients, window, interval = 50, 1024, 64
	l := newLab(t, newLabMachine(), func(c *Config) { c.ClientWindow = window })
	// execute executes one request for each client, on a different page each time.
	execute := func(checkpoint bool) *message.State {
		var groups []request.GroupView
		for c := range clients {
			groups = append(groups, group(t, fmt.Sprint("c", c), 1, ops(l.lastN*pageSize%window+l.lastN*pageSize/window)...))
		}
		x := l.next(groups...)
		x.Checkpoint = checkpoint
		return l.Engine.Execute(x).State
	}
	unhashed := func() (pages int) {
		for _, c := range l.clients.unhashed {
			for _, p := range c.unhashed.pages {
				if p.needsDigest() {
					pages++
				}
			}
		}
		return pages
	}
	for n := 1; n <= interval; n++ {
		execute(n == interval)
	}
	const all = clients * window / pageSize
	if got := unhashed(); got != all {
		t.Fatalf("%d pages are left to hash after the checkpoint's batch, want all %d", got, all)
	}
	for call := 0; l.hashing != nil; call++ {
		before := unhashed()
		if call%2 == 0 {
			execute(false)
		} else {
			l.Advance()
		}
		if hashed := before - unhashed(); hashed > all/8 {
			t.Fatalf("call %d hashed %d of %d pages, want at most an eighth", call, hashed, all)
		}
	}
}
