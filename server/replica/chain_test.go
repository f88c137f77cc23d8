package replica_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/replica"
)

// runningLab returns a lab whose four replicas have answered a request.
func runningLab(t *testing.T) *epochLab {
	l := newEpochLab(t, shortEpochs)
	l.start(0, 1, 2, 3)
	l.awaitVotes(0, 0, 1, 2, 3)
	l.wantAnswer("put a 1")
	return l
}

// finishRotation renames a replica's next key over its old one, as the manual instructs.
func (l *epochLab) finishRotation(i int) {
	l.t.Helper()
	if err := os.Rename(l.keys[i]+replica.NextKey, l.keys[i]); err != nil {
		l.t.Fatal(err)
	}
}

func (l *epochLab) wipe(i int) {
	l.t.Helper()
	if err := os.RemoveAll(l.file.ReplicaDir(i)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *epochLab) move(c *config.Config, i int) {
	c.Nodes[i].Port, c.Nodes[i].PeerPort = testport.Reserve(l.t), testport.Reserve(l.t)
}

func TestReplicasRestartAfterAllKeysWereRotated(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		for i := range 4 {
			l.rotateKey(i)
			l.awaitVotes(uint64(i+1), 0, 1, 2, 3)
			l.finishRotation(i)
		}
		l.stop(0, 1, 2, 3)
		l.start(0, 1, 2, 3)
		l.awaitVotes(4, 0, 1, 2, 3)
		l.wantAnswer("put a 2")
	})
}

// In TestOnePeerIsEnoughToCatchUp, a replica is down while every peer gets a new key and a new address. It restarts
// with the original configuration file, so it can neither reach the peers nor recognise their keys.
func TestOnePeerIsEnoughToCatchUp(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.stop(3)
		epoch := uint64(0)
		for i := range 3 {
			l.rotateKey(i)
			l.awaitVotes(epoch+1, 0, 1, 2)
			l.change(func(c *config.Config) { l.move(c, i) })
			if err := l.awaitEnd(i); !errors.Is(err, replica.ErrLeft) || !strings.Contains(err.Error(), "has moved") {
				t.Fatalf("replica %d ended with %v, want it to say that it has moved", i, err)
			}
			epoch += 2
			l.startWith(l.present, i)
			l.awaitVotes(epoch, 0, 1, 2)
		}
		l.stop(0, 1, 2)
		l.start(3)
		l.startWith(l.present, 1) // its data directory is the only source of the proofs
		l.await("replica 3 is in the last epoch", func() bool { return l.info(3).Epoch == epoch })
		l.startWith(l.present, 0)
		l.wantAnswer("put a 2")
	})
}

func TestAFileMayBeNewerThanTheData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.stop(3)
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, 0, 1, 2)
		l.rotateKey(3) // the old key is lost
		l.finishRotation(3)
		l.awaitVotes(2, 0, 1, 2)
		l.startWith(l.present, 3)
		l.awaitVotes(2, 3)
		l.stop(0)
		l.wantAnswer("put a 2")
	})
}

func TestAReplicaWithAnEmptyDiskGetsTheWholeChain(t *testing.T) {
	skipIfShort(t)
	for name, file := range map[string]func(*epochLab) config.Config{
		"with the first file":  func(l *epochLab) config.Config { return *l.file },
		"with the latest file": func(l *epochLab) config.Config { return *l.present },
		"with the latest file of an existing cluster": func(l *epochLab) config.Config {
			file := *l.present
			file.ClusterState = config.Existing
			return file
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := runningLab(t)
				for i := range 3 {
					l.rotateKey(i)
					l.awaitVotes(uint64(i+1), 0, 1, 2, 3)
				}
				l.stop(3)
				l.wipe(3)
				first := l.info(0).LowWatermark
				l.pass(func(to int, in *consensus.Input) bool {
					if to == 3 && in.Executed != nil && in.Executed.N < first {
						t.Errorf("replica 3 has the state at %d, from before the last change at %d", in.Executed.N, first)
					}
					return true
				})
				l.startWith(new(file(l)), 3)
				l.awaitVotes(4, 0, 1, 2, 3)
				if l.info(3).Diverged {
					t.Error("replica 3 has diverged")
				}
				l.await("replica 3 has all proofs",
					func() bool { return slices.Equal(l.replicas[3].ProvenEpochs(), []uint64{1, 2, 3, 4}) })
			})
		})
	}
}

func TestDamagedProofsAreFetchedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		for i := range 2 {
			l.rotateKey(i)
			l.awaitVotes(uint64(i+1), 0, 1, 2, 3)
		}
		l.stop(3)
		if err := os.Truncate(filepath.Join(l.file.ReplicaDir(3), "proofs"), 100); err != nil {
			t.Fatal(err)
		}
		l.start(3)
		l.awaitVotes(2, 3)
		l.await("replica 3 has all proofs", func() bool { return slices.Equal(l.replicas[3].ProvenEpochs(), []uint64{1, 2}) })
	})
}

func TestAMistypedFileCanBeCorrectedBeforeTheReplicaTookPart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		mistyped := *l.file
		mistyped.MaxClients *= 10
		l.start(0, 1, 2)
		l.startWith(&mistyped, 3)
		if err := l.awaitEnd(3); err == nil || !strings.Contains(err.Error(), "max_clients") {
			t.Fatalf("replica 3 ended with %v, want it to name max_clients", err)
		}
		l.start(3)
		l.awaitVotes(0, 0, 1, 2, 3)
	})
}

// In TestAReplacedHostHandsItsProofOverAfterARestart, only the old host of replica 1 gets the epoch's last certificate,
// and it stops before anyone has asked for it.
func TestAReplacedHostHandsItsProofOverAfterARestart(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.pass(func(to int, in *consensus.Input) bool { return !endsEpoch(in) || to == 1 })
		l.change(func(c *config.Config) {
			c.Nodes[1].Key = l.strangersKey()
			l.move(c, 1)
		})
		l.pass(func(to int, in *consensus.Input) bool {
			return to == 1 && in.Kind != consensus.InCheckpointReady || to != 1 && !endsEpoch(in)
		})
		l.await("replica 1 has the last certificate",
			func() bool { x := l.info(1); return x.Boundary != 0 && x.LowWatermark == x.Boundary })
		l.stop(0, 1, 2, 3)
		l.pass(func(to int, in *consensus.Input) bool { return to == 1 || !endsEpoch(in) })
		l.start(1)
		l.await("replica 1 is in the next epoch", func() bool { return l.info(1).Epoch == 1 })
		l.stop(1)

		l.start(1, 0, 2, 3)
		l.awaitVotes(1, 0, 2, 3)
		ended := l.awaitEnd(1)
		if ended == nil || !strings.Contains(ended.Error(), "holds a retired key") {
			t.Fatalf("the old host ended with %v, want it to say that its key is retired", ended)
		}
		l.wantAnswer("put a 2")
		if _, err := replica.New(l.options(l.file, 1, l.file.Nodes[1])); err == nil || err.Error() != ended.Error() {
			t.Errorf("the next start gave %v, want it to fail at once with: %v", err, ended)
		}
	})
}

func TestARemovedReplicaLearnsOfItHoweverLateItReturns(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		added := l.add()
		l.awaitVotes(2, 0, 1, 2, 3, added)
		l.stop(0)
		l.change(func(c *config.Config) { c.Nodes[0] = config.Node{Removed: true} })
		l.awaitVotes(3, 1, 2, 3, added)
		l.rotateKey(1)
		l.awaitVotes(4, 1, 2, 3, added)
		l.stop(1, 2, 3)
		l.start(1, 2, 3)
		time.Sleep(10 * time.Second)

		l.start(0)
		if err := l.awaitEnd(0); err != nil {
			t.Fatalf("replica 0 ended with %v", err)
		}
		_, err := replica.New(l.options(l.file, 0, l.file.Nodes[0]))
		if removed, ok := errors.AsType[*replica.RemovedError](err); !ok || removed.Index != 0 {
			t.Errorf("the next start gave %v, want a RemovedError", err)
		}
	})
}

// TestReplicasKeepTheirOwnAddresses gives every replica a new address in the configuration files only, as when a
// network is renumbered while the cluster is stopped.
func TestReplicasKeepTheirOwnAddresses(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, 0, 1, 2, 3)
		l.stop(0, 1, 2, 3)
		renumbered := *l.file
		renumbered.Nodes = slices.Clone(l.file.Nodes)
		for i := range renumbered.Nodes {
			l.move(&renumbered, i)
		}
		l.startWith(&renumbered, 0, 1, 2, 3)
		l.await("all replicas vote", func() bool {
			return !slices.ContainsFunc(l.replicas,
				func(r *replica.Replica) bool { return r.CoreInfo().Status != message.Normal })
		})
	})
}

// In TestARunningReplicaNeedsNoKeyFile, a faulty replica ends an epoch after the key files have been removed.
func TestARunningReplicaNeedsNoKeyFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		for _, name := range l.keys {
			if err := os.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
		l.endEpoch(3)
		l.awaitVotes(1, 0, 1, 2)
		l.wantAnswer("put a 2")
	})
}

func TestAReplicaThatMissedItsNewKeyAndAddressTakesThemFromItsFile(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, 0, 1, 2, 3)
		l.stop(3)
		l.rotateKey(3)
		l.finishRotation(3)
		l.awaitVotes(2, 0, 1, 2)
		l.change(func(c *config.Config) { l.move(c, 3) })
		l.awaitVotes(3, 0, 1, 2)
		l.startWith(l.present, 3)
		l.awaitVotes(3, 3)
		time.Sleep(5 * time.Second) // long enough for a departing process to stop
		l.stop(0)
		l.wantAnswer("put a 2")
	})
}

// In TestTheFirstChangeLeavesAReplicaItsOwnAddress, replica 3 listens on an address that the others do not know. It
// still has its links, because it dials all of them.
func TestTheFirstChangeLeavesAReplicaItsOwnAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		own := *l.file
		own.Nodes = slices.Clone(own.Nodes)
		l.move(&own, 3)
		l.start(0, 1, 2)
		l.startWith(&own, 3)
		l.awaitVotes(0, 0, 1, 2, 3)
		// Only replica 3 can build the proof, so the proof carries the addresses from its file.
		l.pass(func(to int, in *consensus.Input) bool { return to == 3 || !endsEpoch(in) })
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, 0, 1, 2, 3)
		time.Sleep(5 * time.Second) // long enough for a departing process to stop
		select {
		case <-l.runs[3].done:
			t.Errorf("replica 3 has stopped: %v", l.runs[3].err)
		default:
		}
	})
}

// In TestANewerFileBridgesAGapInTheChain, a replica misses two key changes, and its peers keep only their latest proof,
// as earlier releases did.
func TestANewerFileBridgesAGapInTheChain(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.stop(3)
		for i := range 2 {
			l.rotateKey(i)
			l.awaitVotes(uint64(i+1), 0, 1, 2)
		}
		l.wantAnswer("put a 2")
		l.stop(0, 1, 2)
		for i := range 3 {
			if err := os.Remove(filepath.Join(l.file.ReplicaDir(i), "proofs")); err != nil {
				t.Fatal(err)
			}
		}
		l.start(0, 1, 2)
		l.awaitVotes(2, 0, 1, 2)
		if got := l.replicas[0].ProvenEpochs(); !slices.Equal(got, []uint64{2}) {
			t.Fatalf("the test needs a gap, but replica 0 has the proofs for epochs %v", got)
		}
		l.startWith(l.present, 3)
		l.awaitVotes(2, 3)
	})
}

func TestAReplicaThatWasAddedAgainDoesNotRetire(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		added := l.add()
		l.awaitVotes(2, 0, 1, 2, 3, added)
		l.change(func(c *config.Config) { c.Nodes[3] = config.Node{Removed: true} })
		if err := l.awaitEnd(3); err != nil {
			t.Fatal(err)
		}
		// Without the marker file, it is as if the process had been stopped before it handed over the proof.
		if err := os.Remove(filepath.Join(l.file.ReplicaDir(3), "RETIRED")); err != nil {
			t.Fatal(err)
		}
		l.awaitVotes(3, 0, 1, 2, added)
		l.change(func(c *config.Config) { c.Nodes[3] = l.file.Nodes[3] })
		l.awaitVotes(4, 0, 1, 2, added)
		l.start(3)
		if err := l.awaitEnd(3); err == nil || !strings.Contains(err.Error(), "is a member again") {
			t.Fatalf("replica 3 ended with %v, want it to say that it is a member again", err)
		}
		l.start(3)
		l.awaitVotes(5, 3)
	})
}
