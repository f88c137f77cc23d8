//go:build linux

package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// These benchmarks show what mirrors cost. Run them with -v -benchtime 1x. Each compares its cases by turns, and
// reports the median and the range of the rounds.

var (
	mirrorRounds  = flag.Int("mirror-rounds", 5, "the number of rounds in the benchmarks of mirrors")
	copiedEntries = flag.Int("copied-entries", 1_000_000, "the number of entries in BenchmarkMirrorCopy")
)

// A series holds the values that each figure had in the rounds.
type series struct {
	names  []string
	values map[string][]float64
}

func (s *series) add(name string, value float64) {
	if s.values == nil {
		s.values = map[string][]float64{}
	}
	if s.values[name] == nil {
		s.names = append(s.names, name)
	}
	s.values[name] = append(s.values[name], value)
}

func (s *series) log(b *testing.B) {
	for _, name := range s.names {
		all := s.values[name]
		b.Logf("%-48s %7.3f (%.3f to %.3f)", name, cluster.Median(all), slices.Min(all), slices.Max(all))
	}
}

func (r *scaleRun) program(name string) string {
	programs, err := cluster.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(r.b.Context(), r.b.TempDir(), name)
	r.must(err)
	return programs[name]
}

func (r *scaleRun) connect(name string) *pbftclient.Client {
	client, err := connectMember(r.Dir, name)
	r.must(err)
	r.b.Cleanup(func() { _ = client.Close() })
	return client
}

// submitAll executes the operations with the numbers below count, a thousand at a time.
func (r *scaleRun) submitAll(client *pbftclient.Client, count int, op func(i int) string) {
	var next atomic.Int64
	var callers sync.WaitGroup
	defer callers.Wait()

	for range 1000 {
		callers.Go(func() {
			for i := int(next.Add(1)) - 1; i < count && !r.b.Failed(); i = int(next.Add(1)) - 1 {
				result, err := client.Submit(r.b.Context(), []byte(op(i)))
				if err != nil {
					r.b.Errorf("%s: %s, %v", op(i), result.Value, err)
				}
			}
		})
	}
}

// cost returns how long f takes, and how much CPU time the cluster's servers use meanwhile, in seconds.
func (r *scaleRun) cost(f func()) (took, cpu float64) {
	before, _ := r.used()
	began := time.Now()
	f()
	after, _ := r.used()
	return time.Since(began).Seconds(), (after - before).Seconds()
}

// startIdleMirrors starts mirrors of different prefixes, which share ten clients, and waits until they are quiet.
func (r *scaleRun) startIdleMirrors(program string, count int) *cluster.Loader {
	loader, err := r.StartLoader(program, r.Path("pbft.yaml"), r.Path("light.pem"))
	r.must(err)

	var synced atomic.Int64
	for i := range count {
		op := cluster.Operation{Action: cluster.Mirror, Connection: i % 10, Client: "light", Op: fmt.Sprint(i, "/")}
		once := sync.OnceFunc(func() { synced.Add(1) })
		go func() {
			_, _ = loader.Follow(op, func(item cluster.Item) { // It ends with the loader.
				if item.Type == "synced" {
					once()
				}
			})
		}()
	}

	r.must(r.Await(r.b.Context(), func() error {
		if n := int(synced.Load()); n < count {
			return fmt.Errorf("%d of %d mirrors have their copy", n, count)
		}
		return nil
	}))
	time.Sleep(2 * time.Second)
	return loader
}

// BenchmarkMirrorsIdle runs a busy writer with and without a hundred mirrors of other prefixes.
func BenchmarkMirrorsIdle(b *testing.B) {
	const mirrors = 100
	r := startScaleRun(b, cluster.Options{StartLimit: scaleLimit})
	write := func() (rate, cpuPerPut float64) {
		var report *cluster.Report
		_, cpu := r.cost(func() { report = r.puts("load", "--keys 100000 --outstanding 1000 --duration 3s")() })
		return report.Throughput, cpu / float64(report.Requests)
	}
	write()

	for _, name := range []string{"loader", "loader-typescript", "loader-python"} {
		var figures series
		program := r.program(name)
		for range *mirrorRounds {
			rate, cpu := write()
			loader := r.startIdleMirrors(program, mirrors)

			began := time.Now()
			ownBefore, _, _ := cluster.Usage(loader.Cmd.Process.Pid) // The next call reports any failure.
			rateBeside, cpuBeside := write()
			own, _, err := cluster.Usage(loader.Cmd.Process.Pid)
			r.must(err)
			loader.Kill()

			figures.add(name+": the writer's rate, as a ratio", rateBeside/rate)
			figures.add(name+": replicas' CPU per put, as a ratio", cpuBeside/cpu)
			figures.add(name+": cores that the mirrors use", (own-ownBefore).Seconds()/time.Since(began).Seconds())
		}
		figures.log(b)
	}
}

// BenchmarkMirrorRecording runs the example ledger under the last rules that record no changes, and under the next.
func BenchmarkMirrorRecording(b *testing.B) {
	const accounts, transfers = 200, 10_000
	source, err := filepath.Abs("../../examples/programs/ledger.star")
	if err != nil {
		b.Fatal(err)
	}

	var loads []func() (took, cpu float64)
	for _, rules := range []string{"rules_version: 6", "rules_version: 7"} {
		r := startScaleRun(b, cluster.Options{App: "program", Settings: []string{rules}, StartLimit: scaleLimit})
		_, err := r.Run(b.Context(), "pbft", "program", "propose", source, "--reason", "a measurement")
		r.must(err)

		client := r.connect("load")
		for _, step := range []string{"open load/a%d", "open load/b%d", "deposit load/a%d 100000000"} {
			r.submitAll(client, accounts, func(i int) string { return fmt.Sprintf(step, i) })
		}

		transfer := func(i int) string { return fmt.Sprintf("transfer load/a%[1]d load/b%[1]d 1", i%accounts) }
		r.submitAll(client, transfers, transfer)
		loads = append(loads, func() (took, cpu float64) {
			return r.cost(func() { r.submitAll(client, transfers, transfer) })
		})
	}

	var figures series
	for round := range *mirrorRounds {
		var took, cpu [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			took[i], cpu[i] = loads[i]()
		}
		figures.add("the rate, as a ratio", took[0]/took[1])
		figures.add("the replicas' CPU time, as a ratio", cpu[1]/cpu[0])
	}
	figures.log(b)
}

func copiedKey(i int) string { return fmt.Sprintf("k/%07d", i) }

var copiedValue = strings.Repeat("v", 64)

// startFilledEtcd returns a cluster of etcd that has the entries of BenchmarkMirrorCopy, and a client of its leader.
func (r *scaleRun) startFilledEtcd() (*scaleRun, *clientv3.Client) {
	ctx := r.b.Context()
	programs := cluster.Programs{"etcd": r.program("etcd")}
	c, err := cluster.New(ctx, cluster.Options{Dir: r.b.TempDir(), Programs: programs, StartLimit: scaleLimit})
	r.must(err)
	r.b.Cleanup(c.Close)

	started, err := startEtcd(ctx, c)
	r.must(err)
	nodes := started.(*etcd)
	client, err := connect(nodes.Certificate, nodes.Endpoint)
	r.must(err)
	r.b.Cleanup(func() { _ = client.Close() })

	const perTransaction = 128 // This is etcd's limit.
	for first := 0; first < *copiedEntries; first += perTransaction {
		var puts []clientv3.Op
		for i := first; i < min(first+perTransaction, *copiedEntries); i++ {
			puts = append(puts, clientv3.OpPut(copiedKey(i), copiedValue))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		r.must(err)
	}
	return &scaleRun{Cluster: c, b: r.b}, client
}

// list reads all entries as of one revision, in pages of 100,000.
func (r *scaleRun) list(client *clientv3.Client) {
	var revision int64
	count := 0
	for from, more := "k/", true; more; {
		page, err := client.Get(r.b.Context(), from,
			clientv3.WithRange("k0"), clientv3.WithLimit(100_000), clientv3.WithRev(revision))
		r.must(err)

		revision = page.Header.Revision
		count += len(page.Kvs)
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		more = page.More
	}
	r.wantAllEntries(count)
}

// copy runs a mirror up to its first mark.
func (r *scaleRun) copy(client *pbftclient.Client) {
	count := 0
	for item, err := range client.Mirror(r.b.Context(), "k/", "") {
		if err != nil {
			r.b.Fatal(err)
		}
		if item.Kind == pbftclient.MirrorSynced {
			break
		}
		if item.Kind == pbftclient.MirrorPut {
			count++
		}
	}
	r.wantAllEntries(count)
}

func (r *scaleRun) wantAllEntries(count int) {
	if count != *copiedEntries {
		r.b.Fatalf("the copy has %d entries, want %d", count, *copiedEntries)
	}
}

// putRate returns the rate of a client that puts one value at a time while f runs.
func (r *scaleRun) putRate(writer *pbftclient.Client, f func()) float64 {
	var puts atomic.Int64
	var done atomic.Bool
	var writing sync.WaitGroup
	defer writing.Wait()
	defer done.Store(true)

	writing.Go(func() {
		for ; !done.Load(); puts.Add(1) {
			if _, err := writer.Submit(r.b.Context(), putOperation("other", copiedValue)); err != nil {
				r.b.Error(err)
				return
			}
		}
	})

	began := time.Now()
	f()
	return float64(puts.Load()) / time.Since(began).Seconds()
}

// BenchmarkMirrorCopy makes a first copy, alone and beside a lone writer, and lists the same entries in etcd.
func BenchmarkMirrorCopy(b *testing.B) {
	r := startScaleRun(b, cluster.Options{StartLimit: scaleLimit})
	writer := r.connect("load")
	reader := r.connect("light")
	r.submitAll(writer, *copiedEntries, func(i int) string { return string(putOperation(copiedKey(i), copiedValue)) })
	theirs, lister := r.startFilledEtcd()

	var figures series
	for range *mirrorRounds {
		took, cpu := r.cost(func() { r.copy(reader) })
		figures.add("a copy, in seconds", took)
		figures.add("the replicas' CPU time for it", cpu)

		listing, cpu := theirs.cost(func() { theirs.list(lister) })
		figures.add("etcd's list, in seconds", listing)
		figures.add("etcd's CPU time for it", cpu)
		figures.add("the copy's time, as a ratio of etcd's", took/listing)

		alone := r.putRate(writer, func() { time.Sleep(2 * time.Second) })
		beside := r.putRate(writer, func() { took, _ = r.cost(func() { r.copy(reader) }) })
		figures.add("a lone writer's rate beside a copy, as a ratio", beside/alone)
		figures.add("that copy, in seconds", took)
	}
	figures.log(b)
}
