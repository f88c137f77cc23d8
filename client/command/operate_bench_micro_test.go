//go:build !quick

package command

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/internal/bench"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// microSizes holds the size of an operation in each micro-benchmark.
var microSizes = map[string]int{"0/0": 25, "4/0": 4096, "0/4": 23}

func TestOnlyAGetOf4KBNeedsAKeyValueStore(t *testing.T) {
	answers := []statusAnswer{{Value: &pbftv1.GetStatusResponse{StateMachine: "log", Quorum: 1}}}
	for kind := range microSizes {
		err := checkWorkload(workloadOptions(t, kind), answers)
		if kind != "0/4" && err != nil {
			t.Error(err)
		}
		if kind == "0/4" && (!errors.As(err, &cli.Invalid{}) ||
			!strings.Contains(err.Error(), "or use --workload 0/0 or 4/0")) {
			t.Errorf("got error %v, want a usage error that suggests another workload", err)
		}
	}
}

func TestBenchMeasuresTheMicroBenchmarks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and TestBenchMeasuresASeries also runs a benchmark")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for _, tt := range []struct {
			machine string
			kinds   []string
		}{
			{"kv", []string{"0/0", "4/0", "0/4"}},
			{"log", []string{"0/0", "4/0"}},
		} {
			r := startCluster(t, "state_machine: "+tt.machine+"\n")
			for _, kind := range tt.kinds {
				file := filepath.Join(t.TempDir(), "figures.json")
				out := r.bench(t, "--workload", kind, "--outstanding", "8", "--clients", "3", "--json", file)
				var f bench.Report // a single object, because this is not a series
				if err := json.Unmarshal(read(t, file), &f); err != nil {
					t.Fatal(err)
				}
				if f.Requests == 0 || f.Errors != 0 || f.Workload != kind || f.OperationBytes != microSizes[kind] {
					t.Errorf("%s on %s: the report has errors, no requests, or the wrong workload or size:\n%s", kind, tt.machine, out)
				}
			}
			if tt.machine == "log" {
				if out := r.want(t, exitUsage, "bench", "--workload", "0/4"); !strings.Contains(out,
					`--workload 0/4 needs the application kv, but the cluster runs "log"`) {
					t.Errorf("bench printed %q, want an error about the state machine", out)
				}
			}
		}
	})
}
