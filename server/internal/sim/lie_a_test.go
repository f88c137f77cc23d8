package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// liesA lists the behaviours that lie about proposals, requests and votes.
var liesA = []lieTest{
	{"B03 false bodies", []string{
		"lie: B03 proposal with a false body", "lie: B03 false body in an answer",
		"invalid messages refused", "view change: bad_proposal", "rejected: bad_batch", "rejected: unsolicited",
	}},
	{"B04 withheld bodies", []string{
		"lie: B04 proposal to nobody", "lie: B04 proposal to one", "lie: B04 proposal to all but f",
		"lie: B04 body not served",
		"accepted after a fetch", "view change: no_progress",
	}},
	{"B05 proposals to one less than a quorum", []string{"lie: B05 proposal to q-1", "accepted after a fetch"}},
	{"B06 gaps in numbers", []string{"lie: B06 proposal after a gap", "null batches executed"}},
	{"B07 numbers outside the window", []string{
		"lie: B07 proposal above all windows", "lie: B07 proposal above the window",
		"lie: B07 proposal at the end of the window",
		"rejected: outside_window", "null batches executed",
	}},
	{"B08 reused numbers", []string{
		"lie: B08 proposal at a number used before", "lie: B08 proposal at a number that the new view decides",
		"rejected: below_top", "rejected: outside_window", "event: equivocation",
	}},
	{"B09 false requests", []string{
		"lie: B09 proposal with false requests", "lie: B09 relay of a false request",
		"invalid messages refused", "view change: bad_proposal",
	}},
	{"B10 repeated requests", []string{
		"lie: B10 proposal with repeated requests", "lie: B10 relay of a repeated request",
	}},
	{"B11 starves one client", []string{"lie: B11 proposal without the victim's requests", "view change: starved"}},
	{"B12 slow primary", []string{"lie: B12 proposal held back", "event: stalled"}},
	{"B13 wrong times", []string{
		"lie: B13 impossible time", "lie: B13 time far off", "lie: B13 time near the limit", "lie: B13 time that decreases",
		"event: clock skew",
	}},
	{"B14 votes for what nobody proposed", []string{"lie: B14 vote for an invented digest", "event: equivocation"}},
	{"B15 votes that flip", []string{
		"lie: B15 vote that is not the core's", "event: equivocation", "rejected: stale_vote",
	}},
	{"B16 votes for huge views and numbers", []string{
		"lie: B16 vote for a huge view or number", "rejected: outside_window",
	}},
	{"B17 votes without grounds", []string{
		"lie: B17 commit together with the proposal", "lie: B17 votes without grounds",
	}},
	{"B17 commits without prepares", []string{
		"lie: B17 commit together with the proposal", "lie: B17 votes without grounds",
	}},
	{"B19 silent in one phase", []string{"lie: B19 message of the phase dropped"}},
	{"B39 client that lies", []string{
		"lie: B39 request for some replicas only", "lie: B39 different content for each replica", "lie: B39 skipped numbers",
		"lie: B39 old numbers", "lie: B39 flood", "lie: B39 groups at the limits", "lie: B39 forged group",
		"lie: B39 complaint",
		"refused: window_exceeded", "refused: bad_request", "forged groups from clients",
	}},
}

// leadingLiars sets up n replicas, f of which lie. If the seed is even, a liar is the first primary.
// Otherwise a liar takes over when replica 0 hands over.
func leadingLiars(p *Plan, n int, name string) {
	first := int(p.Seed % 2)
	planLiars(p, n, first, name)
	at := p.End / 6
	p.Faults = []Fault{{Kind: Complain, At: at, Until: at, Nodes: []int{n - 1}}}
	if first > 0 {
		p.Faults = []Fault{{Kind: Drain, At: at, Until: at, Nodes: []int{0}}}
	}
}

// TestLiarsA runs each behaviour in liesA with f liars. They must violate no invariant, and have the expected
// effects.
func TestLiarsA(t *testing.T) {
	longtest.Slow(t)
	runLies(t, liesA, 4, leadingLiars)
}
