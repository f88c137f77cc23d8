package consensus

import (
	"strings"
	"testing"
)

// relays counts the Relay messages in the given effects.
func relays(lines []string) (k int) {
	for _, l := range lines {
		if strings.HasPrefix(l, "send ") && strings.Contains(l, ": relay ") {
			k++
		}
	}
	return k
}

// The client repeatedly retries one request of a large group, or many requests that alternate between two pending
// groups.
func TestSection4_1_3_AnImpatientClientCostsLittle(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	var odd, even, all []uint64
	for x := uint64(0); x < 60; x += 2 {
		odd, even, all = append(odd, x+1), append(even, x), append(all, x, x+1)
	}
	sent := 0
	for _, numbers := range [][]uint64{odd, even, all} {
		sent += relays(l.do(Input{Kind: InRequest, Group: makeGroup("a", numbers...)}))
	}
	for range 50 {
		sent += relays(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)}))
	}
	if sent > 6 {
		t.Errorf("two groups caused %d relays within one tick, want at most 6", sent)
	}
	for range 2 { // The quick retransmission backs off only after its second attempt.
		l.want(l.ticks(int(l.Replica.c.RetryFirst)), "send 0: relay a#1 count=30")
	}
	l.wantNone(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)}), "relay") // The previous copy is still in transit.
	l.ticks(int(l.Replica.c.RetryFirst))
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)}), "send 0: relay a#1 count=30")
}

// A single relay asks for the answers to the whole group.
func TestSection4_1_2_AnsweredRequestsArePassedOnOnce(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.commit(1, l.batch(1, "a", 1, 2, 3, 4))
	if k := relays(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1, 2, 3, 4), Source: Source{JSON: true}})); k != 1 {
		t.Errorf("the replica sent %d relays, want 1", k)
	}
}
