package membership

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// rejoinProof returns the proof of an epoch in which replica 3 has rejoined a sealed cluster with an empty disk.
func rejoinProof(t *testing.T, names string, number uint64) *message.EpochStart {
	t.Helper()
	file := fileOf(t, names)
	m := &message.EpochStart{Epoch: message.Epoch{
		Number: number, Boundary: 64 * number, Config: file.Digest(),
		Replicas: []message.Incarnation{{Number: 1}, {Number: 1}, {Number: 1}, {Number: 2}},
	}}
	certify(m, file, names[:3])
	return m
}

// afterSeal returns the replicas of a sealed cluster by address. Replica i has the file files[i], and is down if there
// is none. If proof is set, the epoch has one, as it does once a replica has rejoined.
func afterSeal(t *testing.T, files []string, proof bool) map[string]fakeReplica {
	t.Helper()
	running := map[string]fakeReplica{}
	for i, names := range files {
		if names == "" {
			continue
		}

		f := replicaAfter(t, names)
		f.present.Epoch = 9
		if proof {
			f.chain = append(f.chain, rejoinProof(t, names, 9))
		}
		running[fileOf(t, names).Nodes[i].Addr()] = f
	}
	return running
}

func TestAPartyFindsEveryReplicaAfterASeal(t *testing.T) {
	everywhere := func(names string) []string { return slices.Repeat([]string{names}, 4) }
	for _, c := range []struct {
		name   string
		file   string
		seen   []string // seen holds the epochs that the party has followed before the seal.
		files  []string // files holds the replicas' own files after the seal.
		rejoin bool
		want   []string // want holds the addresses at which the party dials replica 3.
	}{
		{name: "nothing has moved", file: "abcd", files: everywhere("abcd"), want: []string{"d.test:1"}},
		{
			name: "two moves before the seal", file: "abcd", seen: []string{"abcd", "aBcd", "aBcD"},
			files: everywhere("aBcD"), want: []string{"d.test:2"},
		},
		{
			name: "a move in the seal", file: "abcd", seen: []string{"abcd", "aBcd"},
			files: everywhere("aBcD"), want: []string{"d.test:2"},
		},
		{
			name: "a move that the party has missed", file: "abcd",
			files: everywhere("abcD"), want: []string{"d.test:1", "d.test:2"},
		},
		{
			name: "a move that a later proof hides", file: "abcd", rejoin: true,
			files: everywhere("abcD"), want: []string{"d.test:1", "d.test:2"},
		},
		{
			name: "a new member that a later proof hides", file: "abcd", seen: []string{"abcd", "aBcd"}, rejoin: true,
			files: everywhere("aBce"), want: []string{"e.test:1"},
		},
		{
			name: "a tunnel", file: "abcD", seen: []string{"abcd", "aBcd"},
			files: everywhere("aBcd"), want: []string{"d.test:2", "d.test:1"},
		},
		{
			name: "one voter misplaces a new member", file: "abcd",
			files: []string{"abcE", "abce", "abce", "abce"}, want: []string{"e.test:1", "d.test:1"},
		},
		{
			name: "one voter misplaces an old member", file: "abcd",
			files: []string{"abcD", "abcd", "abcd", ""}, want: []string{"d.test:1"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			testport.Bubble(t, func(t *testing.T) {
				known, err := FromFile(fileOf(t, c.file))
				if err != nil {
					t.Fatal(err)
				}
				if c.seen != nil {
					known = known.Follow(replicaAfter(t, c.seen...).chain)
				}

				running := afterSeal(t, c.files, c.rejoin)
				dial := func(e Endpoint) grpc.ClientConnInterface {
					for _, addr := range e.Addrs {
						if f, ok := running[addr]; ok {
							return f
						}
					}
					return fakeReplica{}
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				found, err := Resolver{Grace: time.Second, Conn: dial}.Resolve(ctx, known)
				if err != nil || found.Cluster.Epoch() != 9 {
					t.Errorf("got epoch %d and %v, want epoch 9 to be confirmed", found.Cluster.Epoch(), err)
				}
				if got := found.Cluster.Endpoint(3).Addrs; !slices.Equal(got, c.want) {
					t.Errorf("the party dials replica 3 at %v, want %v", got, c.want)
				}
			})
		})
	}
}
