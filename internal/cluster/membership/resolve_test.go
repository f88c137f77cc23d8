package membership

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// In these tests, one letter stands for a replica. It names both its key and its host. A capital letter stands for the
// same replica after it has moved from port 1 to port 2.

var testID = crypto.ClusterID{7}

func signerOf(name rune) crypto.Signer {
	seed := [ed25519.SeedSize]byte{byte(unicode.ToLower(name))}
	return crypto.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}

func fileOf(t *testing.T, names string) *config.Config {
	t.Helper()
	text := fmt.Sprintf("cluster_id: '%x'\nnodes:\n", testID[:])
	for _, name := range names {
		port := 1
		if unicode.IsUpper(name) {
			port = 2
		}
		key := crypto.FormatPublicKey(signerOf(name).Public())
		text += fmt.Sprintf("- {host: %c.test, port: %d, key: %s}\n", unicode.ToLower(name), port, key)
	}
	file, err := config.Parse("test", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// A fakeReplica answers GetConfiguration.
type fakeReplica struct {
	grpc.ClientConnInterface
	present *pbftv1.Configuration // present is nil if the replica is down.
	chain   epochproof.Chain
	delay   time.Duration
	id      crypto.ClusterID // id replaces testID unless it is zero.
}

func (f fakeReplica) Invoke(ctx context.Context, _ string, in, out any, _ ...grpc.CallOption) error {
	select {
	case <-time.After(f.delay):
	case <-ctx.Done():
	}
	if f.present == nil || ctx.Err() != nil {
		return status.Error(codes.Unavailable, "it is down")
	}
	proofs, more := f.chain.After(in.(*pbftv1.GetConfigurationRequest).GetProofsAfter()).Page()
	id := cmp.Or(f.id, testID)
	proto.Merge(out.(proto.Message), &pbftv1.GetConfigurationResponse{
		ClusterId: id[:], Present: f.present, Proofs: proofs, MoreProofs: more,
	})
	return nil
}

// replicaAfter returns a replica of a cluster that has had the given members, one set per epoch.
func replicaAfter(t *testing.T, members ...string) (f fakeReplica) {
	t.Helper()
	old := fileOf(t, members[0])
	digest := old.Digest()
	var before *message.Epoch
	for i, names := range members[1:] {
		next, number := fileOf(t, names), uint64(i+1)
		m := &message.EpochStart{Before: before, Epoch: message.Epoch{
			Number: number, Boundary: 64 * number, Config: next.Digest(), Settings: config.EncodeValues(next.Shared()),
			Replicas: slices.Repeat([]message.Incarnation{{Number: 1}}, len(names)),
		}}
		if m.NeedsFile() {
			m.File = config.EncodeValues(old.Shared())
		}
		certify(m, old, members[i])
		f.chain, before, old, digest = append(f.chain, m), &m.Epoch, next, testID.ValueDigest(m.Epoch.Settings)
	}
	f.present = ConfigurationOf(old)
	f.present.Epoch, f.present.Digest, f.present.Members = uint64(len(members)-1), digest[:], []uint32{0, 1, 2, 3}
	return f
}

// certify completes a proof with its state and the signers' votes. old is the configuration of the epoch that it ends.
func certify(m *message.EpochStart, old *config.Config, signers string) {
	m.State = message.State{
		Epoch: m.Number() - 1, N: m.Epoch.Boundary,
		ConfigDigest:     m.Before.ConfigDigest(testID, old.Digest()),
		NextConfigDigest: m.Epoch.ConfigDigest(testID, crypto.Digest{}),
	}
	for index, name := range signers {
		v := message.Checkpoint{
			Epoch: m.State.Epoch, Replica: message.ReplicaID(index), Incarnation: 1,
			N: m.State.N, Boundary: m.State.N, Digest: message.CheckpointDigest(testID, &m.State),
		}
		v.Signature = signerOf(name).Sign(testID, crypto.TagCheckpoint, v.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}
}

// A network maps a string of letters to the behaviour of the replicas that they name. All other replicas are down.
type network map[string]fakeReplica

func (n network) resolve(t *testing.T, file *config.Config) (Resolution, error) {
	t.Helper()
	first, err := FromFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return n.resolveFrom(t, first.WithoutID())
}

func (n network) resolveFrom(t *testing.T, first *Cluster) (Resolution, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return Resolver{Grace: 100 * time.Millisecond, Conn: func(e Endpoint) grpc.ClientConnInterface {
		for names, f := range n {
			if strings.Contains(names, e.Addrs[0][:1]) {
				return f
			}
		}
		return fakeReplica{}
	}}.Resolve(ctx, first)
}

func TestResolveBelievesProofsAndQuorumsOnly(t *testing.T) {
	first, current := replicaAfter(t, "abcd"), replicaAfter(t, "abcd", "abed", "abef", "gbef")
	slow := func(f fakeReplica, d time.Duration) fakeReplica { f.delay = d; return f }
	noProofs := func(f fakeReplica) fakeReplica { f.chain = nil; return f }
	forged := replicaAfter(t, "xycd", "zycd")
	for _, c := range []struct {
		name, file string
		network    network
		epoch      uint64
		err        error
	}{
		{"an unchanged cluster", "abcd", network{"abc": first}, 0, nil},
		{"f+1 replicas", "abcd", network{"ab": first}, 0, ErrUnconfirmed},
		{"slow replicas", "abcd", network{"befg": slow(current, 10*time.Second)}, 3, nil},
		{"one replica of the file is left", "abcd", network{"bef": current}, 3, nil},
		{"a proof without a quorum", "abcd", network{"be": current}, 3, ErrUnconfirmed},
		{"f+1 retired keys", "abcd", network{"cd": forged}, 0, ErrOutdated},
		{"f+1 retired keys and a member", "abcd", network{"cd": forged, "bef": slow(current, time.Second)}, 3, nil},
		{"a proof overrides a quorum", "abcd", network{"acd": first, "bef": slow(current, time.Millisecond)}, 3, nil},
		{"a newer file", "gbef", network{"gbe": noProofs(current)}, 3, nil},
		{"a quorum without proofs", "abef", network{"bef": noProofs(current)}, 3, nil},
		{"f+1 replicas without proofs", "abed", network{"befg": noProofs(current)}, 0, ErrOutdated},
		{"one replica claims a seal", "abcd", network{"ab": first, "c": noProofs(current)}, 0, ErrUnconfirmed},
		{"a seal that a quorum can vouch for", "abef", network{"be": noProofs(current)}, 0, ErrUnconfirmed},
		{"two histories", "abcd", network{"bef": current, "c": slow(replicaAfter(t, "abcd", "axcd"), time.Millisecond)},
			3, ErrConflict},
	} {
		t.Run(c.name, func(t *testing.T) {
			testport.Bubble(t, func(t *testing.T) {
				found, err := c.network.resolve(t, fileOf(t, c.file))
				if !errors.Is(err, c.err) || found.Cluster.Epoch() != c.epoch {
					t.Errorf("got epoch %d and %v, want epoch %d and %v", found.Cluster.Epoch(), err, c.epoch, c.err)
				}
			})
		})
	}
}

func TestBeforeTheFirstChangeTheReplicasFilesMayDiffer(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		// Each replica, and the client, reaches one other replica through a tunnel.
		n := network{}
		for i, name := range "abcd" {
			f, file := replicaAfter(t, "abcd"), fileOf(t, "abcd")
			file.Nodes[(i+1)%4].Port = 50 + i
			f.present.Values = ConfigurationOf(file).GetValues()
			n[string(name)] = f
		}
		file := fileOf(t, "abcd")
		file.ClusterID, file.Nodes[0].Port = crypto.ClusterID{9}, 60
		found, err := n.resolve(t, file)
		if err != nil {
			t.Fatal(err)
		}
		if id, known := found.Cluster.ID(); id != testID || !known {
			t.Errorf("the id is %s (known: %t), want that of the replicas", id, known)
		}
		if got := found.Cluster.Endpoint(0).Addrs; got[0] != "a.test:60" {
			t.Errorf("the client dials %v, want its own address first", got)
		}
		latest, err := found.Latest()
		if err != nil || !slices.Equal(latest.Config.Nodes, fileOf(t, "abcd").Nodes) {
			t.Errorf("Latest = %+v, %v; want the nodes without any tunnels", latest, err)
		}
	})
}

func TestAFaultyReplicaCannotTakeAClientsOwnAddressAway(t *testing.T) {
	file, f := fileOf(t, "abcd"), replicaAfter(t, "abcd", "abce")
	file.Nodes[0].Port = 60
	f.chain[0].File = config.EncodeValues(file.Shared()) // No signature covers these addresses.
	first, err := FromFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if c := first.Follow(f.chain); c.Epoch() != 1 || !slices.Contains(c.Endpoint(0).Addrs, "a.test:60") {
		t.Errorf("in epoch %d the client dials %v, want epoch 1 and its own address among them",
			c.Epoch(), c.Endpoint(0).Addrs)
	}
}

func TestUnsignedAddressesAffectOnlyTheReplicaThatChanged(t *testing.T) {
	file, f := fileOf(t, "abcd"), replicaAfter(t, "abcd", "abce")
	file.Nodes[0].PeerPort, file.Nodes[3].PeerPort = 60, 63
	f.chain[0].File = config.EncodeValues(file.Shared())
	first, err := FromFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c := first.Follow(f.chain)
	if got := c.Routes(0); got[0].PeerAddr != "a.test:60" {
		t.Errorf("the routes to the replica that stayed are %v, want the file's own address first", got)
	}
	if got := c.Attempts(3); len(got) != 2 || got[0].Addr != "e.test:1" || got[1].PeerAddr != "d.test:63" {
		t.Errorf("the attempts for the replaced replica are %v, want its new address and then the file's", got)
	}
}

func TestAnAddressMayHaveAZone(t *testing.T) {
	l, err := Dialer{}.Dial(Endpoint{Addrs: []string{"[::1%lo]:1"}})
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}

func TestItTakesMoreThanFReplicasToReportARestore(t *testing.T) {
	for restored, want := range []error{nil, nil, ErrOutdated, ErrOutdated} {
		testport.Bubble(t, func(t *testing.T) {
			first, err := FromFile(fileOf(t, "abcd"))
			if err != nil {
				t.Fatal(err)
			}
			_, err = Resolver{Patient: true, Conn: func(e Endpoint) grpc.ClientConnInterface {
				f := replicaAfter(t, "abcd")
				if e.Index < restored {
					f.id = crypto.ClusterID{9}
				} else {
					f.delay = 5 * outdatedGrace
				}
				return f
			}}.Resolve(t.Context(), first)
			if !errors.Is(err, want) {
				t.Errorf("with %d replicas in another cluster: got %v, want %v", restored, err, want)
			}
		})
	}
}

func TestAHostsFileIsStaleWithItsOwnRetiredKeyOrMoreThanF(t *testing.T) {
	first, err := FromFile(fileOf(t, "abcd"))
	if err != nil {
		t.Fatal(err)
	}
	now := first.Follow(replicaAfter(t, "abcd", "abed", "abef").chain)
	for _, c := range []struct {
		file  string
		own   int
		stale bool
	}{{"abef", 3, false}, {"abed", 0, false}, {"abed", 3, true}, {"abcd", 0, true}, {"gbef", 0, false}} {
		if why := now.Staleness(fileOf(t, c.file), c.own); (why != "") != c.stale {
			t.Errorf("replica %d with the file %s: got %q, want stale = %t", c.own, c.file, why, c.stale)
		}
	}
}

// Anybody can make a chain that is consistent in itself. Here, parsing any settings takes a millisecond.
func TestAChainOfJunkDoesNotHoldUpTheOtherReplicas(t *testing.T) {
	junk := replicaAfter(t, slices.Repeat([]string{"wxyz", "vxyz"}, 200)...)
	correct := replicaAfter(t, "abcd", "abed")
	correct.delay = 5 * time.Millisecond

	testport.Bubble(t, func(t *testing.T) {
		first, err := FromFile(fileOf(t, "abcd"))
		if err != nil {
			t.Fatal(err)
		}
		settle := first.anchor.Settle
		first.anchor.Settle = func(settings []byte) (message.Params, error) {
			time.Sleep(time.Millisecond)
			return settle(settings)
		}

		began := time.Now()
		found, err := network{"a": junk, "bde": correct}.resolveFrom(t, first)
		if took := time.Since(began); err != nil || found.Cluster.Epoch() != 1 || took > 400*time.Millisecond {
			t.Errorf("got epoch %d and %v after %v, want epoch 1 long before the junk has been parsed",
				found.Cluster.Epoch(), err, took)
		}
	})
}

func TestANewFileSkipsAnyNumberOfOlderProofs(t *testing.T) {
	members := append(slices.Repeat([]string{"wxyz", "vxyz"}, 2*skipsPerTurn), "abcd", "efgh")
	current := replicaAfter(t, members...)

	testport.Bubble(t, func(t *testing.T) {
		found, err := network{"aefg": current}.resolve(t, fileOf(t, "abcd"))
		if want := uint64(len(members) - 1); err != nil || found.Cluster.Epoch() != want {
			t.Errorf("got epoch %d and %v, want epoch %d", found.Cluster.Epoch(), err, want)
		}
	})
}
