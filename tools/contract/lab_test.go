//go:build linux

package contract

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// All jobs and the proxy share this key.
	keyName = "shop"
	keyFile = keyName + ".pem"

	proxyHost = 9
	noReplica = -1

	// patience only turns a situation that hangs into a failure.
	patience = 10 * time.Minute
)

// A lab is a cluster, by default with the application "log", a proxy, and the jobs of one situation.
type lab struct {
	*cluster.Cluster
	t   *testing.T
	ctx context.Context
	mix mix

	jobs       [][]*job // jobs holds the jobs of each entrance.
	proxy      *cluster.Process
	tls        *tls.Config   // tls is nil in a cluster without keys.
	lastNumber atomic.Uint64 // lastNumber is the counter of the jobs that choose their own numbers.

	mu      sync.Mutex // mu guards loaders.
	loaders map[library]*cluster.Loader
	// instances counts the instances of the libraries.
	instances atomic.Int64

	mirrors     []*mirror
	stopMirrors func()
	resets      []string // resets holds the reasons for which every mirror must have begun afresh.

	avoided   int            // avoided is a replica that plain calls do not go to.
	suspended cluster.Status // suspended describes the cluster just before its primary was suspended.
}

func newLab(t *testing.T, m mix, o cluster.Options) *lab {
	m.skipWithoutSources(t)
	o.Programs = m.programs(t, o)

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	l := &lab{t: t, ctx: ctx, mix: m, avoided: noReplica, loaders: map[library]*cluster.Loader{}, stopMirrors: func() {}}
	l.lastNumber.Store(contestedNumber)

	o.Dir = t.TempDir()
	o.Settings = append(o.Settings, "allow_reply_hosts: [127.0.0.1]")
	o.StartLimit = patience
	if m.oddReplicas != "" { // A cluster raises its rules only after the upgrade.
		o.Settings = append(o.Settings, fmt.Sprint("rules_version: ", protocol.PreviousRules))
	}

	var err error
	l.Cluster, err = cluster.New(ctx, o)
	l.must(err)
	t.Cleanup(l.close)
	if m.distant {
		l.spread(m)
	}
	l.must(l.Start(ctx))
	if o.NoKeys {
		return l
	}

	l.trustReplicas()
	l.grantNewKey()
	l.startProxy()
	return l
}

// programs returns the programs that a cluster needs.
func (m mix) programs(t *testing.T, o cluster.Options) cluster.Programs {
	server := "pbftd"
	if o.App == "ledger" {
		server = "ledger"
	}

	all := cluster.Programs{"pbftd": program(t, m.replicas, server), "pbft": program(t, m.clients, "pbft")}
	for _, name := range libraries {
		all[string(name)] = program(t, m.clients, string(name))
	}
	return all
}

func (l *lab) trustReplicas() {
	certificates, err := os.ReadFile(l.Path("cluster.crt"))
	l.must(err)
	l.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	l.tls.RootCAs.AppendCertsFromPEM(certificates)
}

func (l *lab) killReplicas() {
	for _, replica := range l.Procs {
		replica.Kill()
	}
}

func (l *lab) startReplicas() {
	for i := range l.Procs {
		l.must(l.StartReplica(i))
	}
	l.must(l.AwaitReady(l.ctx))
}

// restore replaces the cluster with one that begins with a backup, at the same addresses.
func (l *lab) restore(backup string) {
	l.stopCallers()
	l.killReplicas()

	var hosts []string
	for i := range l.Procs {
		hosts = append(hosts, l.Endpoint(i))
	}
	_, err := l.Run(l.ctx, "pbftd", "recover", "restore", backup, "restored", "--hosts", strings.Join(hosts, ","))
	l.must(err)
	l.must(os.Rename(l.Path(keyFile), l.Path("restored", keyFile)))
	l.Dir = l.Path("restored")

	l.startReplicas()
	l.trustReplicas()
	l.resets = append(l.resets, "other_cluster")
	l.startCallers()
}

// deploy has the cluster run a program.
func (l *lab) deploy(source string) {
	l.must(os.WriteFile(l.Path("main.star"), []byte(source), 0o600))
	l.pbft("program", "propose", "main.star", "--reason", "a test")
}

// stopCallers kills the proxy, the libraries and their mirrors.
func (l *lab) stopCallers() {
	l.killProxy()
	l.stopMirrors()
	l.killLoaders()
}

// startCallers undoes stopCallers. A library starts when it is next called.
func (l *lab) startCallers() {
	l.startProxy()
	l.startMirrors()
}

func (l *lab) close() {
	l.stopMirrors()
	l.Close()
	if !l.t.Failed() {
		return
	}
	for _, p := range append(l.Procs, l.proxy) {
		if p != nil {
			l.t.Logf("the log of %s ends with:\n%s", p, cluster.Tail(p.Log()))
		}
	}
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// pbft runs a command that must succeed, and returns its output.
func (l *lab) pbft(args ...string) string {
	l.t.Helper()
	p, err := l.Run(l.ctx, "pbft", args...)
	l.must(err)
	return p.Stdout.String()
}

// run runs a job's program, and kills it if ctx ends. The caller judges how the program has ended.
func (l *lab) run(ctx context.Context, program string, args ...string) (*cluster.Process, error) {
	p, err := l.Spawn(cluster.Clients, "", l.Command(program, args...))
	if err != nil {
		return nil, err
	}
	if err := p.Wait(ctx, patience); err != nil && ctx.Err() != nil {
		return nil, err
	}
	return p, nil
}

func (l *lab) addJobs(e entrance, count int) {
	jobs := make([]*job, count)
	id := uint64(len(l.jobs))
	for i := range jobs {
		jobs[i] = &job{lab: l, entrance: e, index: i, id: id, op: "deposit " + e.name, timeout: callTimeout}
	}
	l.jobs = append(l.jobs, jobs)
}

// each runs a step of all jobs at once.
func (l *lab) each(step func(*job)) { together(slices.Concat(l.jobs...), step) }

func together(jobs []*job, step func(*job)) {
	var running sync.WaitGroup
	for _, j := range jobs {
		running.Go(func() { step(j) })
	}
	running.Wait()
}

// grantNewKey replaces the key file, and waits until every replica knows the new key.
func (l *lab) grantNewKey() {
	l.must(os.RemoveAll(l.Path(keyFile)))
	l.must(l.Await(l.ctx, func() error { return l.Grant(l.ctx, keyName, "--ids", "256") }))
	l.pbft("status", "--wait", "--timeout=1m")
}

func (l *lab) startProxy() {
	if l.NoKeys {
		return
	}

	var err error
	l.proxy, err = l.Spawn(proxyHost, "proxy", cluster.OpenProxy(l.AsClient("serve", "--listen", l.Endpoint(proxyHost))))
	l.must(err)

	l.must(l.Await(l.ctx, func() error {
		l.must(l.proxy.Check())
		return l.Call(l.ctx, cluster.Caller{Endpoint: l.Endpoint(proxyHost)}, "/readyz", nil, new(string))
	}))
}

func (l *lab) killProxy() {
	if !l.NoKeys {
		l.proxy.Kill()
	}
}

func (l *lab) status(replica int) (s cluster.Status) {
	l.must(l.Await(l.ctx, func() error { return l.Get(l.ctx, replica, "/v1/status", &s) }))
	return s
}

// suspendPrimary makes the primary hang. The backups still accept requests and answer queries.
func (l *lab) suspendPrimary() *cluster.Process {
	l.suspended = l.status(0)
	l.avoided = l.suspended.Primary

	primary := l.Procs[l.suspended.Primary]
	l.must(primary.Signal(syscall.SIGSTOP))
	return primary
}

// awaitPending waits until some requests are waiting for the suspended primary. On a slow machine, the backups may
// replace the primary first, which ends the wait too.
func (l *lab) awaitPending(count int) {
	backup := (l.suspended.Primary + 1) % len(l.Procs)
	l.must(l.Await(l.ctx, func() error {
		pending, err := l.Metric(l.ctx, backup, "pbft_pending_requests")
		if err != nil || int(pending) >= count {
			return err
		}
		if l.status(backup).View > l.suspended.View {
			l.t.Logf("the primary was replaced before %d requests were waiting", count)
			return nil
		}
		return fmt.Errorf("%v of %d requests are waiting", pending, count)
	}))
}

// A history is the cluster's log.
type history []logEntry

type logEntry struct {
	Position, Op, Result string
	batch                uint64
}

// results returns the results that the log holds for each operation.
func (h history) results() map[string][]string {
	results := map[string][]string{}
	for _, e := range h {
		results[e.Op] = append(results[e.Op], e.Result)
	}
	return results
}

// dump returns the complete log.
func (l *lab) dump() (log history) {
	// This write queues behind any request that a job has abandoned, and shows that the dump is complete.
	last := fmt.Sprint("the end ", l.lastNumber.Add(1))
	l.write(last)

	for len(log.results()[last]) == 0 {
		log = nil
		for line := range strings.Lines(l.pbft("dump", "--json")) {
			var e logEntry
			l.must(json.Unmarshal([]byte(line), &e))
			_, err := fmt.Sscanf(e.Position, "%d.", &e.batch)
			l.must(err)
			log = append(log, e)
		}
	}
	return log
}
