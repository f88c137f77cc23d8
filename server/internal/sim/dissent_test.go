package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// named is counted when f+1 correct replicas have blamed a replica, or one has a conclusive exhibit against it.
const named = "dissent that names a replica"

var namedForOrder = []lieTest{
	{"B01 equivocating primary", []string{named, "dissent: proposals"}},
	{"B02 equivocating primary that votes for both", []string{named, "dissent: proposals"}},
	{"B03 false bodies", []string{named, "dissent: proposals"}},
	{"B07 numbers outside the window", []string{named, "dissent: proposals"}},
	{"B08 reused numbers", []string{named, "dissent: proposals"}},
	{"B09 false requests", []string{named, "dissent: proposals"}},
	{"B14 votes for what nobody proposed", []string{named, "dissent: votes"}},
	{"B15 votes that flip", []string{named, "dissent: votes"}},
	{"B16 votes for huge views and numbers", []string{named, "dissent: votes"}},
}

var namedForOtherLies = []lieTest{
	{"B20 view change forgets", []string{named, "dissent: views"}},
	{"B21 view change invents P", []string{named, "dissent: views"}},
	{"B22 view change invents Q", []string{named, "dissent: messages"}},
	{"B23 view change with P without Q", []string{named, "dissent: messages"}},
	{"B24 two view changes for one view", []string{named, "exhibit: view_change"}},
	{"B25 forged certificates", []string{named, "dissent: messages"}},
	{"B26 asks for far views", []string{named, "dissent: views"}},
	{"B27 bad new views", []string{named, "dissent: views"}},
	{"B28 two new views", []string{named, "exhibit: new_view"}},
	{"B30 false checkpoint votes", []string{named, "exhibit: checkpoint"}},
	{"B32 false statements", []string{named, "dissent: votes"}},
	{"B33 false replies", []string{named, "dissent: results"}},
	{"B36 false status", []string{named, "dissent: messages"}},
	{"B36 floods of queries", []string{named, "dissent: messages"}},
	{"B38 twins", []string{named}},
	{"B40 colluding primaries", []string{named}},
	{deniesPrepares, []string{named, "dissent: views"}},
	{promotesRival, []string{named, "dissent: views"}},
	{displacesNewView, []string{named, "exhibit: new_view"}},
}

var (
	namedForState   = []lieTest{{"B31 false state", []string{named, "dissent: state"}}}
	namedForAmnesia = []lieTest{{"B34 data lost, claims to be new", []string{named}}}
)

// unprovable lists the behaviours that a correct replica can show too.
var unprovable = []string{
	// Messages may have been lost or delayed.
	"B04", "B05", "B06", "B11", "B12", "B17", "B18", "B19", "B29", "B31 state that never ends", "B35", "B41", "B42", "B43",
	"B44", "B49", "B51", "B60", "B72", "B80",
	// Only the sender knows its clock, its measurements and its suspicions.
	"B13", "B26 abdicates", "B26 asks for each", "B48", "B50",
	// The requests may have come from a client.
	"B10", "B39", "B45", "B46",
	// A disk may fail. That is dissent only if the replica goes on to contradict itself.
	"B34 data lost, restarts", "B34 lost tail", "B34 old backup", "B37",
}

func TestEveryBehaviourIsEitherNamedOrUnprovable(t *testing.T) {
	tested := slices.Concat(namedForOrder, namedForOtherLies, namedForState, namedForAmnesia)
	for _, r := range slices.Concat(registry, paceRegistry, timerRegistry, earlyRegistry, readRegistry) {
		isTested := slices.ContainsFunc(tested, func(l lieTest) bool { return l.name == r.name })
		if isTested == slices.ContainsFunc(unprovable, func(s string) bool { return strings.HasPrefix(r.name, s) }) {
			t.Errorf("%q must be in exactly one of the lists in this file", r.name)
		}
	}
}

func TestLiarsAboutOrderAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, namedForOrder, 4, leadingLiars)
}

func TestOtherLiarsAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, namedForOtherLies, 12, anyLiars)
}

func TestLiarsThatHideALossOfDataAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, namedForAmnesia, 12, forgettingLiars)
}

// Only a replica that fetches the state can tell that it is false, so the correct replicas fall behind in turn.
func TestLiarsAboutTheStateAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, namedForState, 24, func(p *Plan, n int, name string) {
		planLiars(p, n, 0, name)
		p.HistoryKB = 4
		const turns = 6
		for k := range turns {
			at, victim := p.End*int64(k)/turns, p.F()+k%(n-p.F())
			p.Faults = append(p.Faults, Fault{Kind: Cut, At: at, Until: at + p.End/turns*2/3, Nodes: []int{victim}})
		}
	})
}

func TestFalseVotesOfBackupsAreNotHeldAgainstThePrimary(t *testing.T) {
	longtest.Slow(t)
	runLies(t, []lieTest{{"B14 votes for what nobody proposed", []string{named}}}, 4,
		func(p *Plan, n int, name string) { planLiars(p, n, 2, name) })
}

func TestOnlyAPrimaryThatHasLostDataMayBlameCorrectVotes(t *testing.T) {
	for _, test := range []struct {
		name          string
		replica       int
		kind          string
		lost, allowed bool
		wiped         bool
	}{
		{name: "a primary that has lost data", replica: 0, kind: evidence.Votes, lost: true, allowed: true},
		{name: "a primary that has lost all its data", replica: 0, kind: evidence.Votes, wiped: true, allowed: true},
		{name: "a primary that has lost data, for another kind of lie", replica: 0, kind: evidence.Results, lost: true},
		{name: "an intact primary", replica: 0, kind: evidence.Votes},
		{name: "a backup that has lost data", replica: 2, kind: evidence.Votes, lost: true},
	} {
		l := newLab()
		h := l.hosts[test.replica]
		h.lostPart = test.lost
		h.lostAll = test.wiped

		h.blame(1, test.kind, nil)
		if allowed := len(l.k.violations) == 0; allowed != test.allowed {
			t.Errorf("%s: the violations are %v", test.name, l.k.violations)
		}
	}
}
