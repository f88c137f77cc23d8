//go:build !quick

package command

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/command"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A firstDay is a cluster with keys and disks, whose replicas start without the right to found it.
type firstDay struct {
	running
	t      *testing.T
	cfg    *config.Config
	keys   []string
	admins []string // admins holds the names of the administrators' key files.
	stops  []func()
}

// newFirstDay writes the files of a cluster. edit changes the text of its configuration.
func newFirstDay(t *testing.T, replicas, admins int, edit ...string) *firstDay {
	dir := t.TempDir()
	d := &firstDay{running: running{file: filepath.Join(dir, "pbft.yaml")}, t: t, stops: make([]func(), replicas)}
	text := fmt.Sprintf("cluster_id: %s\nrules_version: %d\nstate_machine: kv\ndata_dir: %s\nnodes:\n",
		strings.Repeat("ab", 32), rules.Latest, t.TempDir())

	var lines []string
	d.keys, lines = replicatest.MakeKeys(t, replicas)
	for _, line := range lines {
		text += fmt.Sprintf("  - {host: 127.0.0.1, port: %d, peer_port: %d%s}\n",
			testport.Reserve(t), testport.Reserve(t), line)
	}

	if admins > 0 {
		text += fmt.Sprintf("client_auth: signature\nadmin_quorum: %d\nadmins:\n", admins-admins/4)
	}
	for i := range admins {
		d.admins = append(d.admins, filepath.Join(dir, fmt.Sprintf("admin-%d.pem", i)))
		key, err := keys.MakeClient(d.admins[i], "admin")
		d.check(err)
		text += "  - " + crypto.FormatPublicKey(keys.Public(key)) + "\n"
	}

	d.check(os.WriteFile(d.file, []byte(strings.NewReplacer(edit...).Replace(text)), 0o600))
	var err error
	d.cfg, err = config.Load(d.file)
	d.check(err)
	return d
}

func (d *firstDay) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *firstDay) start(which ...int) {
	for _, i := range which {
		node := d.cfg.Nodes[i]
		r, err := replica.New(replica.Options{
			Config: d.cfg, Index: i, KeyFile: d.keys[i],
			Logger:         slog.New(slog.NewTextHandler(d.t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
			PublicListener: testport.ListenOn(d.t, node.Addr()), PeerListener: testport.ListenOn(d.t, node.PeerAddr()),
		})
		d.check(err)

		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		d.stops[i] = sync.OnceFunc(func() {
			cancel()
			if err := <-ended; err != nil {
				d.t.Errorf("replica %d: %v", i, err)
			}
		})
		d.t.Cleanup(d.stops[i])
	}
}

func (d *firstDay) stop(which ...int) {
	for _, i := range which {
		d.stops[i]()
	}
}

// rebuild restarts replicas without their data.
func (d *firstDay) rebuild(which ...int) {
	d.stop(which...)
	for _, i := range which {
		d.check(os.RemoveAll(d.cfg.ReplicaDir(i)))
	}
	d.start(which...)
}

// as runs a command of an administrator.
func (d *firstDay) as(admin, code int, text string, args ...string) {
	d.t.Helper()
	d.wants(d.t, code, text, append(args, "--key", d.admins[admin], "--timeout", "5s")...)
}

// wantNoMarks fails if any replica has been given the right to found, or has used it.
func (d *firstDay) wantNoMarks() {
	d.t.Helper()
	time.Sleep(time.Second)
	for i := range d.cfg.Nodes {
		if _, err := os.Stat(filepath.Join(d.cfg.ReplicaDir(i), "may-found.tmp")); err == nil {
			d.t.Errorf("replica %d has the founding mark", i)
		}
	}
	d.as(0, exitUnknown, "", "put", "second", "history")
}

// foundedDay returns a cluster of four with one administrator, which has answered a write.
func foundedDay(t *testing.T) *firstDay {
	d := newFirstDay(t, 4, 1)
	d.start(0, 1, 2, 3)
	d.as(0, exitOK, "has been founded", "found")
	d.as(0, exitOK, "OK", "put", "invoice", "paid")
	time.Sleep(time.Second)
	return d
}

func TestAQuorumOfAdministratorsFoundsACluster(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 4)
		d.start(0, 1, 2, 3)
		d.as(0, exitFailed, `"pbft found"`, "status", "--wait")

		for range 3 { // An administrator counts only once.
			d.as(0, exitProposed, "(2 more)", "found")
		}
		d.as(1, exitOK, "dry run", "found", "--dry-run")
		d.wants(t, exitRefused, "listed under admins", "found", "--key", d.keys[0])
		d.as(2, exitProposed, "(1 more)", "found")
		d.wantNoMarks()

		d.as(3, exitOK, "kept the founding file", "found")
		d.as(0, exitOK, "healthy", "status", "--wait")
		d.as(1, exitOK, "OK", "put", "invoice", "paid")
		clitest.Want(t, d.json(t, exitOK, "found", "--key", d.admins[0]), "status", "running")
		d.as(1, exitOK, "paid", "get", "invoice")
	})
}

func TestAnOperatorCannotOrderAReplicaToFoundAClusterWithAdministrators(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 1, 1)
		d.start(0)

		// The command would not even try.
		c, err := (&options{config: d.file, key: d.keys[0]}).cluster()
		d.check(err)
		defer c.close()
		order := &pbftv1.FoundRequest{ClusterId: d.cfg.ClusterID[:]}
		if _, err := pbftv1.NewClusterServiceClient(c.Conns[0]).Found(t.Context(), order); !clusterview.Denied(err) {
			t.Errorf("the operator's order gives %v, want a refusal", err)
		}
	})
}

func TestFoundWaitsForEveryReplicaThatIsNotLeftOut(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 1)
		d.start(0, 1, 2)
		d.as(0, exitFailed, "--without 3", "found")
		d.as(0, exitUsage, "at most 1", "found", "--without", "2,3")
		d.wantNoMarks()

		d.as(0, exitOK, "has been founded", "found", "--without", "3")
		d.as(0, exitOK, "already running", "found")
		d.start(3)
		d.as(0, exitOK, "healthy", "status", "--wait")
	})
}

func TestFoundRefusesIfASurvivorHasExecutedABatch(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := foundedDay(t)
		d.check(os.Remove(d.file + ".original"))
		d.rebuild(0, 1, 2)
		d.as(0, exitFailed, "replica 3 has reached batch", "found")

		d.stop(3)
		d.start(3)
		d.as(0, exitFailed, "replica 3 has reached batch", "found")
		d.wantNoMarks()
	})
}

func TestFoundRefusesBesideTheFoundingFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := foundedDay(t)
		d.rebuild(0, 1, 2, 3)
		d.as(0, exitFailed, "pbft.yaml.original shows that the cluster has run", "found")
		d.as(0, exitFailed, "pbft.yaml.original shows that the cluster has run", "found", "--without", "3")
		d.wantNoMarks()
	})
}

func TestARehearsalsFoundingFileIsNotKeptAsTheClustersOwn(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := foundedDay(t)
		rehearsal := sure(config.Load(d.file))
		rehearsal.ClusterID[0]++
		d.check(os.WriteFile(d.file+".original", sure(rehearsal.YAML()), 0o600))
		d.as(0, exitFailed, "belongs to another cluster", "found")

		d.check(os.Remove(d.file + ".original"))
		d.as(0, exitOK, "kept the founding file", "found")
	})
}

func TestAReplicaThatKnowsOfAHistoryStopsTheFounding(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 1)
		d.check(os.MkdirAll(filepath.Join(d.cfg.ReplicaDir(3), "damaged"), 0o700))
		d.start(0, 1, 2, 3)
		d.as(0, exitFailed, "has set damaged data aside", "found")
		d.wantNoMarks()
	})
}

func TestFoundRefusesAFileThatCannotFoundACluster(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string][]string{
		"cluster_state: existing": {"nodes:", "cluster_state: existing\nnodes:"},
		"has no cluster_id":       {"cluster_id:", "#"},
		"names no rules_version":  {"rules_version:", "#"},
	} {
		testport.Simulate(t, func(t *testing.T) {
			d := newFirstDay(t, 4, 1, edit...)
			d.start(0, 1, 2, 3)
			d.as(0, exitFailed, want, "found")
			d.wantNoMarks()
		})
	}
}

func TestAReplicaWhoseOwnFileSaysThatTheClusterExistsRefusesTheOrder(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 1)
		d.cfg.ClusterState = config.Existing
		d.start(0, 1, 2, 3)
		d.as(0, exitFailed, "has not taken the order", "found")
		d.wantNoMarks()
	})
}

// Each case leaves the replicas as a crash of the command or of themselves would at some step.
func TestAnInterruptedFoundingIsCompletedByRepeatingTheCommand(t *testing.T) {
	t.Parallel()
	mark := func(d *firstDay, which ...int) {
		d.stop(which...)
		for _, i := range which {
			d.check(command.MarkFounder(d.cfg, i))
		}
		d.start(which...)
	}
	for step, interrupt := range map[string]func(*firstDay){
		"orders were counted": func(d *firstDay) {
			d.as(0, exitProposed, "", "found")
			d.as(1, exitProposed, "", "found")
			d.stop(0, 1)
			d.start(0, 1)
		},
		"two marks were written":    func(d *firstDay) { mark(d, 0, 1) },
		"a marked disk was lost":    func(d *firstDay) { mark(d, 0, 1); d.rebuild(1) },
		"three replicas have begun": func(d *firstDay) { mark(d, 0, 1, 2) },
		"only one of those that had joined has kept its disk": func(d *firstDay) {
			d.stop(3)
			mark(d, 0, 1, 2)
			time.Sleep(5 * time.Second)
			d.rebuild(1, 2)
			d.start(3)
		},
	} {
		t.Run(step, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				d := newFirstDay(t, 4, 4)
				d.start(0, 1, 2, 3)
				interrupt(d)
				time.Sleep(5 * time.Second)

				for _, admin := range d.admins[:3] {
					newTestbed("").main([]string{"found", "-c", d.file, "--key", admin, "--timeout", "2s"})
				}
				d.as(0, exitOK, "healthy", "status", "--wait")
				d.as(0, exitOK, "OK", "put", "invoice", "paid")
			})
		})
	}
}

func TestASingleReplicaWaitsToBeFounded(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 1, 1)
		d.start(0)
		d.stop(0) // Waiting must leave nothing behind that passes for data.
		d.start(0)
		d.wantNoMarks()

		d.as(0, exitOK, "has been founded", "found")
		d.stop(0) // Its log is still empty.
		d.start(0)
		d.as(0, exitOK, "OK", "put", "invoice", "paid")

		d.rebuild(0)
		d.as(0, exitFailed, "shows that the cluster has run", "found")
		d.wantNoMarks()
	})
}

func TestWithoutAdministratorsEachReplicaObeysItsOwnKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 0)
		d.start(0, 1, 2, 3)
		d.wants(t, exitRefused, "its own key", "found")
		d.wants(t, exitProposed, "the operators of the others", "found", "--timeout", "2s", "--key", d.keys[0])
		d.wants(t, exitProposed, "the operators of the others", "found", "--timeout", "2s", "--key", d.keys[1])
		d.wants(t, exitOK, "has been founded", "found", "--key", d.keys[2])
		d.want(t, exitOK, "put", "invoice", "paid")
	})
}
