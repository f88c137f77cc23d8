//go:build !quick

package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A site has the directories 0 to 3 for the hosts of a cluster. Its own directory is the administrator's.
type site struct {
	*lab
	hosts string
	pids  [4]int
}

func newSite(t *testing.T) *site {
	var hosts []string
	for range 4 {
		hosts = append(hosts, testport.Addr(testport.ReservePair(t, 100)))
	}
	return &site{lab: &lab{T: t, programs: build(t), dir: t.TempDir()}, hosts: strings.Join(hosts, ",")}
}

// shell runs a script, in which $i is each of the given words in turn.
func (s *site) shell(words, script string) {
	s.Helper()
	s.output(fmt.Sprintf("/bin/sh -ec 'PATH=$PATH:/usr/bin:/bin; for i in %s; do %s; done'", words, script))
}

// distribute gives the files in the directory made to the administrator and to empty hosts.
func (s *site) distribute(made string) {
	s.shell("0 1 2 3", "rm -rf $i; mkdir $i; cp "+made+"/pbft.yaml "+made+"/replica-$i.pem $i")
	s.shell("pbft.yaml admin.pem", "cp "+made+"/$i .")
}

func (s *site) run(which ...int) {
	for _, i := range which {
		s.pids[i] = s.start(fmt.Sprintf("/bin/sh -c 'cd %d && HOME=$PWD exec pbftd'", i), "").pid
	}
}

// signal ends replicas, and waits until they have released their files.
func (s *site) signal(signal syscall.Signal, which ...int) {
	for _, i := range which {
		must(0, syscall.Kill(s.pids[i], signal))
	}
	for _, i := range which {
		testport.Until(s, "the replica has ended", func() bool {
			threads := must(os.ReadDir(fmt.Sprintf("/proc/%d/task", s.pids[i])))
			stat := must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pids[i])))
			return len(threads) == 1 && strings.Contains(string(stat), ") Z ")
		})
	}
}

func (s *site) found() {
	s.output("pbftd init made --app etcd --hosts " + s.hosts)
	s.distribute("made")
	s.run(0, 1, 2, 3)
	s.output("pbft found --timeout 2m")
	s.output("pbft put colour red --timeout 1m")
	s.output("pbft status --wait --timeout 2m")
}

// install distributes a cluster that begins with a state. The fourth replica starts late, and so has only that state.
func (s *site) install(command string) {
	s.output(command + " new --hosts " + s.hosts)
	s.distribute("new")
	s.shell("0 1 2 3", "mkdir $i/data; mv new/data/$i $i/data")
	s.run(0, 1, 2)
	s.pids[3] = 0
}

// emptySnapshot writes the snapshot of an etcd that has no keys.
func (s *site) emptySnapshot(name string) {
	path := filepath.Join(s.dir, name)
	db := must(bbolt.Open(path, 0o600, nil))
	tx := must(db.Begin(true))
	for _, bucket := range []string{"meta", "lease", "key"} {
		must(tx.CreateBucket([]byte(bucket)))
	}
	must(0, tx.Commit())
	must(0, db.Close())

	data := must(os.ReadFile(path))
	sum := sha256.Sum256(data)
	must(0, os.WriteFile(path, append(data, sum[:]...), 0o600))
}

// wantNoSecondHistory repeats the founding, as an administrator who has kept no files would.
func (s *site) wantNoSecondHistory(answering int) {
	s.Helper()
	testport.Until(s, "the replicas have started", func() bool {
		out, _ := s.command("pbft status --json").Output() // It fails without a quorum.
		return strings.Count(string(out), `"uptime_s"`) >= answering
	})

	s.shell("pbft.yaml.original", "rm -f $i")
	for _, line := range []string{"pbft found --timeout 3s", "pbft get colour --timeout 2s"} {
		cmd := s.command(line)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != 1 && code != 4 {
			s.Errorf("with %d replicas, %q exits with %d, want a refusal or no answer:\n%s", answering, line, code, out)
		}
	}

	out, _ := s.command("pbft status --json").Output()
	if learners := strings.Count(string(out), `"state":"learner"`); learners != 3 {
		s.Errorf("with %d replicas, %d of the rebuilt hosts are waiting, want all:\n%s", answering, learners, out)
	}
}

func TestRebuiltHostsBeginNoSecondHistory(t *testing.T) {
	longtest.Slow(t)
	for origin, begin := range map[string]func(*site){
		"a founding": (*site).found,
		"a restore": func(s *site) {
			s.found()
			s.output("pbft backup state.pbft")
			s.signal(syscall.SIGKILL, 0, 1, 2, 3)
			s.install("pbftd recover restore state.pbft")
		},
		"an import": func(s *site) {
			s.emptySnapshot("etcd.db")
			s.install("pbftd import etcd.db")
		},
		"a seal": func(s *site) {
			s.found()
			s.signal(syscall.SIGTERM, 0, 1, 2, 3)
			s.shell("0 1 2 3", "(cd $i; pbftd recover seal >../$i.vote)")
			s.shell("0 1 2 3", "(cd $i; pbftd recover finish ../*.vote)")
			s.shell("0", "cp $i/pbft.yaml .")
			s.run(0, 1, 2)
			s.pids[3] = 0
		},
	} {
		t.Run(origin, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			begin(s)
			s.output("pbft found --timeout 2m")
			s.output("pbft put colour green --timeout 1m")

			s.signal(syscall.SIGKILL, 0, 1, 2)
			if s.pids[3] != 0 {
				s.signal(syscall.SIGKILL, 3)
			}
			s.shell("0 1 2", "mv $i lost-$i; mkdir $i; cp lost-$i/pbft.yaml lost-$i/replica-$i.pem $i")
			s.run(0, 1, 2)
			s.wantNoSecondHistory(3)
			s.run(3)
			s.wantNoSecondHistory(4)

			// The survivor still belongs to the first history.
			s.signal(syscall.SIGKILL, 0, 1, 2)
			s.shell("0 1", "rm -r $i; mv lost-$i $i")
			s.run(0, 1)
			if got := s.output("pbft get colour --timeout 2m"); got != "green" {
				s.Errorf("the colour is %q, want green", got)
			}
		})
	}
}

func TestALocalClusterFoundsItselfOnceWhereverItsDataIs(t *testing.T) {
	longtest.Slow(t)
	s := newSite(t)
	s.output("pbftd init . --app kv --hosts " + s.hosts)
	s.pids[0] = s.start("pbftd --all --data-dir volume", "").pid
	s.output("pbft put colour green --timeout 2m")
	s.signal(syscall.SIGKILL, 0)

	for _, flags := range []string{"--data-dir another", ""} {
		s.pids[0] = s.start("pbftd --all "+flags, "").pid
		testport.Until(s, "the replicas wait to be founded", func() bool {
			out, _ := s.command("pbft status").CombinedOutput()
			return strings.Contains(string(out), "4 voters say that they have no data")
		})
		s.signal(syscall.SIGKILL, 0)
	}
}
