//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A run carries out the plan of one seed in its own directory. A single goroutine drives it. The load and the
// background commands run in other goroutines, and use only the ledger, the callers, the log and the counters.
type run struct {
	*options
	names
	dir     string
	cluster *cluster.Cluster
	log     *log.Logger
	abort   context.CancelCauseFunc // abort fails the run from any goroutine.

	stepNumber int
	keyFiles   map[int]string           // keyFiles holds the files of the clients' keys.
	replicas   map[int]*cluster.Process // replicas holds the running replicas by host.
	logs       map[string]*logFile      // logs holds the logs that are checked, by file name.
	launched   int                      // launched counts the commands that have a log of their own.
	observed   map[string]int           // observed counts the events that depend on timing.
	proposals  []proposal               // proposals holds what every replica must list.
	hasTerms   bool                     // hasTerms is true once any host has set primary_term.

	goClient, python, typescript *library

	processes []*cluster.Process // processes holds the running libraries and the proxy.
	served    proxy
	callers   []*caller
	numbered  *worker
	writers   []*worker // writers holds a worker for each caller, once the rules have idempotency keys.

	ledger     *ledger
	history    *history // history is the log as it was last checked.
	background sync.WaitGroup
	timeouts   atomic.Int64 // timeouts counts the commands that were repeated.
	repeats    atomic.Int64 // repeats counts the application's calls that were repeated.
}

func newRun(o *options, dir string, first *model) *run {
	return &run{
		options: o, dir: dir, names: names{keys: map[int]string{}},
		keyFiles: map[int]string{}, replicas: map[int]*cluster.Process{}, logs: map[string]*logFile{},
		ledger: newLedger(first.machine), observed: map[string]int{},
		goClient:   &library{program: "loader"},
		python:     &library{program: "loader-python"},
		typescript: &library{program: "loader-typescript"},
	}
}

func (r *run) logf(format string, args ...any) { r.log.Printf(format, args...) }

// carryOut runs a plan. After a failure, r.stepNumber is the number of the failed step, or 0 if the setup failed.
func (r *run) carryOut(ctx context.Context, first *model, o opening, steps []*step) error {
	for _, name := range []string{"files", "backups"} {
		if err := os.MkdirAll(filepath.Join(r.dir, name), 0o755); err != nil {
			return err
		}
	}

	logFile, err := os.Create(filepath.Join(r.dir, "run.log"))
	if err != nil {
		return err
	}
	defer func() { _ = logFile.Close() }()
	r.log = log.New(logFile, "", log.Ltime|log.Lmicroseconds)

	if r.cluster, err = cluster.New(ctx, cluster.Options{Dir: r.dir}); err != nil {
		return err
	}
	defer r.cluster.Close()
	r.subnet = r.cluster.Subnet

	ctx, r.abort = context.WithCancelCause(ctx)
	defer r.background.Wait()
	defer r.abort(nil)
	err = r.open(ctx, first, o)
	for i := 0; err == nil && i < len(steps); i++ {
		err = r.step(ctx, steps[i])
	}

	// The logs are read even after a failure, so that their warnings about timeouts reach run.log.
	aborted := context.Cause(ctx)
	logErr := r.checkLogs()
	return cmp.Or(aborted, err, logErr)
}

func (r *run) startApplication(ctx context.Context, m *model) error {
	if err := r.startProcesses(ctx, m, 0); err != nil {
		return err
	}
	r.numbered = r.startWorker(ctx, "the Go client", r.orderByNumber)
	r.startCallers(ctx)
	r.startWriters(ctx, m)
	return nil
}

func (r *run) step(ctx context.Context, s *step) error {
	r.stepNumber = s.number
	r.logf("=== %v", s)
	phases := []struct {
		name string
		do   func(context.Context, *step) error
	}{
		{"before the operation", r.prepare},
		{"in the operation", r.operate},
		{"after the operation", r.conclude},
		{"after the restart", r.restart},
		{"in the check of the proposals", r.checkProposals},
		{"in the backup", r.backUp},
		{"in the edit", func(ctx context.Context, s *step) error { return r.applyEdit(ctx, s.after, s.edit) }},
		{"in the write after the step", r.checkService},
		{"in the check of the requests", r.audit},
		{"in the check of the application", r.checkApplication},
		{"after the replacement of the application", r.replaceApplication},
		{"in the check of the proxy's file", r.checkProxyFile},
	}
	for _, phase := range phases {
		if err := phase.do(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	return nil
}

// prepare starts and stops replicas so that exactly those in s.down are down, and resumes the load unless the step is
// idle.
func (r *run) prepare(ctx context.Context, s *step) error {
	if returning := s.before.indexes(append(r.running(s.before), s.down...)...); len(returning) > 0 {
		if err := r.start(s.before, returning...); err != nil {
			return err
		}
		if err := r.checkCluster(ctx, s.before); err != nil {
			return err
		}
	}
	r.resumeLoad(s)
	leaving := slices.DeleteFunc(r.running(s.before), func(i int) bool { return !slices.Contains(s.down, i) })
	return r.stop(ctx, s.before, s.kill, leaving...)
}

// operate runs the operation while a short-lived command submits a request.
func (r *run) operate(ctx context.Context, s *step) error {
	if s.kind.offline {
		return r.operateOffline(ctx, s)
	}
	if s.load == idle {
		return s.kind.run(r, ctx, s)
	}
	if s.load == asleep {
		r.signalProcesses(syscall.SIGSTOP)
		defer r.signalProcesses(syscall.SIGCONT)
	}
	wait := r.startSubmit(ctx, s.before, s.file, commandClient)
	if err := s.kind.run(r, ctx, s); err != nil {
		return err
	}
	return wait()
}

// operateOffline runs an operation that stops the whole cluster. The application keeps running through a seal. It needs
// the new file, and so a restart, only if all addresses have changed.
func (r *run) operateOffline(ctx context.Context, s *step) error {
	if s.seals() {
		r.expectRecovery()
		return s.kind.run(r, ctx, s)
	}

	if err := s.kind.run(r, ctx, s); err != nil {
		return err
	}
	return r.startProcesses(ctx, s.after, s.number)
}

// conclude checks the cluster, first without the replicas that were down and then with them.
func (r *run) conclude(ctx context.Context, s *step) error {
	if err := r.checkCluster(ctx, s.after); err != nil || len(s.down) == 0 || s.linger {
		return err
	}
	if err := r.start(s.after, s.down...); err != nil {
		return err
	}
	return r.checkCluster(ctx, s.after)
}

func (r *run) restart(ctx context.Context, s *step) error {
	if len(s.restart) == 0 {
		return nil
	}
	if s.blackout() {
		if err := r.submit(ctx, s.after, s.checkFile, commandClient); err != nil {
			return err
		}
	}
	if err := r.stop(ctx, s.after, s.kill, s.restart...); err != nil {
		return err
	}
	if s.copyDisk >= 0 {
		to := r.onHost(s.after.members[s.copyDisk].host, oldDisk)
		if err := r.copyDisk(ctx, r.disk(s.after, s.copyDisk), to); err != nil {
			return err
		}
	}
	if err := r.start(s.after, s.restart...); err != nil {
		return err
	}
	return r.checkCluster(ctx, s.after)
}

// backUp takes a backup, and verifies it with a configuration file that may be older than the backup. It also verifies
// the previous step's backup with the current file, which may be newer than that backup.
func (r *run) backUp(ctx context.Context, s *step) error {
	backup := func(n int) string { return filepath.Join(r.dir, "backups", fmt.Sprintf("%d.pbft", n)) }
	lines := [][]string{
		r.pbft(s.after, r.file(s.checkFile), "backup", backup(s.number)),
		r.pbft(s.after, r.file(s.checkFile), "backup", "verify", backup(s.number)),
	}
	if s.number > max(1, s.after.firstFile) {
		lines = append(lines, r.pbft(s.after, r.file(s.number), "backup", "verify", backup(s.number-1)))
	}
	for _, line := range lines {
		if _, err := r.insist(ctx, line...); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) audit(ctx context.Context, s *step) error {
	if err := r.pauseLoad(ctx); err != nil {
		return err
	}
	if s.kind.offline { // The file that the new cluster lists must be correct too.
		if err := r.list(ctx, s, s.number, filepath.Join(r.dir, "listed.yaml")); err != nil {
			return err
		}
	}
	return r.checkRequests(ctx, s)
}

// checkApplication checks the callers, the log, the feeds and the mirrors. The load must be paused.
func (r *run) checkApplication(ctx context.Context, s *step) error {
	r.startWriters(ctx, s.after)
	if err := r.checkCallers(ctx, s); err != nil {
		return err
	}
	return r.checkHistory(ctx, s.after, s.checkFile)
}

// replaceApplication gives the clients and the proxy the version that the replicas have changed to. They continue from
// the resumes and the marks of the other version.
func (r *run) replaceApplication(ctx context.Context, s *step) error {
	if !s.kind.rolling {
		return nil
	}
	if err := r.startProcesses(ctx, s.after, s.number); err != nil {
		return err
	}
	return r.checkApplication(ctx, s)
}
