package consensus

import (
	"math"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

const hourUS = 3600e6

// setBack returns a replica whose clock is behind the agreed time.
func setBack(t *testing.T, self int, us, leadUS int64) *lab {
	l := newLab(t, 4, self, func(c *Config) { c.Depth = 3 })
	l.c.wallUS = 100 * hourUS
	l.ticks(1)
	l.wake.clock = Clock{TimeUS: l.c.wallUS + us, LeadUS: leadUS}
	return l
}

func TestSection4_6_ABackupAcceptsOnlyACorrectionThatItsClockConfirms(t *testing.T) {
	for _, test := range []struct {
		name               string
		ahead, lead, stamp int64
		want               bool
	}{
		{"the true lead", hourUS, 0, -hourUS, true},
		{"a second setback", 2 * hourUS, hourUS, -2 * hourUS, true},
		{"too large a lead", hourUS, 0, -hourUS - 8e6, false},
		{"too small a lead", hourUS, 0, -hourUS + 6e6, false},
		{"the largest lead", hourUS, 0, math.MinInt64, false},
		{"correct clocks", 0, 0, -1, false},
		{"a setback that the primary has faked within max_drift", 10e6, 0, -10e6, false},
		{"a setback that is already corrected", hourUS, hourUS, -hourUS - 5e6, false},
	} {
		l := setBack(t, 1, test.ahead, test.lead)
		l.outage = outage{sinceUS: 1, over: math.MaxUint64} // An outage excuses old timestamps, but not corrections.
		why := l.admitBatch(message.NewBatch(l.c.id, message.Header{N: 1, WallUS: test.stamp}, nil), false)
		if (why == OK) != test.want {
			t.Errorf("%s: got %v, want accepted=%t", test.name, why, test.want)
		}
	}
}

func TestSection4_6_ThePrimaryProposesOneCorrection(t *testing.T) {
	l := setBack(t, 0, hourUS, 0)
	l.want(l.ticks(1), "send all: pre-prepare v0 n1", "count=0")
	if s := l.slot(1); s.body(s.digest).Header.WallUS != -hourUS+TickUS {
		t.Errorf("the header is %+v, want a lead of an hour", s.body(s.digest).Header)
	}
	l.wantNone(l.ticks(5), "pre-prepare v0 n2")
	l.lastProposed++
	if got := l.stamp(); got != l.c.wallUS {
		t.Errorf("the next batch gets the stamp %d, want the clock", got)
	}
}

func TestSection4_6_APrimaryThatWithholdsACorrectionIsReplaced(t *testing.T) {
	for _, lead := range []int64{0, hourUS} {
		l := setBack(t, 1, hourUS, lead)
		var lines []string
		for range 3 * l.Replica.c.Timeout {
			for i := range l.peers {
				l.peers[i].heardAt = l.tick
			}
			lines = append(lines, l.ticks(1)...)
		}
		if got := has(lines, "send all: view-change v1"); got != (lead == 0) {
			t.Errorf("with a lead of %d, suspected is %t", lead, got)
		}
	}
}
