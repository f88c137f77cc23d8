package pbftclient

import (
	"testing"
	"time"
)

func TestABusyHostIsNotMistakenForADistance(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name    string
		hop     time.Duration
		samples []time.Duration
		near    bool
	}{
		{"an idle host", ms / 10, []time.Duration{30, 1}, true},
		{"a busy host", ms / 10, []time.Duration{90, 30, 45, 70, 50}, true},
		{"a busy host without an estimate from the kernel", 0, []time.Duration{90, 30, 45, 70, 50}, true},
		{"a host that has just become busy", ms / 10, []time.Duration{30, 90, 70}, true},
		{"too few samples", ms / 10, []time.Duration{30, 90}, false},
		{"an overloaded host", ms / 10, []time.Duration{130, 3200}, true},
		{"a tunnel after an overloaded start", ms / 10, []time.Duration{3200, 130}, false},
		{"a distance and an overloaded host", 50 * ms, []time.Duration{130, 3200}, false},
		{"a tunnel after a busy start", ms / 10, []time.Duration{150, 90, 50}, false},
		{"a distance", 50 * ms, []time.Duration{51, 50, 52, 50, 51}, false},
		{"a distance and a busy host", 50 * ms, []time.Duration{90, 50, 85, 70, 120}, false},
		{"a tunnel", ms / 10, []time.Duration{150, 90, 52, 50, 53}, false},
	} {
		trips := roundTrips{hop: tt.hop}
		for _, sample := range tt.samples {
			trips.add(sample * ms)
		}
		if got := trips.mayBeNear(likely); got != tt.near {
			t.Errorf("%s: near is %t, want %t", tt.name, got, tt.near)
		}
	}
}

func TestOneStreamEndsWhenThePrimaryTurnsOutToBeFar(t *testing.T) {
	c, _ := settled(t, 4)
	c.began, c.streams = time.Now(), streams{phase: vouched, through: c.conns[0]}
	for _, step := range []struct {
		trip time.Duration
		want phase
	}{{time.Millisecond, vouched}, {50 * time.Millisecond, returning}} {
		for range c.conns[0].trips.samples {
			c.conns[0].trips.add(step.trip)
		}
		c.chooseStreams(c.now(), c.now())
		if c.streams.phase != step.want {
			t.Errorf("with round trips of %v the phase is %d, want %d", step.trip, c.streams.phase, step.want)
		}
	}
}
