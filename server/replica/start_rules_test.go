package replica_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
)

// A keylessLab is a cluster without keys whose replicas are given their listeners, and share no directory.
type keylessLab struct {
	t     *testing.T
	text  string
	dirs  []string
	stops []func()
}

func newKeylessLab(t *testing.T, replicas int, extra string) *keylessLab {
	l := &keylessLab{t: t, text: extra + shortEpochs + "nodes:\n", stops: make([]func(), replicas)}
	for range replicas {
		l.text += fmt.Sprintf("  - {host: 127.0.0.1, port: %d, peer_port: %d}\n", testport.Reserve(t), testport.Reserve(t))
		l.dirs = append(l.dirs, t.TempDir())
	}
	t.Cleanup(func() {
		for i := range replicas {
			l.stop(i)
		}
	})
	return l
}

func (l *keylessLab) file(line string) *config.Config {
	l.t.Helper()
	c, err := config.Parse("test", []byte(l.text+line))
	if err != nil {
		l.t.Fatal(err)
	}
	return c
}

// start starts replicas with a further line in their file.
func (l *keylessLab) start(line string, which ...int) {
	l.t.Helper()
	for _, i := range which {
		file := l.file(line)
		file.DataDir = l.dirs[i]
		log := slog.New(slog.NewTextHandler(l.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
		public := testport.ListenOn(l.t, file.Nodes[i].Addr()).(*net.TCPListener)
		peer := testport.ListenOn(l.t, file.Nodes[i].PeerAddr()).(*net.TCPListener)
		r, err := replica.New(replica.Options{
			Config: file, Index: i, Logger: log.With("replica", i), PublicListener: public, PeerListener: peer,
		})
		if err != nil {
			l.t.Fatalf("replica %d failed to start: %v", i, err)
		}

		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		l.stops[i] = func() {
			if err := errors.Join(public.SetDeadline(time.Time{}), peer.SetDeadline(time.Time{})); err != nil {
				l.t.Errorf("replica %d has given up its listeners: %v", i, err)
			}
			cancel()
			if err := <-done; err != nil {
				l.t.Errorf("replica %d has failed: %v", i, err)
			}
		}
	}
}

func (l *keylessLab) stop(i int) {
	if stop := l.stops[i]; stop != nil {
		l.stops[i] = nil
		stop()
	}
}

func (l *keylessLab) loseDisk(i int) {
	l.stop(i)
	if err := os.RemoveAll(l.dirs[i]); err != nil {
		l.t.Fatal(err)
	}
}

func (l *keylessLab) write() {
	l.t.Helper()
	c, err := pbftclient.New(pbftclient.FromConfig(l.file("")))
	if err != nil {
		l.t.Fatal(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := c.Submit(ctx, []byte("entry")); err != nil {
		l.t.Fatal(err)
	}
}

// wantRules waits until replica i votes, and checks its version of the rules.
func (l *keylessLab) wantRules(i int, want uint64) {
	l.t.Helper()
	conn, err := grpc.NewClient(l.file("").Nodes[i].Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		l.t.Fatal(err)
	}
	defer conn.Close()

	var s *pbftv1.GetStatusResponse
	testport.Until(l.t, fmt.Sprintf("replica %d takes part", i), func() bool {
		s, _ = pbftv1.NewAdminServiceClient(conn).GetStatus(l.t.Context(), &pbftv1.GetStatusRequest{})
		return s.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
	})
	if got := s.GetRulesVersion(); got != want {
		l.t.Errorf("replica %d has version %d of the rules, want %d", i, got, want)
	}
}

func TestWithoutKeysANewClusterGetsTheRulesThatItsFileNamesOrElseTheNewest(t *testing.T) {
	for text, want := range map[string]uint64{
		"":                      rules.Latest,
		"state_machine: etcd\n": rules.Latest,
		"durability: memory\n":  rules.Latest,
		"rules_version: 0\n":    0,
		"rules_version: 5\n":    5,
	} {
		t.Run(text, func(t *testing.T) {
			l := newKeylessLab(t, 1, text)
			l.start("", 0)
			l.wantRules(0, want)
		})
	}
}

func TestWithoutKeysDataKeepsTheRulesThatItBeganWith(t *testing.T) {
	newest := fmt.Sprintf("rules_version: %d\n", rules.Latest)
	for _, c := range []struct {
		first, later string
		want         uint64
	}{
		{first: "rules_version: 0\n", later: "", want: 0},
		{first: "rules_version: 5\n", later: "", want: 5},
		{first: "rules_version: 0\n", later: newest, want: 0},
		{first: "", later: "", want: rules.Latest},
	} {
		l := newKeylessLab(t, 1, "")
		l.start(c.first, 0)
		l.write()
		l.stop(0)

		l.start(c.later, 0)
		l.wantRules(0, c.want)
		l.write()
	}
}

func TestWithoutKeysAnEmptyReplicaAdoptsTheOlderRulesOfItsPeers(t *testing.T) {
	longtest.Slow(t)
	for _, durability := range []string{config.Disk, config.Memory} {
		t.Run(durability, func(t *testing.T) {
			l := newKeylessLab(t, 4, "durability: "+durability+"\n")
			l.start("rules_version: 0\n", 0, 1, 2, 3)
			l.write()
			l.wantRules(3, 0)

			// The first replica to rejoin begins an epoch, whose proof the second cannot verify under the newest rules.
			for _, i := range []int{3, 0} {
				l.loseDisk(i)
				l.start("", i)
				l.wantRules(i, 0)
				l.write()
			}

			l.stop(3)
			l.start("", 3)
			l.wantRules(3, 0)
		})
	}
}

// withoutRules returns the lab's file, as it would be without its line rules_version.
func (l *epochLab) withoutRules() *config.Config {
	l.t.Helper()
	text, err := l.file.YAML()
	if err != nil {
		l.t.Fatal(err)
	}
	file, err := config.Parse("test", regexp.MustCompile("rules_version: .*").ReplaceAll(text, nil))
	if err != nil {
		l.t.Fatal(err)
	}
	return file
}

func TestWithKeysAFileThatNamesNoRulesFoundsNothing(t *testing.T) {
	for _, durability := range []string{config.Disk, config.Memory} {
		t.Run(durability, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newEpochLab(t, "")
				l.file.Durability = durability
				file := l.withoutRules()
				advice := fmt.Sprintf(`rules_version: %d`, rules.Latest)

				together := l.options(file, 0, file.Nodes[0])
				together.ReplicasInProcess = 4
				if _, err := replica.New(together); !strings.Contains(fmt.Sprint(err), advice) {
					t.Errorf("running all replicas gives %v, want the line to add", err)
				}

				l.startWith(file, 0, 1, 2, 3)
				l.wantNoVotes(0, 1, 2, 3)
				if logged := strings.Join(l.warnings.take(), ""); !strings.Contains(logged, advice) {
					t.Errorf("the warnings lack the line to add:\n%s", logged)
				}

				l.stop(0, 1, 2, 3)
				l.file.RulesVersion = rules.Latest
				l.start(0, 1, 2, 3)
				l.wantAnswer("put a 1")
			})
		})
	}
}

func TestWithKeysAFileThatNamesNoRulesStillServesAClusterOfVersion0(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		file := l.withoutRules()

		l.stop(0, 1, 2)
		l.loseDisks(3)
		l.startWith(file, 0, 1, 2, 3)
		l.wantAnswer("put a 1")
		l.await("replica 3 has rejoined", func() bool { return l.info(3).Status == message.Normal })
	})
}

func TestWithoutKeysTheHighestVersionThatAFileMayNameIsRefused(t *testing.T) {
	l := newKeylessLab(t, 1, "durability: memory\n")
	file := l.file(fmt.Sprintf("rules_version: %d\n", rules.MaxVersion))
	if _, err := replica.New(replica.Options{Config: file}); !strings.Contains(fmt.Sprint(err), "a newer release") {
		t.Errorf("got the error %v, want one that asks for a newer release", err)
	}
}
