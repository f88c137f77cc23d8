package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// fetches has replica 2 ask for a body 1,000 times within a new busy interval, and returns the number of answers.
func (l *lab) fetches(b *message.Batch) (answers int) {
	l.ticks(int(l.busyInterval()))
	for range 1000 {
		answers += linesWith(l.hear(2, &message.FetchBody{Digests: []crypto.Digest{b.Digest}}), "send 2: body")
	}
	return answers
}

func TestSection8_1_APeerGetsALimitedNumberOfAnswers(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	b := l.sizedBatch(1, 1)
	l.commit(1, b)
	for range 2 {
		if got := l.fetches(b); got != 256 {
			t.Errorf("%d queries were answered in one interval, want 256", got)
		}
	}
}

func TestSection8_1_TheHistoryHasFourTimesTheBudget(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	var out Effects
	l.Step(&Input{Kind: InMessage, From: 2, Msg: &message.FetchBody{Digests: []crypto.Digest{{1}}}}, &out)
	if want := 4 * l.Replica.c.StatusBudget; len(out.Serves) != 1 || out.Serves[0].Budget != want {
		t.Errorf("the host is asked for %+v, want one body with a budget of %d", out.Serves, want)
	}
}

func TestSection8_1_BodiesAreCheapOnlyWhileACheckpointIsOverdue(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.StatusBudget = 64 << 10 })
	b := l.sizedBatch(1, 30<<10)
	l.commit(1, b)
	overdue := 2 * l.Replica.c.Interval
	for n := uint64(2); n < overdue; n++ {
		l.commit(n, l.sizedBatch(n, 1))
	}
	before := l.fetches(b)
	l.commit(overdue, l.sizedBatch(overdue, 1))
	if after, want := l.fetches(b), 64<<10/(len(b.Body)/32); before != 2 || after != want {
		t.Errorf("the body was sent %d times, and %d times once the checkpoint was overdue; want 2 and %d",
			before, after, want)
	}
}

func TestSection8_1_TheBodiesOfANewViewAreCheapForTwoWindows(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.StatusBudget, c.WindowBytes = 64<<10, 1<<20 })
	b := l.sizedBatch(1, 30<<10)
	l.hear(0, &message.PrePrepare{Batch: b})
	l.maxS = 1 // A new view has selected the batch.
	const intervals = 3
	sent := 0
	for range intervals {
		sent += l.fetches(b) * len(b.Body)
	}
	if least := 2 << 20; sent < least || sent > least+intervals*64<<10 {
		t.Errorf("%d bytes were sent, want two windows plus at most the ordinary budget", sent)
	}
}

func TestSection8_1_RelaysGetASixteenthOfTheThroughput(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	if got := l.relayRate() * int(l.busyInterval()); got < 15<<10 || got > 16<<10 {
		t.Errorf("an idle replica may relay %d bytes per interval, want 16 KiB", got)
	}
	l.drained.Wait(100)
	l.drained.Add(100<<20, 100)
	if got, want := l.relayRate(), l.drained.Rate()/16; got != want || want < 16<<10 {
		t.Errorf("a busy replica may relay %d bytes per tick, want %d", got, want)
	}
}

func TestSection4_2_TheFirstRoundIsSmallAndSlowRoundsShrinkIt(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { roomy(c); c.ClientWindow, c.Depth = 1024, 32 })
	inFlight := func() (sum, largest int) {
		for n := l.lastCommitted + 1; l.peek(n) != nil && l.peek(n).accepted; n++ {
			size := len(l.peek(n).body(l.peek(n).digest).Body)
			sum, largest = sum+size, max(largest, size)
		}
		return sum, largest
	}
	for x := range uint64(900) {
		l.offer(sizedGroup("a", x, 8<<10), Source{})
	}
	if sum, largest := inFlight(); sum < 128<<10 || sum > 160<<10 || largest > 40<<10 {
		t.Errorf("%d bytes are in flight in batches of up to %d, want about 128 KiB and a quarter of that", sum, largest)
	}
	l.commitOwn()
	least := 1 << 20
	for range 16 {
		l.ticks(50)
		l.commitOwn()
		sum, _ := inFlight()
		least = min(least, sum)
	}
	if least < 64<<10 || least > 96<<10 {
		t.Errorf("slow rounds have left %d bytes in flight, want little more than 64 KiB and one batch", least)
	}
}

// The backlog is below the 256 KiB that a primary would always admit.
func TestSection4_1_ABackupAdmitsOnlyItsShareOfTheBacklog(t *testing.T) {
	l := newLab(t, 4, 1, roomy)
	l.offer(makeGroup("a", 1), Source{Alone: true})
	for x := range uint64(8) {
		if why := l.offer(sizedGroup("heavy", x, 15<<10), Source{Alone: true}); why != OK {
			t.Fatalf("group %d of a burst was refused: %s", x, why)
		}
	}
	l.ticks(60)
	l.commit(1, l.batch(1, "a", 1))
	if why := l.offer(sizedGroup("heavy", 8, 15<<10), Source{}); why != Overloaded {
		t.Errorf("a group behind a standing queue got %s, want %s", why, Overloaded)
	}
}

func TestSection4_1_APeerCannotKeepALongQueueAtThePrimary(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { roomy(c); c.ClientWindow = 1024 })
	next := uint64(0)
	isDropped := func() bool {
		next++
		return linesWith(l.hear(2, &message.Relay{Group: sizedGroup("a", next, 15<<10)}), "peer_quota") > 0
	}
	for range 200 {
		if isDropped() {
			t.Fatal("a relay of a burst was dropped")
		}
	}
	for !isDropped() && l.tick < 5*l.timeout() {
		l.ticks(20)
		l.commitOwn()
	}
	if got := l.tick / l.timeout(); got != 4 {
		t.Errorf("the primary took relays for %d timeouts, want 4", got)
	}
}
