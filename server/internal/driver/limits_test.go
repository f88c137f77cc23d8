package driver

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// countUntilRefused returns how often add succeeds in a row, up to a number that is far above every limit.
func countUntilRefused(add func() bool) (n int) {
	for n < 1<<20 && add() {
		n++
	}
	return n
}

func TestTheInboxHoldsALimitedAmountForClients(t *testing.T) {
	for size, want := range map[int]int{1: 65_536, 1 << 20: 32} {
		b := NewInbox(4)
		put := func() bool { return b.Put(Item{From: FromClient, Bytes: size}) }
		if got := countUntilRefused(put); got != want {
			t.Errorf("the inbox took %d groups of %d bytes, want %d", got, size, want)
		}
		b.Take(nil)
		if !put() {
			t.Error("an inbox that was emptied has no room")
		}
	}
}

func TestTheLastEighthOfTheQueriesIsKeptForOtherNames(t *testing.T) {
	for _, c := range []struct{ from, size, want int }{
		{0, 0, 8192}, {0, 8 << 10, 8192}, {0, 64 << 10, 1024}, // The replica's own callers have half of each limit.
		{1, 0, 8192 / 3}, {1, 64 << 10, 1024 / 3}, // Three peers share the other half.
	} {
		q := NewQueue(4, 0)
		got := countUntilRefused(func() bool { return q.AskFor(c.from, "flood", c.size, func() {}) })
		if want := c.want - c.want/8; got < want-1 || got > want {
			t.Errorf("%+v: one name has queued %d queries, want %d", c, got, want)
		}
		if !q.AskFor(c.from, "light", c.size, func() {}) {
			t.Errorf("%+v: the flood has shut another name out", c)
		}
	}
}

func TestALimitedNumberOfReadsWaitForTheirBatch(t *testing.T) {
	engine, err := execution.New(execution.Config{Params: message.Params{N: 4, ClientWindow: 64, MaxClients: 1}}, kv.New())
	if err != nil {
		t.Fatal(err)
	}
	x := &Executor{Engine: engine, Replicas: 4}
	waits := func(owner string, size int) bool {
		answered := false
		x.Read(&Read{Op: make([]byte, size), Owner: owner, Pinned: true, At: 1, Answer: func([]byte, bool) {
			answered = true
		}})
		return !answered
	}
	if waits("flood", 4097) {
		t.Error("a read of more than 4 KiB is waiting")
	}
	flood := countUntilRefused(func() bool { return waits("flood", 4096) })
	other := countUntilRefused(func() bool { return waits("other", 1) })
	if flood != 8750 || other != 74 { // The other name may hold a sixteenth of what remains free.
		t.Errorf("%d reads of one name are waiting and %d of another, want 8750 and 74", flood, other)
	}
}
