package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A faulty primary orders everything except one request, as fast as it can, so that the window is briefly full
// before each checkpoint.
func TestSection7_2_AnOccasionallyFullWindowDoesNotExcuseThePrimary(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.watched(1)
	for n := uint64(0); l.status == message.Normal; {
		for n < l.h+l.Replica.c.Window {
			n++
			l.commit(n, l.batch(n, "b", n))
		}
		l.ticks(1)
		l.hear(0, l.proof(n, l.ckpt.own.digest))
		l.ticks(99)
		if l.tick > 5*l.Replica.c.Timeout {
			t.Fatalf("a client waited for %d ticks, but the primary was not suspected", l.tick)
		}
	}
	if l.tick < 4*l.Replica.c.Timeout {
		t.Errorf("the primary was suspected after only %d ticks, want at least four timeouts", l.tick)
	}
}
