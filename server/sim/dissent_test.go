package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
)

// named is counted when f+1 correct replicas have blamed a replica, or one has a conclusive exhibit against it.
const named = "dissent that names a replica"

func TestLiarsAboutOrderAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, []lieTest{
		{"B01 equivocating primary", []string{named, "dissent: proposals"}},
		{"B02 equivocating primary that votes for both", []string{named, "dissent: proposals"}},
		{"B03 false bodies", []string{named, "dissent: proposals"}},
		{"B08 reused numbers", []string{named, "dissent: proposals"}},
		{"B09 false requests", []string{named, "dissent: proposals"}},
		{"B14 votes for what nobody proposed", []string{named, "dissent: votes"}},
		{"B15 votes that flip", []string{named, "dissent: votes"}},
	}, 4, leadingLiars)
}

func TestOtherLiarsAreNamed(t *testing.T) {
	longtest.Slow(t)
	runLies(t, []lieTest{
		{"B22 view change invents Q", []string{named, "dissent: messages"}},
		{"B23 view change with P without Q", []string{named, "dissent: messages"}},
		{"B24 two view changes for one view", []string{"exhibit: view_change"}},
		{"B25 forged certificates", []string{named, "dissent: messages"}},
		{"B27 bad new views", []string{named, "dissent: views"}},
		{"B28 two new views", []string{"exhibit: new_view"}},
		{"B30 false checkpoint votes", []string{named, "exhibit: checkpoint"}},
		{"B31 false state", []string{"dissent: state"}}, // Only the one replica that fetches the state can tell.
		{"B32 false statements", []string{named, "dissent: votes"}},
		{"B33 false replies", []string{named, "dissent: results"}},
		{"B36 floods of queries", []string{named, "dissent: messages"}},
		{"B38 twins", []string{named}},
		{"B40 colluding primaries", []string{named}},
	}, 12, anyLiars)
}

func TestFalseVotesOfBackupsAreNotHeldAgainstThePrimary(t *testing.T) {
	longtest.Slow(t)
	runLies(t, []lieTest{{"B14 votes for what nobody proposed", []string{named}}}, 4,
		func(p *Plan, n int, name string) { planLiars(p, n, 2, name) })
}
