package consensus

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// sizedGroup returns a group with one request, whose operation is size bytes long.
func sizedGroup(client string, number uint64, size int) request.GroupView {
	op := request.Request{
		Number: number, Kind: request.KindOperation, Op: bytes.Repeat([]byte{'x'}, size), ClientTime: request.NoClientTime,
	}
	g := request.Group{Client: client, Session: 7, Requests: []request.Request{op}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err)
	}
	return v
}

func (l *lab) sizedBatch(n uint64, size int) *message.Batch {
	return message.NewBatch(l.c.id, message.Header{N: n, WallUS: l.c.wallUS},
		[]request.GroupView{sizedGroup("a", n, size)})
}

// offer submits a group and returns the replica's decision.
func (l *lab) offer(g request.GroupView, src Source) Reason {
	l.do(Input{Kind: InRequest, Group: g, Source: src, Ticket: 1})
	return l.admitted[len(l.admitted)-1].Reason
}

// commitOwn has the others commit the primary's next batch.
func (l *lab) commitOwn() {
	s := l.peek(l.lastCommitted + 1)
	l.commit(s.n, s.body(s.digest))
}

func linesWith(lines []string, part string) (count int) {
	for _, line := range lines {
		if strings.Contains(line, part) {
			count++
		}
	}
	return count
}

func roomy(c *Config) {
	c.Interval, c.Window, c.Pipeline = 64, 128, 32
	c.MaxPendingBytes, c.ClientPendingBytes = 64<<20, 16<<20
}

func TestSection8_1_AProposalInTransitIsNotSentAgain(t *testing.T) {
	const again = "send 2: pre-prepare v0 n1"
	lacks := &message.Status{Status: message.Normal}
	propose := func() *lab {
		l := newLab(t, 4, 0, nil)
		l.offer(sizedGroup("a", 1, 40<<10), Source{})
		l.offer(sizedGroup("a", 2, 40<<10), Source{})
		l.ticks(20)
		l.wantNone(l.hear(2, lacks), again)
		return l
	}

	l := propose()
	// This Status shows that the second proposal has arrived, so the first one was lost.
	l.want(l.hear(2, &message.Status{Status: message.Normal, Accepted: []uint64{0, 1}, HasBody: 2}), again)
	l.ticks(20)
	l.wantNone(l.hear(2, &message.Status{Status: message.Normal, Accepted: []uint64{0, 1}, HasBody: 2}), again)

	l = propose()
	l.do(Input{Kind: InConnected, From: 2})
	l.want(l.hear(2, lacks), again)

	l = propose()
	l.ticks(int(l.timeout()) / 2)
	l.want(l.hear(2, lacks), again)
}

// A batch that is committed early has waited for one round trip, so all the rest of its latency may be its transfer.
func TestSection8_1_AnEarlyCommitDoesNotMakeALinkLookFaster(t *testing.T) {
	const size, roundTrip, transfer = 40 << 10, 20, 10
	l := newLab(t, 4, 0, nil)
	for i := 1; i < 4; i++ {
		l.peers[i].trip.Receive(roundTrip, 0, 1, roundTrip, 1)
	}

	l.offer(sizedGroup("a", 1, size), Source{})
	l.tick += roundTrip + transfer
	s := l.peek(1)
	l.measureBatch(s.body(s.digest))

	if l.linkRate == 0 || l.linkRate > s.freshSize/transfer {
		t.Errorf("the primary assumes %d bytes per tick, want 1 to %d", l.linkRate, s.freshSize/transfer)
	}
}

func TestSection8_1_RetriesCostABoundedNumberOfBytes(t *testing.T) {
	const size = 16 << 10
	l := newLab(t, 4, 1, roomy)
	var lines []string
	for range 10 {
		for x := range uint64(60) {
			lines = append(lines, l.do(Input{Kind: InRequest, Group: sizedGroup("a", x, size), Source: Source{Retry: true}})...)
		}
		lines = append(lines, l.ticks(15)...)
	}
	// The client has sent 600 groups, and the cluster has executed none.
	if sent := relays(lines); sent == 0 || sent > 4 {
		t.Errorf("%d groups were relayed, want 1 to 4", sent)
	}
	for e := l.pend.watched.Front(); e != nil; e = e.Next() {
		if !e.Value.(*group).forwarded {
			t.Fatal("a group is being watched although it was never sent to the primary")
		}
	}
	l.want(l.ticks(int(l.timeout())), "view-change v1")
}

func TestSection8_1_AFloodOfRetriesDoesNotHideAStarvedClient(t *testing.T) {
	l := newLab(t, 4, 1, roomy)
	for x := range uint64(60) {
		l.offer(sizedGroup("flood", x, 2<<10), Source{Retry: true})
	}
	l.offer(makeGroup("victim", 1), Source{Retry: true})
	l.want(l.ticks(int(l.timeout())*3/4), "send all: relay victim#1")
}

func TestSection8_1_BodiesAreFetchedWithinAWindow(t *testing.T) {
	const size = 60 << 10
	l := newLab(t, 4, 1, roomy)
	var all message.Committed
	var batches []*message.Batch
	for n := range uint64(64) {
		batches = append(batches, l.sizedBatch(n+1, size))
		all.Entries = append(all.Entries, message.NDigest{N: n + 1, Digest: batches[n].Digest})
	}
	l.bodySize = size
	l.hear(0, l.proof(64, batches[0].Digest))
	l.hear(2, &all)
	l.hear(3, &all)
	l.ticks(1)
	if asked := l.Replica.fetching.turns; asked == 0 || asked*size > 3*fetchWindow {
		t.Fatalf("%d bodies were asked for, want as many as fit the windows of three sources", asked)
	}
	for _, b := range batches[:12] { // One source answers slowly, so the queries to the others expire.
		l.ticks(5)
		l.hear(2, &message.Body{Batch: b})
	}
	if s := l.peek(13); s.fetch.tries != 1 || s.fetch.source != 2 {
		t.Errorf("a queued body was requested %d times, most recently from replica %d; want once, from replica 2",
			s.fetch.tries, s.fetch.source)
	}
	l.want(l.ticks(int(l.timeout())), "install n64")
	l.wantNone(l.ticks(int(l.timeout())), "fetch-body")
}

func TestSection3_9_BodiesLeaveRoomForVotes(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.StatusBudget = 8 << 10 })
	b := l.sizedBatch(1, 10<<10)
	l.hear(0, &message.PrePrepare{Batch: b})
	fetch := &message.FetchBody{Digests: []crypto.Digest{b.Digest}}
	l.want(l.hear(2, fetch), "send 2: body")
	l.wantNone(l.hear(2, fetch), "send 2: body")
	l.want(l.hear(2, &message.Status{Status: message.Normal}), "send 2: prepare v0 n1")
}

func TestSection4_2_TheBytesInFlightFollowTheLatency(t *testing.T) {
	l := newLab(t, 4, 0, roomy)
	next := uint64(0)
	run := func(batches, ticksEach int) int {
		for range batches {
			for l.pend.ready.requests < 10 {
				next++
				l.offer(sizedGroup(string(rune('a'+next%8)), next/8, 16<<10), Source{})
			}
			l.ticks(ticksEach)
			l.commitOwn()
		}
		return l.flight.Limit
	}
	fast := run(16, 0)
	if fast < 3*firstFlight {
		t.Errorf("the limit is %d after fast rounds, want at least %d", fast, 3*firstFlight)
	}
	l.served.Add(1<<30, 1) // Keep admission control out of this test.
	if slow := run(20, 30); slow > fast/2 {
		t.Errorf("the limit is %d after slow rounds, want at most half of %d", slow, fast)
	}
}

func TestSection4_1_AdmissionFollowsWhatIsDrained(t *testing.T) {
	const size = 32 << 10
	l := newLab(t, 4, 0, roomy)
	for x := range uint64(40) {
		if why := l.offer(sizedGroup("heavy", x, size), Source{}); why != OK {
			t.Fatalf("group %d of a burst was refused: %s", x, why)
		}
	}
	l.ticks(40)
	if why := l.offer(sizedGroup("heavy", 40, size), Source{}); why != OK {
		t.Fatalf("a group was refused before anything was measured: %s", why)
	}
	l.commitOwn()
	if why := l.offer(sizedGroup("heavy", 41, size), Source{}); why != Overloaded {
		t.Errorf("a group that would wait for 16 s got %s, want %s", why, Overloaded)
	}
	if hint := l.Info().RetryHint; hint != l.timeout() {
		t.Errorf("the retry hint is %d ticks, want %d", hint, l.timeout())
	}
	if why := l.offer(sizedGroup("light", 1, size), Source{}); why != OK {
		t.Errorf("a client below its share was refused: %s", why)
	}
	for range 36 {
		l.commitOwn()
	}
	if why := l.offer(sizedGroup("heavy", 41, size), Source{}); why != OK {
		t.Errorf("a group was refused after the queue had drained: %s", why)
	}
}

func TestSection4_2_OldGroupsDoNotStarveBehindUrgentOnes(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Pipeline, c.Limits.MaxBatch = 1, 1 })
	l.offer(makeGroup("a", 1), Source{})
	l.ticks(1)
	l.hear(2, &message.Relay{Group: makeGroup("a", 2)})
	for x := range uint64(8) {
		l.ticks(20)
		l.offer(makeGroup("a", 3+x), Source{Retry: true})
		l.commitOwn()
	}
	if l.done["a#2"] != 1 {
		t.Error("the relayed group was not executed")
	}
}

func TestSection4_2_TheDepthFollowsTheDistance(t *testing.T) {
	for _, c := range []struct {
		auto      bool
		roundTrip uint64
		want      int
	}{{true, 0, 1}, {true, 10, 6}, {true, 32, 3}, {false, 10, 1}} {
		l := newLab(t, 4, 0, func(cfg *Config) { cfg.AutoDepth = c.auto })
		for i := 1; i < 4; i++ {
			l.peers[i].trip.Receive(c.roundTrip, 0, 1, c.roundTrip, 1)
		}
		var lines []string
		for x := range uint64(6) {
			lines = append(lines, l.ticks(1)...)
			lines = append(lines, l.do(Input{Kind: InRequest, Group: makeGroup("a", x)})...)
		}
		if got := linesWith(lines, "send all: pre-prepare"); got != c.want {
			t.Errorf("case %+v: got %d batches in flight", c, got)
		}
	}
}

func TestSection7_2_ABacklogThatIsShrinkingIsNotStarvation(t *testing.T) {
	// suspectsAfter returns how long a backup watches a group while large batches of client a are executed.
	suspectsAfter := func(client string) uint64 {
		l := newLab(t, 4, 1, func(c *Config) { c.Interval, c.Window = 64, 128 })
		l.offer(sizedGroup("a", 62, 8<<10), Source{Alone: true})
		l.offer(sizedGroup(client, 63, 8<<10), Source{Alone: true})
		for n := uint64(1); l.normal() && n < 62; n++ {
			l.commit(n, l.sizedBatch(n, 32<<10))
			l.ticks(int(l.timeout()) / 2)
		}
		return l.tick / l.Replica.c.Timeout
	}
	if got, want := suspectsAfter("a"), uint64(maxExcuses*(fairFactor-1)+fairFactor); got != want {
		t.Errorf("the primary is suspected after %d timeouts for a client that it serves, want %d", got, want)
	}
	if got := suspectsAfter("victim"); got != fairFactor {
		t.Errorf("the primary is suspected after %d timeouts for a client that it ignores, want %d", got, fairFactor)
	}
}

func TestSection9_1_ABehindReplicaFetchesTheOldestBodiesFirst(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.hear(0, l.proof(4, crypto.Digest{5}))
	for _, from := range []int{2, 3} {
		l.hear(from, &message.Committed{Entries: []message.NDigest{{N: 5, Digest: l.batch(5, "a", 5).Digest}}})
	}
	l.wantNone(l.ticks(int(l.timeout())), "fetch-body")
	l.do(Input{Kind: InStateInstalled, State: &message.State{N: 4}, Executed: &Executed{}})
	l.want(l.ticks(1), "fetch-body")
}

func TestAPrimaryWhoseExecutionLagsHoldsPartialBatchesBriefly(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.stuck = true
	const proposal = "send all: pre-prepare"
	for n := uint64(1); n <= 2; n++ {
		if linesWith(l.do(Input{Kind: InRequest, Group: makeGroup("a", n)}), proposal) != 1 {
			t.Fatalf("batch %d was held back", n)
		}
		l.commit(n, l.peek(n).body(l.peek(n).digest))
	}
	if linesWith(l.do(Input{Kind: InRequest, Group: makeGroup("a", 3)}), proposal) != 0 {
		t.Error("a third batch was proposed while two awaited execution")
	}
	if linesWith(l.ticks(4), proposal) != 1 {
		t.Error("the third batch was not proposed within 40 ms")
	}
}
