package offline

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAVoterRefusesATimeWithWhichNumbersCouldRepeat(t *testing.T) {
	now := time.Date(2027, time.March, 1, 12, 0, 0, 0, time.UTC)
	const never = 1000 * time.Hour
	for _, test := range []struct {
		age, sinceLast time.Duration
		want           string
	}{
		{0, never, "<nil>"},
		{-time.Millisecond, never, "is ahead of this host's clock"},
		{24 * time.Hour, never, "<nil>"},
		{24*time.Hour + time.Second, never, "over a day old"},
		{time.Hour, 2 * time.Hour, "<nil>"},
		{time.Hour + time.Second, 2 * time.Hour, "nearer to the last rollback"},
		{3 * time.Hour, 2 * time.Hour, "nearer to the last rollback"},
		{0, time.Millisecond, "<nil>"},
		{0, 0, "is not in the past"},
		{0, -time.Hour, "is not in the past"},
	} {
		got := fmt.Sprint(CheckTime(now.Add(-test.age), now.Add(-test.sinceLast), now))
		if !strings.Contains(got, test.want) {
			t.Errorf("a time %v ago, and the last one %v ago: got %s, want %s", test.age, test.sinceLast, got, test.want)
		}
	}
}

func TestWhichSealsCannotShowThatTheyAreComplete(t *testing.T) {
	if doubt := (basis{voters: 4, staying: 3}).doubt(); doubt != "" {
		t.Errorf("a quorum's own data is doubted, because %s", doubt)
	}
	for _, s := range []basis{
		{copied: true}, {chosen: true}, {damaged: true}, {drops: true}, {changed: true}, {voters: 4, staying: 2},
	} {
		if s.voters == 0 {
			s.voters = 4
			s.staying = 4
		}
		if s.doubt() == "" {
			t.Errorf("a seal of %+v is no rollback", s)
		}
	}
}

func TestAnOrdinarySealNeedsAQuorumOfWitnessesAndNoLoss(t *testing.T) {
	for name, test := range map[string]struct {
		edit func(*Count)
		want Remedy
	}{
		"three witnesses":          {func(*Count) {}, Finish},
		"a vote for a copy":        {func(c *Count) { c.Won[1].Own = false }, RollBack},
		"a newcomer":               {func(c *Count) { c.Won[1].Newcomer = true }, RollBack},
		"a voter that knows more":  {func(c *Count) { c.Won[1].Reaches = 3 }, RollBack},
		"a smaller cluster":        {func(c *Count) { c.Won = c.Won[:2] }, RollBack},
		"a batch in the own log":   {func(c *Count) { c.Held = tailOf(0, 2, "abc") }, RollBack},
		"a follower that accepted": {func(c *Count) { c.Mine, c.Held = nil, tailOf(0, 2, "abc") }, Finish},
		"a follower that committed": {
			func(c *Count) { c.Mine, c.Held = nil, tailOf(0, 3, "abc") }, RollBack,
		},
	} {
		for _, ordinary := range []bool{true, false} {
			c := fetching("ab", "ab", "ab")
			for _, v := range c.Won {
				v.Own = true
			}
			c.Mine = c.Won[0]
			c.Ordinary = ordinary
			c.AcceptLoss = true
			test.edit(c)

			if got := c.Decide().Remedy; (ordinary && got != test.want) || (!ordinary && got != Finish) {
				t.Errorf("with %s, the remedy is %d (ordinary: %t)", name, got, ordinary)
			}
		}
	}
}
