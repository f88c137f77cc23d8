//go:build linux

package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestOnlyCallsThatEndDuringTheMeasurementCount(t *testing.T) {
	r := record{
		Calls:  [][2]int64{{0, 999}, {500, 1000}, {1800, 1999}, {1900, 2000}},
		Errors: map[string]int{"refused": 3},
	}
	used := usage{elapsed: time.Millisecond}

	f, err := r.summarize(1000, 2000, used)
	if err != nil {
		t.Fatal(err)
	}
	if f.Requests != 2 || f.Throughput != 2000 || f.Latency.P50 != 199 || f.Latency.P99 != 500 || f.Errors != 3 {
		t.Errorf("got the figures %+v, want 2 requests at 2,000/s, latencies of 199 and 500 µs, and 3 errors", f)
	}

	if _, err := r.summarize(3000, 4000, used); err == nil {
		t.Error("a measurement without any answer has figures")
	}
}

func TestTheLoadsThroughTheLibrariesHaveClustersOfTheirOwn(t *testing.T) {
	first := shapesNamed("library")[0]
	for _, s := range shapes {
		if s.sameSystems(first) != (strings.Contains(s.Name, "library") && !s.Large) { // Large loads run apart.
			t.Errorf("%q is in the wrong set, or has the wrong name for --only", s.Name)
		}
	}
}

// TestMain lets the test binary stand in for this program as the generator for Go.
func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] == "generate" {
		main()
		return
	}
	m.Run()
}

// PBFT_BIN may name a directory with pbft, pbftd and etcd.
func TestACallThroughALibraryCountsOnlyWithTheRightAnswer(t *testing.T) {
	if err := exec.Command("/usr/bin/python3", "-c", "import etcd3").Run(); err != nil {
		longtest.Unable(t, "this test needs Debian's python3-etcd3: %v", err)
	}

	o := &options{tls: true, libraries: "../.."}
	var err error
	o.programs, err = cluster.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(t.Context(), t.TempDir(),
		"pbft", "pbftd", "etcd")
	check(t, err)
	for _, c := range columnsNamed("") {
		check(t, o.buildGenerator(t.Context(), t.TempDir(), c.language))
	}

	newSites := func(t *testing.T) *sites {
		c, err := o.newCluster(t.Context(), t.TempDir(), "kv")
		check(t, err)
		t.Cleanup(c.Close)
		return &sites{Cluster: c, o: o}
	}

	t.Run("pbft", func(t *testing.T) {
		s := newSites(t)
		check(t, s.Start(t.Context()))
		check(t, s.Grant(t.Context(), "web"))
		_, err := startProxy(t.Context(), s.Cluster, cluster.Clients, s.Endpoint(replicas))
		check(t, err)

		checkGenerator(t, s, golang, connection{Proxy: s.Endpoint(replicas)})
		checkGenerator(t, s, golang, connection{ClientID: "web"})
		for _, in := range []language{golang, python, typescript} {
			checkGenerator(t, s, in, connection{ClientID: "web", Service: true})
		}
	})

	t.Run("etcd", func(t *testing.T) {
		s := newSites(t)
		nodes, err := startEtcdNodes(t.Context(), s.Cluster, true)
		check(t, err)

		for _, in := range []language{golang, python, typescript} {
			checkGenerator(t, s, in, connection{URL: nodes.Endpoint, Certificate: nodes.Certificate})
		}
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkGenerator has a new generator make each kind of call.
func checkGenerator(t *testing.T, s *sites, in language, to connection) {
	const callers, count = 3, 2
	v := &visitor{column: column{name: string(in), language: in}, connection: to, host: cluster.Clients}
	check(t, s.restart(t.Context(), v))
	defer v.Kill()

	// All steps use the same single key. A get expects a value as long as its own filler would make it.
	for _, step := range []struct {
		call   action
		filler string
		counts bool
	}{
		{call: getCall, filler: "never stored"},
		{call: putCall, filler: "long", counts: true},
		{call: getCall, filler: "longer"},
		{call: getCall, filler: "long", counts: true},
		{call: lockCall, counts: to.URL == "" || in == golang},
	} {
		o := order{Call: step.call, Keys: 1, Count: count, Fillers: slices.Repeat([]string{step.filler}, callers)}
		latencies, _, err := v.run(t.Context(), o)
		switch {
		case step.counts && (err != nil || len(latencies) != callers*count):
			t.Errorf("%s, %+v, %+v: got %d successes and %v, want %d", in, to, step, len(latencies), err, callers*count)
		case !step.counts && (err == nil || len(latencies) > 0):
			t.Errorf("%s, %+v, %+v: got %d successes, want only failures", in, to, step, len(latencies))
		}
	}

	// Without a count, the callers go on until they are stopped. This also fails if the generator's clock is not ours.
	from := monotonicMicroseconds()
	check(t, v.begin(t.Context(), order{connection: to, Call: putCall, Keys: 1, Fillers: shape{}.fillers(0, callers)}))
	r, err := v.end(t.Context())
	check(t, err)

	f, err := r.summarize(from, monotonicMicroseconds(), usage{elapsed: time.Second})
	if err != nil || f.Requests < callers || f.Errors > 0 {
		t.Errorf("%s, %+v: got %+v, want a success for each caller, and no errors", in, to, r)
	}
}
