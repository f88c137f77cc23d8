//go:build !quick

package replicatest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

func northSpace(prefix string, quota int) statemachine.Space {
	return statemachine.Space{Prefix: prefix, Writers: []string{"north"}, Quota: quota}
}

func TestKVEnforcesSpaces(t *testing.T) {
	const denied = `ERROR permission denied: the key is in no space that this client may write; "pbft space list" ` +
		"shows the writers"
	const full = "ERROR the quota of the key's space is used up: delete keys, or ask the administrators to raise it"
	got := CheckDeterminismWithSpaces(t, kv.New, []statemachine.Space{northSpace("n/", 24), northSpace("a/", 1)},
		Batch("north/1", "put n/a 1", "put n/b 1", "put n/c 1", "put n 1"),
		Batch("south", "put n/a 2", "delete n/a", "cas n/a 1 2", "cas n/a 1 1", "get n/a"),
		Batch("north", "cas n/a 1 22", "put n/a 2", "delete n/b", "cas n/a 2 22"))
	want := []string{"OK", "OK", full, denied, denied, denied, denied, "OK", "1", full, "OK", "OK", "OK"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

var appsWithSpaces = map[string]struct {
	new func() statemachine.StateMachine
	put func(key string) []byte
	ok  func(result []byte) bool
}{
	"kv": {
		kv.New,
		func(key string) []byte { return append([]byte("put "+key+" "), make([]byte, 80)...) },
		func(result []byte) bool { return string(result) == "OK" },
	},
	"etcd": {
		etcd.New,
		func(key string) []byte {
			q := op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}, Value: make([]byte, 40)}
			return (&op.Op{Kind: op.KindRequest, Request: q}).Encode()
		},
		func(result []byte) bool { return op.Error(result[2]) == op.OK },
	},
}

func TestSpacesSurviveRestartTransferSealAndRestore(t *testing.T) {
	longtest.Slow(t)
	for name, a := range appsWithSpaces {
		testport.Simulate(t, func(t *testing.T) {
			c := StartApp(t, a.new, Options{Keys: true, Settings: map[string]string{"ckpt_interval": "4"}})
			check := func(stage string) {
				for i, try := range [][2]string{{"north", "n/a"}, {"north", "n/b"}, {"south", "n/a"}, {"north", "x/"}} {
					r, err := c.Client(try[0]).Submit(t.Context(), a.put(try[1]))
					if i > 0 && errors.As(err, new(*pbftclient.ApplicationError)) {
						err = nil
					}
					if err != nil || a.ok(r.Value) != (i == 0) {
						t.Fatalf("%s after %s: %v got %q (%v)", name, stage, try, r.Value, err)
					}
				}
				for i := range c.nodes {
					c.await("each replica knows the usage after "+stage, func() bool {
						return slices.Equal(c.Status(i).GetNearlyFullSpaces(), []string{"n/"})
					})
				}
			}
			c.SetSpace(northSpace("x/", 100))
			c.SetSpace(northSpace("n/", 100))
			c.SetSpace(statemachine.Space{Prefix: "x/"})
			check("the start")
			c.CheckDeterminism()
			c.RestartAll()
			check("a restart")

			c.StopReplica(3)
			if err := os.RemoveAll(c.DataDir(3)); err != nil {
				t.Fatal(err)
			}
			c.Restart(3)
			c.WaitReady(3)
			check("a state transfer")

			time.Sleep(time.Minute) // The cluster must be idle for the seal.
			c.seal(func(*config.Config) {})
			c.clients = nil
			check("a seal")

			next, backup := *c.Config, c.Backup(0)
			c.Stop()
			next.ClusterID[0]++
			next.Sealed, next.DataDir = nil, t.TempDir()
			done, err := replica.Restore(replica.RestoreOptions{
				Backup: bytes.NewReader(backup), From: c.Config, Config: &next,
				KeyFiles: map[int]string{0: c.keyFile(0), 1: c.keyFile(1), 2: c.keyFile(2), 3: c.keyFile(3)},
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range done.Replicas {
				next.Sealed = append(next.Sealed, r.Vote)
			}
			c.Config, c.clients = &next, nil
			c.RestartAll()
			check("a restore")
		})
	}
}

func cpuSeconds() float64 { return platform.OwnUsage().CPU().Seconds() }

// BenchmarkSpaces alternates between two clusters with keys and disks, one of which has 256 spaces, so that both see
// the same noise. It reports the cost of the spaces in throughput and in CPU time, which should be at most 5 %.
func BenchmarkSpaces(b *testing.B) {
	const spaces, workers, each = 256, 512, 4
	for name, a := range appsWithSpaces {
		b.Run(name, func(b *testing.B) {
			clusters := [2]*Cluster{StartApp(b, a.new, Options{Keys: true}), StartApp(b, a.new, Options{Keys: true})}
			for i := range spaces {
				clusters[1].SetSpace(northSpace(fmt.Sprintf("tenant%03d/", i), 1<<20))
				// The other cluster sets and removes a space in turn, so that both have an equally long past.
				clusters[0].SetSpace([]statemachine.Space{northSpace("", 1), {}}[i%2])
			}
			load := func(c *Cluster) float64 {
				client, began := c.Client("north"), time.Now()
				var running sync.WaitGroup
				for w := range workers {
					running.Go(func() {
						for i := range each {
							r, err := client.Submit(b.Context(), a.put(fmt.Sprintf("tenant%03d/%d.%d", (w+i)%spaces, w, i)))
							if err != nil || !a.ok(r.Value) {
								b.Errorf("a put got %q (%v)", r.Value, err)
								return
							}
						}
					})
				}
				running.Wait()
				return time.Since(began).Seconds()
			}
			var took, cpu [2]float64
			for b.Loop() {
				for _, i := range []int{0, 1, 1, 0} { // This order cancels any advantage of going first or second.
					before := cpuSeconds()
					took[i] += load(clusters[i])
					cpu[i] += cpuSeconds() - before
				}
			}
			b.ReportMetric(100*(1-took[0]/took[1]), "%cost")
			b.ReportMetric(100*(1-cpu[0]/cpu[1]), "%cpu-cost")
			b.ReportMetric(float64(2*b.N*workers*each)/took[1], "puts/s")
		})
	}
}
