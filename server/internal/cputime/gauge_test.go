package cputime

import "testing"

// Backups excuse a request that has waited since before CostlyUntil, so that time matters even after it has passed.
func TestCheapRequestsDoNotExcuseEarlierDelays(t *testing.T) {
	const second = 1_000_000
	var g Gauge
	cheap := &Cost{Requests: 1, Took: 1}
	g.Add(10*second, cheap, false)
	if got := g.CostlyUntil(); got > 0 {
		t.Errorf("an owner with only cheap requests was costly until %d", got)
	}
	g.Add(20*second, &Cost{Requests: 1, Took: second / 10}, false)
	want := g.CostlyUntil()
	if want <= 20*second {
		t.Fatalf("an expensive request at 20 s made its owner costly only until %d", want)
	}
	g.Add(30*second, cheap, false)
	if got := g.CostlyUntil(); got != want {
		t.Errorf("a cheap request moved the end of the costly period from %d to %d", want, got)
	}
}

func TestWaiversCoverASmallShareOfTheTime(t *testing.T) {
	const period = 64_000_000
	for _, excess := range []int64{10_000, 100_000, 250_000, 2_000_000} {
		var g Gauge
		var total int64
		for now := int64(0); now <= period; now += excess {
			total += excess - g.Add(now, &Cost{Took: excess}, true)
		}
		if total < period/32 || total > period/32+125_000+excess {
			t.Errorf("with an excess of %d µs each time, %d of %d µs were waived, want 1/32", excess, total, period)
		}
	}
}

func TestALargeExcessIsWaivedSoonAfterManySmallOnes(t *testing.T) {
	var g Gauge
	for range 100 {
		g.Add(0, &Cost{Took: 20_000}, true)
	}
	if excess := g.Add(1_000_000, &Cost{Took: 200_000}, true); excess != 0 {
		t.Errorf("a second later, the owner has to rest for an excess of %d µs", excess)
	}
}

func TestWorkThatExceedsAWaiverIsChargedOnlyForTheRemainder(t *testing.T) {
	var g Gauge
	if excess := g.Add(0, &Cost{Took: 2_010_000}, true); excess != 10_000 {
		t.Errorf("after 2.01 s of work, the owner has to rest for an excess of %d µs, want 10000", excess)
	}
	if expected := g.Expect(0, 1); expected != 2_010_000 {
		t.Errorf("its next request is expected to take %d µs, want 2010000", expected)
	}
	load := &Cost{Requests: 1, Bytes: 1 << 20, Took: 1_000_000}
	if waived := load.Excess() - new(Gauge).Add(0, load, true); waived != 250_000 {
		t.Errorf("%d µs of a bulk load were waived, want 250000", waived)
	}
}

// A moderate load does not make its owner heavy, so its slower batches count as occasional.
func TestABulkLoadLeavesAWaiverForALargeDeletion(t *testing.T) {
	var g Gauge
	load := &Cost{Requests: 8, Bytes: 100_000, Took: 30_000}
	for now := int64(0); now < 10_000_000; now += 200_000 {
		if excess := g.Add(now, load, true); now == 0 && excess != 0 {
			t.Errorf("the first batch was not waived: its excess is %d µs", excess)
		}
		after := g
		if excess := after.Add(now, &Cost{Requests: 1, Took: 80_000}, true); excess != 0 {
			t.Fatalf("after %d µs of load, a deletion makes its owner rest for an excess of %d µs", now, excess)
		}
	}
}

func TestAStalledBulkLoadLeavesAWaiverForADeletion(t *testing.T) {
	var g Gauge
	var now int64
	for range 100 { // A busy machine makes each transaction of 125 puts seem ten times as expensive as it is.
		load := Cost{Requests: 1, Bytes: 13_700, Took: 30_000}
		now += load.Took
		g.Add(now, &load, g.StandsOut(now, &load))
	}
	deletion := Cost{Requests: 11, Bytes: 314, Took: 120_000}
	if excess := g.Add(now, &deletion, g.StandsOut(now, &deletion)); excess != 0 {
		t.Errorf("the owner has to rest for %d µs of the deletion, want all of it to be waived", excess)
	}
}
