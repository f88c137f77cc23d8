package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// strainLog copies the trace lines with a strain's measurements to the test's log.
type strainLog struct{ t *testing.T }

func (l strainLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("strain: ")) {
		l.t.Logf("%s", line)
	}
	return len(line), nil
}

// runStrains runs a sample of the strains of one kind, starting at the given seed.
func runStrains(t *testing.T, kind Strain, first uint64, covered ...string) {
	t.Helper()
	for seed := first; seed < first+longtest.Pick[uint64](1, 12); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := draw(seed)
			planStrain(rand.New(rand.NewPCG(seed, strainStream)), p, []int{4, 4, 7}[seed%3], kind)
			o := &Options{}
			if testing.Verbose() {
				o.Trace = strainLog{t}
				t.Logf("%d replicas, %+v, %+v", p.N, p.Net, p.Clients[len(p.Clients)-1])
			}
			w := newWorld(p, o)
			wantNoViolation(t, w)
			wantCovered(t, w, covered...)
		})
	}
}

func TestL10AnOverloadedClusterKeepsItsPace(t *testing.T) {
	t.Parallel()
	runStrains(t, Overload, 0, "retries", "refused: overloaded")
}

func TestL11MissedBatchesAreFetchedOnce(t *testing.T) {
	t.Parallel()
	runStrains(t, MissedBatches, 1) // This seed has large bodies, which take longer than a round trip.
}

func TestL11AMissedStateIsFetchedOnce(t *testing.T) {
	t.Parallel()
	runStrains(t, MissedState, 0, "states transferred")
}

// With this seed, a trial of the links would add a third to the traffic of the transfer.
func TestL11AReplicaThatCatchesUpHoldsNoTrial(t *testing.T) {
	longtest.Slow(t)
	if r := Run(9100790, options()); len(r.Violations) > 0 || r.Coverage["strain: missed batches"] == 0 {
		t.Error(r)
	}
}
