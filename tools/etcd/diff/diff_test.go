//go:build linux

package diff

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed; 0 draws a new one")
	seeds     = flag.Uint64("seeds", 2, "the number of consecutive seeds")
	ops       = flag.Int("ops", 1500, "the number of random requests per seed")
	outcomes  = flag.Bool("outcomes", false, "with -v, print how often each kind of call had each outcome")
)

func TestMain(m *testing.M) { cluster.Main(m) }

// startEtcd starts a new etcd of one node, and returns its endpoint.
func startEtcd(t *testing.T) string { return startEtcdIn(t, t.TempDir()) }

func startEtcdIn(t *testing.T, dir string) string {
	client, peer := testport.Addr(testport.Reserve(t)), "http://"+testport.Addr(testport.Reserve(t))
	cluster.Background(t, exec.Command(cluster.Program(t, "etcd"),
		"--data-dir", dir, "--unsafe-no-fsync", "--log-level", "error",
		"--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer))
	return client
}

func TestTheProxyBehavesLikeEtcd(t *testing.T) {
	first := *firstSeed
	if first == 0 {
		first = 1 + rand.Uint64N(1e9)
	}
	for seed := first; seed < first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("repeat: go -C tools/etcd test ./diff -run Proxy -seed %d -seeds 1 -ops %d", seed, *ops)
				}
			})

			reference := startEtcd(t)
			c := cluster.Start(t, cluster.Options{})
			strict := seed%2 == 1
			s := newSession(seed, connect(t, reference), connect(t, c.StartProxy(fmt.Sprint("--strict=", strict)).Addr))
			s.strict = strict
			// The replicas rebuild their indexes when they restart, which must make no difference either.
			restart := func(*session) {
				for i := range cluster.Replicas {
					c.Replica(i).Kill()
					c.StartReplica(i)
					c.AwaitHealthy()
				}
			}
			half := func(s *session) { s.random(*ops / 2) }
			parts := []func(*session){
				half, (*session).overlaps, restart, half, (*session).streams, (*session).oddities, (*session).many,
			}
			if seed == first { // These parts make no random choices, so one seed is enough.
				parts = append(parts, (*session).large, (*session).fresh, (*session).locks, (*session).expiry)
			}
			for _, part := range parts {
				if found := s.run(part); found != "" {
					t.Fatal(found)
				}
			}
			t.Logf("no difference in %d calls and %d events", s.step, s.seen["events"])
			if *outcomes {
				for _, kind := range slices.Sorted(maps.Keys(s.seen)) {
					t.Logf("%6d %s", s.seen[kind], kind)
				}
			}
		})
	}
}
