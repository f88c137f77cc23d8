package sim

import (
	"flag"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var liarSeedsFlag = flag.Int("liarseeds", 4,
	"the maximum number of seeds that TestLiarsB runs for each lie and cluster size")

// liesB lists the behaviours that lie about views, checkpoints, state, committed batches, replies and status.
var liesB = []lieTest{
	{"B20 view change forgets", []string{"lie: B20 view change that forgets"}},
	{"B21 view change invents P", []string{"lie: B21 view change with an invented P"}},
	{"B22 view change invents Q", []string{"lie: B22 view change with an invented Q", "invalid messages refused"}},
	{"B23 view change with P without Q", []string{"lie: B23 view change with P without Q", "invalid messages refused"}},
	{"B24 two view changes for one view", []string{"lie: B24 second view change for a view"}},
	{"B25 forged certificates", []string{"lie: B25 view change with a forged certificate", "invalid messages refused"}},
	{"B26 abdicates repeatedly", []string{"lie: B26 abdication", "view change: abdication"}},
	{"B26 asks for each next view", []string{"lie: B26 view change in another replica's view", "view change: abdication"}},
	{"B26 asks for far views", []string{"lie: B26 view change for a far view"}},
	{"B27 bad new views", []string{
		"lie: B27 new view without a reason", "rejected: bad_new_view", "rejected: not_primary",
		"view change: bad_new_view",
	}},
	{"B28 two new views", []string{"lie: B28 second new view for a view"}},
	{"B29 new view without its view changes", []string{
		"lie: B29 new view with an unavailable view change", "lie: B29 view change not served",
		"view change: new_view_late",
	}},
	{"B30 false checkpoint votes", []string{
		"lie: B30 vote before there is a state", "lie: B30 vote for a state that nobody has",
		"rejected: not_boundary", "event: equivocation", "event: split",
	}},
	{"B31 false state", []string{
		"lie: B31 unsolicited part of a state", "lie: B31 part of a state wrong", "states refused",
	}},
	{"B31 state that never ends", []string{"lie: B31 piece that never ends", "lie: B31 few leaves at a time"}},
	{"B32 false statements", []string{"lie: B32 false statement about what is committed"}},
	{"B33 false replies", []string{
		"lie: B33 false block", "lie: B33 answer before execution", "lie: B33 false reply to a replica",
	}},
	{"B35 replays votes of earlier epochs", []string{"lie: B35 vote of an earlier epoch", "epochs entered"}},
	{"B36 false status", []string{
		"lie: B36 status of far numbers", "lie: B36 status that lacks everything", "lie: B36 status of a far view",
	}},
	{"B36 floods of queries", []string{"lie: B36 flood of queries", "invalid messages refused", "rejected: too_large"}},
	{"B37 rejoins without end", []string{"lie: B37 request to rejoin", "epochs entered"}},
	{"B38 twins", []string{"lie: B38 message of a second copy"}},
	{"B40 colluding primaries", []string{
		"lie: B40 view wasted by silence", "lie: B40 view wasted by equivocation",
		"lie: B40 view wasted by a bad new view",
	}},
	{"B41 fills replicas with proposals", []string{
		"lie: B41 replica filled with proposals", "lie: view change to join another replica", "view change: joined",
	}},
	{"B42 one proposal at the end of the window", []string{
		"lie: B42 one proposal at the end of the window", "lie: view change to join another replica",
	}},
	{"B43 colluding primaries fill replicas", []string{
		"lie: B41 replica filled with proposals", "rejected: too_many_fresh",
	}},
	{"B44 relays requests that it never proposes", []string{"lie: B44 request relayed without asking to watch"}},
	{"B45 floods one replica with expensive queries", []string{"lie: B45 flood of expensive queries"}},
	{"B46 another client's name with its own key", []string{
		"lie: B46 proposal with another client's name and its own key",
	}},
}

// anyLiars sets up n replicas, of which f consecutive ones lie: the first f, the last f, or f starting at
// replica 1. In some runs, the replica just before the liars is cut off for so long that it needs a state
// transfer, and the first peer that it asks is a liar.
func anyLiars(p *Plan, n int, name string) {
	first := []int{0, 1, n - protocol.MaxFaulty(n)}[p.Seed%3]
	planLiars(p, n, first, name)
	p.HistoryKB = 4
	if strings.HasPrefix(name, "B3") || p.Seed%2 == 1 {
		p.Faults = append(p.Faults, Fault{Kind: Cut, At: p.End / 8, Until: p.End * 3 / 4, Nodes: []int{(first + n - 1) % n}})
	}
}

// TestLiarsB runs each behaviour in liesB with f liars.
func TestLiarsB(t *testing.T) {
	longtest.Slow(t)
	runLies(t, liesB, *liarSeedsFlag, anyLiars)
}
