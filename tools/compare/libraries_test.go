//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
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
		if s.sameSystems(first) != strings.Contains(s.Name, "library") {
			t.Errorf("%q is in the wrong set, or has the wrong name for --only", s.Name)
		}
	}
}

// PBFT_BIN may name a directory with pbft, pbftd and etcd.
func TestACallThroughALibraryCountsOnlyWithTheRightAnswer(t *testing.T) {
	if err := exec.Command("/usr/bin/python3", "-c", "import etcd3").Run(); err != nil {
		longtest.Unable(t, "this test needs Debian's python3-etcd3: %v", err)
	}

	o := &options{tls: true, only: "library", libraries: "../.."}
	var err error
	o.programs, err = cluster.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(t.Context(), t.TempDir(),
		"pbft", "pbftd", "etcd")
	if err != nil {
		t.Fatal(err)
	}
	if err := o.buildGenerators(t.Context(), t.TempDir()); err != nil {
		t.Fatal(err)
	}

	for name, start := range map[string]func(context.Context, *cluster.Cluster) (system, error){
		"pbft": o.startLibraryReplicas,
		"etcd": o.startLibraryEtcd,
	} {
		t.Run(name, func(t *testing.T) {
			c, err := o.newCluster(t.Context(), t.TempDir(), "kv")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			s, err := start(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}
			checkGenerators(t, s)
		})
	}
}

// checkGenerators makes calls in each language to a system that is still empty.
func checkGenerators(t *testing.T, s system) {
	const callers = 3
	var all generators
	var connection order
	switch s := s.(type) {
	case *libraryReplicas:
		all = s.generators
		connection = order{ClientID: s.Client}
	case *libraryEtcd:
		all = s.generators
		connection = order{URL: s.Endpoint, Certificate: s.Certificate}
	}

	// All steps use the same single key. A get expects a value as long as its own filler would make it.
	for _, step := range []struct {
		reads, counts bool
		filler        string
	}{
		{reads: true, filler: "long"},
		{counts: true, filler: "long"},
		{reads: true, filler: "longer"},
		{reads: true, counts: true, filler: "long"},
	} {
		o := connection
		o.Reads = step.reads
		o.Keys = 1
		o.Fillers = slices.Repeat([]string{step.filler}, callers)

		for in, g := range all {
			var r record
			from := monotonicMicroseconds()
			if err := errors.Join(g.exchange(t.Context(), o, new(struct{})), g.exchange(t.Context(), nil, &r)); err != nil {
				t.Fatal(err)
			}

			// This also fails if the generator's clock is not ours.
			f, err := r.summarize(from, monotonicMicroseconds(), usage{elapsed: time.Second})
			switch {
			case step.counts && (err != nil || f.Requests < callers || f.Errors > 0):
				t.Errorf("%s, %+v: got %+v, want a success for each caller, and no errors", in, step, r)
			case !step.counts && (len(r.Calls) > 0 || !strings.Contains(fmt.Sprint(r.Errors), "the value of its key")):
				t.Errorf("%s, %+v: got %+v, want only wrong values", in, step, r)
			}
		}
	}
}
