//go:build linux && !quick

package liar_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

var released = flag.String("released", "", "sites_released_test.go and truth_test.go, built against the latest release")

// siteDelay is the one-way delay between the replicas. It is enough for them to ask for signatures with a write.
const siteDelay = 15 * time.Millisecond

func TestALiarGainsNothingBetweenSites(t *testing.T) { trySites(t, "") }

func TestALiarGainsNothingBetweenSitesOfDifferentReleases(t *testing.T) {
	if *released == "" {
		t.Skip("this test needs -released; run: bash .ci/run liar")
	}
	trySites(t, *released)
}

// trySites runs the trials of all clients with distant replicas. If release is set, one replica runs that program.
func trySites(t *testing.T, release string) {
	needLoaders(t)

	sites := func(c *cluster, liarIndex int) {
		if c.mixed = release != ""; c.mixed {
			c.config.RulesVersion = protocol.PreviousRules
		}
		c.runReplica = func(i int, cfg *config.Config) func() {
			peerAddr := testport.Addr(testport.Reserve(c.t))
			stopLink := testport.Delay(testport.ListenOn(c.t, cfg.Nodes[i].PeerAddr()), peerAddr, siteDelay)

			// With only one replica in another process, every result also comes from one that has recorded it here.
			var stop func()
			if release != "" && i == (liarIndex+1)%leaver {
				stop = c.runReleased(release, i, cfg, peerAddr)
			} else {
				stop = c.runAt(i, cfg, peerAddr)
			}
			return func() {
				stop()
				stopLink()
			}
		}
	}

	t.Run("Python", func(t *testing.T) { tryLibrary(t, "loader-python", sites) })
	t.Run("TypeScript", func(t *testing.T) { tryLibrary(t, "loader-typescript", sites) })
	t.Run("Go", func(t *testing.T) {
		eachSeed(t, func(t *testing.T, seed uint64) {
			t.Parallel()
			x := newTrial(t, seed, applicationOf(seed), libraryDistance, sites)
			x.patience = 2 * time.Minute
			x.usesEach = 3
			x.allowance = heapBound / 4
			x.launch = func(file *config.Config, id string) program { return x.launchGo(file, id, false) }
			x.run(func(program) {})
		})
	})
}

// runReleased is like runAt, but runs the replica in a process of the given program.
func (c *cluster) runReleased(program string, i int, cfg *config.Config, peerAddr string) (stop func()) {
	file := filepath.Join(c.t.TempDir(), "pbft.yaml")
	c.check(os.WriteFile(file, must(cfg.YAML()), 0o600))

	cmd := exec.Command(program, "-serve.config", file, "-serve.index", fmt.Sprint(i), "-serve.key", c.keyFile(i),
		"-serve.public", c.nodes[i].behind, "-serve.peer", peerAddr)
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	input := must(cmd.StdinPipe())
	c.check(cmd.Start())

	return sync.OnceFunc(func() {
		_ = input.Close() // Wait reports what has become of the process.
		if err := cmd.Wait(); err != nil {
			c.t.Errorf("replica %d of the release has failed: %v\n%s", i, err, &output)
		}
	})
}
