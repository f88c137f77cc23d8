package flow

import "testing"

func TestARoundTripExcludesTheTimeForWhichThePeerHeldTheStamp(t *testing.T) {
	var here, there Trip
	const offset = 5000 // The two clocks are unrelated.
	exchange := func(now, each uint64) {
		stamp, echo := here.Send(now)
		there.Receive(offset+now+each, stamp, echo, 100, 1000)
		stamp, echo = there.Send(offset + now + each + 40)
		here.Receive(now+2*each+40, stamp, echo, 100, 1000)
	}
	for _, step := range []struct{ now, each, least uint64 }{{0, 3, 6}, {500, 9, 6}, {1100, 9, 6}, {2200, 9, 18}} {
		if exchange(step.now, step.each); here.Least() != step.least {
			t.Errorf("at tick %d, the least round trip is %d, want %d", step.now, here.Least(), step.least)
		}
	}
}

func TestAWindowSettlesWhereBatchesQueueForTheTargetTime(t *testing.T) {
	const distance, queueing = 10, 50
	w := Window{Limit: MinWindow}
	for _, rate := range []int{100_000, 5_000} {
		for range 400 {
			d := Delivery{Size: w.Limit / 4, Ahead: w.Limit * 3 / 4, Latency: distance + uint64(w.Limit/rate), Limited: true}
			w.Adjust(d, queueing, 1<<30)
		}
		if want := rate * queueing; w.Limit < want*9/10 || w.Limit > want*11/10 {
			t.Errorf("at %d bytes per tick, the limit is %d, want about %d", rate, w.Limit, want)
		}
	}
}

func TestALargeAnswerLeavesOnlyTheReserve(t *testing.T) {
	var b Budget
	switch b.Renew(0, 10, 1600); {
	case !b.Spend(5000):
		t.Error("the first answer was refused")
	case b.Renew(9, 10, 1600).Spend(1):
		t.Error("the budget was exceeded twice in one interval")
	case !b.SpendReserve(100) || b.SpendReserve(1):
		t.Error("the reserve is not a sixteenth of the budget")
	case !b.Renew(10, 10, 1600).Spend(1000) || !b.Spend(600):
		t.Error("the budget was not renewed")
	}
}

func TestEachRepeatedMessageCountsOnceUntilItIsForgotten(t *testing.T) {
	var r Repeats
	for i, step := range []struct {
		id         string
		size, want int
	}{{"a", 10, 0}, {"b", 5, 0}, {"a", 10, 10}, {"a", 10, 10}, {"b", 5, 15}, {"c", 1, 0}} {
		if got := r.Add([]byte(step.id), step.size); got != step.want {
			t.Errorf("step %d: got %d, want %d", i, got, step.want)
		}
	}

	for i := range maxRemembered {
		r.Add([]byte{0, byte(i)}, 1)
	}
	if got := r.Add([]byte("a"), 10); got != 0 || len(r.repeated) > maxRemembered {
		t.Errorf("got %d with %d messages remembered, want the old ones to be forgotten", got, len(r.repeated))
	}
}
