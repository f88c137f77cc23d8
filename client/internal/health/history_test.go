package health

import (
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestTheClusterIsUnhealthyWhileWaitingWouldAddCopiesOfTheHistory(t *testing.T) {
	type account = *pbftv1.HistoryStatus
	list := func(bounds ...uint64) (out []*pbftv1.BatchRange) {
		for ; len(bounds) > 0; bounds = bounds[2:] {
			out = append(out, &pbftv1.BatchRange{First: bounds[0], Last: bounds[1]})
		}
		return out
	}
	holds := func(bounds ...uint64) account {
		held := list(bounds...)
		return &pbftv1.HistoryStatus{
			Wanted: list(1, 8), Expected: list(bounds[0], 8), Batches: held, Results: held, Events: held,
		}
	}
	whole, late, hole := holds(1, 10), holds(6, 10), holds(1, 2, 6, 10)
	small, stuck, eventless, checking := holds(6, 10), holds(6, 10), holds(1, 10), holds(1, 10)
	small.Wanted, stuck.Unconfirmed, eventless.Events, checking.Checking = list(6, 8), list(1, 5), nil, true
	eroded := holds(6, 10)
	eroded.Expected = list(1, 8)
	keeper, ahead, bereft, modest := holds(1, 10), holds(6, 12), holds(6, 10), holds(6, 10)
	keeper.KeepBytes, ahead.KeepBytes, bereft.KeepBytes, modest.KeepBytes = -1, -1, -1, 1<<20
	bereft.Expected, modest.Wanted = list(1, 8), list(6, 8)
	for name, test := range map[string]struct {
		accounts [4]account
		want     string
	}{
		"complete":             {[4]account{whole, whole, whole, whole}, ""},
		"a new disk":           {[4]account{whole, whole, late, whole}, "2:refilling"},
		"lost events":          {[4]account{whole, eventless, whole, whole}, "1:refilling"},
		"damage":               {[4]account{checking, whole, whole, whole}, "0:refilling"},
		"one keeps more":       {[4]account{whole, small, small, small}, ""},
		"an only copy":         {[4]account{keeper, modest, modest, modest}, "-1:mixed_history_keep? -1:scarce_history?"},
		"a lost only copy":     {[4]account{bereft, modest, modest, modest}, "-1:lost_history? -1:mixed_history_keep?"},
		"two keep all":         {[4]account{keeper, keeper, modest, modest}, "-1:mixed_history_keep?"},
		"one is ahead":         {[4]account{ahead, modest, modest, modest}, "-1:mixed_history_keep?"},
		"one copy":             {[4]account{whole, late, stuck, late}, "-1:scarce_history"},
		"an unverifiable copy": {[4]account{whole, stuck, stuck, stuck}, "-1:scarce_history?"},
		"no copy":              {[4]account{hole, hole, hole, late}, "-1:lost_history? 3:refilling"},
		"a lost beginning":     {[4]account{eroded, eroded, eroded, eroded}, "-1:lost_history?"},
		"scarce events":        {[4]account{whole, eventless, eventless, eventless}, "-1:scarce_history?"},
		"restored":             {[4]account{late, late, late, late}, ""},
		"two say nothing":      {[4]account{whole, stuck, nil, nil}, ""},
		"one says nothing":     {[4]account{whole, late, late, nil}, "-1:scarce_history"},
		"copies that differ":   {[4]account{whole, whole, whole, stuck}, "3:refilling?"},
		"malformed":            {[4]account{whole, whole, whole, holds(9, 1<<64-1, 0, 0)}, "3:refilling"},
	} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				r[i].Claim.History = test.accounts[i]
			}
		})
		if got := kinds(c); got != test.want {
			t.Errorf("%s: the problems are %q, want %q", name, got, test.want)
		}
	}
}
