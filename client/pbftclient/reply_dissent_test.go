package pbftclient

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func wantDissent(t *testing.T, c *Client, want ...Dissent) {
	t.Helper()
	if got := c.Dissent(); !slices.Equal(got, want) {
		t.Errorf("the dissent is %v, want %v", got, want)
	}
}

func TestAFalseBlockCountsWheneverItArrives(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3}, {1, 0, 2, 3}, {1, 2, 0, 3}, {1, 2, 3, 0, 0}} {
		c, s := settled(t, 4)
		c.first = s
		for _, i := range order {
			c.say(t, i, full(5, 7, []string{"lie", "x", "x", "x"}[i]), i < 2)
		}
		wantDissent(t, c, Dissent{0, "results", 1})
	}
}

func TestAFalseBlockCountsAfterItsSessionButNotAfterItsStream(t *testing.T) {
	c, s := settled(t, 4)
	c.say(t, 0, full(5, 7, "x"), true)
	c.say(t, 1, full(5, 7, "x"), true)
	c.dissent.last.at, c.conns[2].reopenedAt = 1, 2
	c.sessions = c.sessions[:s.handle]
	c.say(t, 2, full(5, 7, "after a seal"), true)
	c.say(t, 3, full(5, 7, "lie"), true)
	wantDissent(t, c, Dissent{3, "results", 1})
}

func TestOnlyReadsOfTheSameBatchAreCompared(t *testing.T) {
	c, _ := settled(t, 4)
	c.judgeRead(&reading{answers: []readAnswer{
		{replica: 0, hasN: true, n: 5}, {replica: 1, hasN: true, n: 5},
		{replica: 2, hasN: true, n: 4, digest: crypto.Digest{1}}, {replica: 3, hasN: true, n: 5, digest: crypto.Digest{1}},
	}})
	wantDissent(t, c, Dissent{3, "results", 1})
}
