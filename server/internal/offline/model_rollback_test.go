package offline

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// In this part of the model, the operators add --accept-loss wherever the manual lets them, so writes do get lost. It
// checks that this takes a rollback. The liar stands for a host that has returned to a snapshot too, because it can
// sign whatever such a host would.

// searchLosses tries every course of the story, in which the cluster may now run and then lose disks as well.
func (m *model) searchLosses(w world) {
	m.acceptsLoss = true

	// In the sample, nobody finishes the first attempt before the cluster runs again.
	sample := []step{m.attempt(0), runAgain, loseDisks, m.attempt(1), m.finishes}
	m.search(w, longtest.Pick(sample, slices.Insert(slices.Clone(sample), 1, m.finishes)), func(world, int) {})
}

// planLoss adds --accept-loss to the finish of a host if it may, and reports whether the host finishes at all.
func (w *world) planLoss(i int, r *finishRequest) bool {
	h := &w.hosts[i]
	if r.state.rollsBack() || h.pending.state == r.state {
		r.acceptLoss = true
		return true
	}

	// A host follows an ordinary seal against its own log only once a quorum runs without it. Before that, a host that has
	// lost its log would count as a second fault.
	others := slices.DeleteFunc(w.members(r.state), func(member int) bool { return member == i })
	r.acceptLoss = len(others) >= needed
	return r.acceptLoss || !h.forgot
}

// losesQuietly reports whether a state lacks a request that was answered before it, and after its last rollback.
func (w *world) losesQuietly(s outset) bool {
	for _, request := range w.answered {
		var answeredIn uint64
		if request == 'w' {
			answeredIn = w.ranUnder
		}
		if s.epoch > answeredIn && s.floor <= answeredIn && !strings.ContainsRune(s.batches, request) {
			return true
		}
	}
	return false
}

func TestWhateverLosesAnAnsweredWriteIsARollback(t *testing.T) {
	longtest.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // The search allocates a lot, but retains little.
	fromEachStop(t, longtest.Pick(1, len(stops)), (*model).searchLosses)
}

func TestTheModelFindsALossWithoutARollback(t *testing.T) {
	longtest.Slow(t)
	for name, flaws := range map[string]flaw{"a vote for a copy": trustsCopies, "finishing with a loss": losesQuietly} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, flaws, lostQuietly)
			if m.searchLosses(stoppedWith(stops[0])); !m.done() {
				t.Fatalf("the model has found only %q", m.faults)
			}
			t.Log(m.faults[lostQuietly])
		})
	}
}

// Only a rollback sets a floor, so this shows that an ordinary seal changes no number, whatever the liar claims.
func TestASealOfIntactDisksNeedsNoRollback(t *testing.T) {
	for _, logs := range stops {
		for _, liar := range liars() {
			r := rescue{model: newModel(t, 0), world: stoppedWith(logs), liar: liar, sources: [correct]int{0, 1, 2}}
			if !r.run() || r.hosts[0].config.floor != 0 || r.losesWrite(&r.hosts[0], true) {
				t.Errorf("from the logs %s, and beside the vote %+v, the hosts arrive at %+v", logs, liar, r.hosts[0].config)
			}
		}
	}
}
