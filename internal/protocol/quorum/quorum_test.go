package quorum

import (
	"context"
	"errors"
	"slices"
	"testing"
)

func TestOnlyVotersCount(t *testing.T) {
	v := NewVoters(0, 1, 3, 5) // 2 was removed, and 4 has no vote yet
	for _, test := range []struct {
		set           Set
		vouch, decide bool
	}{
		{SetOf(), false, false},
		{SetOf(0, 0), false, false},
		{SetOf(0, 2, 4, -1, 64), false, false},
		{SetOf(0, 5), true, false},
		{SetOf(0, 2, 4, 5), true, false},
		{SetOf(0, 1, 5), true, true},
	} {
		if vouch, decide := v.Vouch(test.set), v.Decide(test.set); vouch != test.vouch || decide != test.decide {
			t.Errorf("wrong verdict for the set %v: Vouch = %v, Decide = %v", slices.Collect(test.set.All()), vouch, decide)
		}
	}
	if everybody := ^Set(0); (Voters{}).Vouch(everybody) || (Voters{}).Decide(everybody) {
		t.Error("the zero Voters accepted an answer")
	}
}

func TestAReplicaHasOneStatementInATally(t *testing.T) {
	var tally Tally[string]
	v := Everybody(4)
	for _, replica := range []int{3, 3, 4} {
		tally.Add(replica, "a lie")
	}
	tally.Add(0, "old")
	tally.Add(0, "new")
	tally.Add(1, "old")
	if s, ok := tally.Agreed(v); ok {
		t.Fatalf("Agreed = %q, want no agreement", s)
	}
	tally.Add(2, "new")
	if s, ok := tally.Agreed(v); !ok || s != "new" {
		t.Fatalf("Agreed = %q, %v; want \"new\", true", s, ok)
	}
	if s, ok := tally.Agreed(NewVoters(0, 1, 3, 5)); ok {
		t.Fatalf("agreed on %q with a replica that has lost its vote", s)
	}
}

func TestFaultyReplicasCannotRaiseANumber(t *testing.T) {
	numbers := map[int]uint64{0: 7, 1: 1 << 60, 2: 5, 4: 1 << 60}
	of := func(i int) (uint64, bool) { n, ok := numbers[i]; return n, ok }
	if n, ok := Everybody(4).Reached(of); n != 7 || !ok {
		t.Errorf("got %d, %v; want 7", n, ok)
	}
	if n, ok := NewVoters(1, 3, 5, 6).Reached(of); ok {
		t.Errorf("Reached = %d although only one voter has reported, want no result", n)
	}
}

func TestAskWaitsForNoSilentReplica(t *testing.T) {
	errDown := errors.New("down")
	ask := func(says ...string) (string, error) {
		return Ask(t.Context(), Everybody(4), func(ctx context.Context, i int) (string, error) {
			switch says[i] {
			case "silent":
				<-ctx.Done()
				return "", ctx.Err()
			case "down":
				return "", errDown
			}
			return says[i], nil
		}, func(s string) string { return s })
	}
	if s, err := ask("a lie", "silent", "true", "true"); s != "true" || err != nil {
		t.Errorf("Ask = %q, %v; want \"true\"", s, err)
	}
	_, err := ask("a lie", "down", "true", "down")
	d, ok := errors.AsType[*Disagreement](err)
	if !ok || d.Failed(func(err error) bool { return errors.Is(err, errDown) }) != SetOf(1, 3) {
		t.Errorf("got %v, want a Disagreement in which replicas 1 and 3 are down", err)
	}
}
