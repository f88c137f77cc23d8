package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// lonely returns replica 2 of n. Its peers understand accusations, but make none of their own.
func lonely(t *testing.T, n int) *lab {
	l := newLab(t, n, 2, func(c *Config) { c.RulesVersion = 1 })
	l.alone = true
	return l
}

func TestSection7_2_AnExpiredTimerOnlyAccuses(t *testing.T) {
	l := lonely(t, 4)
	l.watched(1)
	l.wantNone(l.ticks(199), "slow=true")
	lines := l.ticks(2000)
	l.want(lines, "slow=true", "send all: relay a#1 count=1 watch=true")
	l.wantNone(lines, "view-change")
	b := l.batch(1, "a", 1)
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "send all: prepare v0 n1")
	l.commit(1, b)
	l.ticks(1)
	if l.accuses() {
		t.Error("the accusation was not withdrawn when the request was executed")
	}
}

func TestSection7_2_FPlus1AccusersAreJoinedAndAQuorumEndsTheView(t *testing.T) {
	l, slow := lonely(t, 7), &message.Pace{Slow: true}
	l.hear(3, slow)
	l.hear(3, &message.Pace{}) // A withdrawn accusation still counts towards joining, but not towards leaving.
	l.wantNone(l.hear(4, slow), "slow=true")
	l.wantNone(l.hear(5, &message.Pace{View: 1, Slow: true}), "slow=true")
	l.want(l.hear(5, slow), "slow=true")
	l.wantNone(l.hear(6, slow), "view-change")
	l.want(l.hear(1, l.viewChange(1, 1, nil)), "send all: view-change v1 by=2")
}

func TestSection7_2_OldAccusationsDoNotAddUp(t *testing.T) {
	l := lonely(t, 4)
	l.hear(1, &message.Pace{Slow: true})
	l.ticks(int(l.timeout()) + 1)
	l.wantNone(l.hear(3, &message.Pace{Slow: true}), "slow=true")
}

func TestSection7_2_ALateOrBadNewViewStrandsNobody(t *testing.T) {
	l := lonely(t, 4)
	set := []*message.ViewChange{l.viewChange(0, 1, nil), l.viewChange(1, 1, nil), l.viewChange(3, 1, nil)}
	for _, m := range set {
		l.hear(int(m.Replica), m)
	}
	l.want(l.ticks(1000), "accuses 1, the primary of view 1")
	bad := l.newView(1, set...)
	bad.DecisionDigest[0]++
	l.hear(1, bad)
	l.want(l.hear(3, l.newView(1, set...)), "event view 1")
}

func TestSection7_2_APeerWithoutStampsCountsOnlyIfItAccuses(t *testing.T) {
	l := newLab(t, 4, 2, nil)
	l.alone = true
	l.hear(3, &message.Status{Status: message.Normal})
	l.watched(1)
	l.wantNone(l.ticks(300), "view-change")
	l.wantNone(l.hear(1, &message.Pace{Slow: true}), "view-change")
	l.want(l.hear(3, &message.Pace{Slow: true}), "send all: view-change v1")
}

func TestSection7_2_AnAnnouncedBatchExtendsTheDeadlineByABoundedTime(t *testing.T) {
	l := lonely(t, 4)
	l.watched(1)
	l.hear(0, &message.Prepare{N: 1, Digest: l.batch(1, "a", 1).Digest})
	l.wantNone(l.ticks(int(l.timeout())+3*l.Replica.c.Limits.MaxBatchBytes/slowestLink-1), "slow=true")
	l.want(l.ticks(1), "slow=true")
}

func TestSection3_3_Rule7_TimeIsJudgedWhenThePrimarysVoteArrives(t *testing.T) {
	l := lonely(t, 4)
	l.ticks(1)
	announced, held := l.batch(1, "a", 1), l.batch(2, "a", 2)
	l.hear(0, &message.Prepare{N: 1, Digest: announced.Digest})
	l.ticks(1000)
	l.bodySize = 1 << 20 // Large batches are under way.
	l.hear(0, &message.Prepare{N: 2, Digest: held.Digest})
	l.want(l.hear(0, &message.PrePrepare{Batch: announced}), "prepare v0 n1")
	l.want(l.hear(0, &message.PrePrepare{Batch: held}), "clock_skew")
}

// The lease has a TTL of 60 s, and is renewed after a third of it, as etcd's clients do. The primary dates one
// renewal as early as it can, holds the next while it serves the same proxy in bulk, and dates a batch as late as it
// can.
func TestSection4_6_ALeaseOfAMinuteOutlastsAFaultyPrimary(t *testing.T) {
	l := newLab(t, 4, 1, roomy)
	lost := int64(0)
	for us := int64(-60e6); us < 60e6; us += TickUS {
		if l.acceptsTime(l.wallUS + us) {
			lost += TickUS
		}
	}
	l.offer(makeGroup("a", 63), Source{Alone: true})
	for n := uint64(1); l.normal() && n < 62; n++ {
		l.commit(n, l.sizedBatch(n, 32<<10))
		l.ticks(int(l.timeout()) / 2)
	}
	const clientRetry = 1e6
	if lost += clientRetry + int64(l.tick)*TickUS; lost >= 40e6 {
		t.Errorf("the primary can take %d µs from a lease, want less than two thirds of a minute", lost)
	}
}

// On a slow network, the batch may always be executed while the accusations are still on their way.
func TestSection7_2_ATimeoutThatProvedTooShortDoubles(t *testing.T) {
	l := lonely(t, 4)
	l.watched(1)
	l.ticks(200)
	l.commit(1, l.batch(1, "a", 1))
	l.hear(1, &message.Pace{Slow: true})
	l.want(l.hear(3, &message.Pace{Slow: true}), "view-change v1")
	if got := l.timeout(); got != 400 {
		t.Errorf("the timeout is %d ticks, want 400", got)
	}
}

// If the primary also withheld its checkpoint votes, a backup that waited for ever would stop the cluster.
func TestReplayedProposalsDoNotKeepABackupFromFetchingBodies(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.alone = true
	old := &message.PrePrepare{Batch: l.batch(1, "a", 1)}
	l.hear(0, old)
	for n := uint64(1); n <= l.Replica.c.Window; n++ {
		for _, from := range []int{0, 2, 3} {
			l.bodySize = 2 * smallBytes
			l.hear(from, &message.Commit{N: n, Digest: l.batch(n, "a", n).Digest})
		}
	}
	var out []string
	for range 3 * l.timeout() {
		l.bodySize = 2 * smallBytes
		out = append(append(out, l.hear(0, old)...), l.ticks(1)...)
	}
	l.want(out, "fetch-body")
}

func TestAnAnnouncementDoesNotKeepATimestampValidForEver(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.alone = true
	l.ticks(1)
	b := l.batch(1, "a", 1)
	l.hear(0, &message.Prepare{N: 1, Digest: b.Digest})
	l.ticks(6000)
	l.want(l.hear(0, &message.PrePrepare{Batch: b}), "clock_skew")
}

func TestSection7_2_ABannedPrimaryIsAccused(t *testing.T) {
	l := lonely(t, 4)
	l.wantNone(l.do(Input{Kind: InBanned, From: 1}), "slow=true")
	l.want(l.do(Input{Kind: InBanned, From: 0}), "slow=true")
}

func TestAPrimaryWhoseEpochIsEndingHasNoViewToHandOver(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.status, l.epoch.start = message.Changing, &message.EpochStart{}
	l.wantNone(l.do(Input{Kind: InDrain}), "view-change")
}

func TestFPlus1OperatorsReplaceThePrimaryMinutesApart(t *testing.T) {
	s := newSpread(t, 7, 2)
	s.run(300, true)
	s.run(300, false)
	s.rewrite = func(e *envelope) {
		switch e.msg.(type) {
		case *message.Pace, *message.ViewChange:
			if e.from == 0 { // The primary does not help.
				e.msg = nil
			}
		}
	}
	for _, i := range []int{2, 3} {
		s.nodes[i].step(Input{Kind: InAccuse, From: 0})
		s.run(6000, false)
		s.wantView(0)
	}
	s.nodes[4].step(Input{Kind: InAccuse, From: 0})
	s.run(50, false)
	s.wantView(1)

	s.nodes[5].step(Input{Kind: InAccuse, From: 0})
	s.run(50, false)
	for i, n := range s.nodes {
		if n.accuses() {
			t.Errorf("replica %d accuses the successor", i)
		}
	}
}

func TestAnOperatorsAccusationOutlastsProgressUntilItIsWithdrawn(t *testing.T) {
	s := newSpread(t, 4, 2)
	s.nodes[2].step(Input{Kind: InAccuse, From: 0})
	s.run(500, true)
	if n := s.nodes[2]; !n.accuses() || n.lastExec == 0 {
		t.Fatalf("accuses is %t after %d batches, want an accuser that keeps working", n.accuses(), n.lastExec)
	}
	s.nodes[2].step(Input{Kind: InWithdraw})
	s.run(300, true)
	s.nodes[3].step(Input{Kind: InAccuse, From: 0})
	s.run(300, true)
	s.wantView(0)
}

func TestATermBeginsWithThePrimarysFirstWork(t *testing.T) {
	const term = 1000
	s := newSpread(t, 4, 2)
	s.cluster = newCluster(t, 4, func(c *Config) { c.Interval, c.Window, c.Term = 8, 64, term })
	s.run(100, true)
	s.run(term, false)
	s.wantView(1)
	before := s.nodes[2].recorded
	s.run(5*term, false)
	if after := s.nodes[2].recorded; after != before {
		t.Errorf("an idle replica wrote to its log %d times", after-before)
	}
	s.run(term-100, true)
	s.wantView(1)
	s.run(300, false)
	s.wantView(2)

	// A primary cannot put its term off by ordering nothing.
	s.rewrite = func(e *envelope) {
		if _, proposes := e.msg.(*message.PrePrepare); proposes && e.from == 2 {
			e.msg = nil
		}
	}
	s.request(0, Source{Alone: true}, "bob", 1)
	s.run(term, false)
	s.wantView(3)
}
