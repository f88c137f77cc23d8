package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// A Status costs its sender next to nothing, but makes the receiver search its log.
func TestTheWorkForStatusMessagesIsRationedPerPeer(t *testing.T) {
	const greedy, modest = 3, 2
	l := newLab(t, 4, 1, func(c *Config) { c.StatusBudget = 1 << 30 }) // The limit on bytes must not step in.
	l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)})
	lacksVotes := &message.Status{Status: message.Normal}

	answers := 0
	for range 2 * flow.MaxQueries {
		answers += linesWith(l.hear(greedy, lacksVotes), "send 3: prepare v0 n1")
	}
	if answers != flow.MaxQueries {
		t.Fatalf("the peer got %d answers in one interval, want %d", answers, flow.MaxQueries)
	}

	// Neither another peer nor the next interval is affected.
	l.want(l.hear(modest, lacksVotes), "send 2: prepare v0 n1")
	l.ticks(int(l.busyInterval()))
	l.want(l.hear(greedy, lacksVotes), "send 3: prepare v0 n1")
}

// In a cluster of four, the second answer to a restarted replica completes both a quorum and a weak quorum.
func TestAnAnswerThatProvesAForgottenVoteDoesNotLetAReplicaResume(t *testing.T) {
	for _, tt := range []struct {
		name        string
		reported    uint64 // reported is the number of the highest vote that the peers hold. The disk ends at 1.
		want, never string
	}{
		{"the vote is on the disk", 1, "status normal", "missing from its disk"},
		{"the vote is forgotten", 2, "missing from its disk", "status normal"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLab(t, 4, 1, nil)
			l.do(Input{Kind: InStart})
			l.hear(0, &message.PrePrepare{Batch: l.batch(1, "a", 1)})
			l.c.restart(1, 0, nil)
			l.node = l.c.nodes[1]

			vote := message.PQ{N: tt.reported, Digest: l.batch(tt.reported, "a", tt.reported).Digest}
			answer := &message.Status{Status: message.Normal, SeenYou: true, HighestVote: vote}
			l.wantNone(l.hear(0, answer), "event status")

			effects := l.hear(2, answer)
			l.want(effects, tt.want)
			l.wantNone(effects, tt.never)
		})
	}
}

// A faulty replica can sign a new view for every view that it leads, and name view changes that nobody has.
func TestABurstOfNewViewsFromOneSignerCausesOneRoundOfQueries(t *testing.T) {
	l := newLab(t, 4, 2, nil)
	announce := func(view uint64) []string {
		m := l.newView(view, l.viewChange(0, view, nil), l.viewChange(1, view, nil), l.viewChange(3, view, nil))
		return l.hear(int(m.Replica), m)
	}

	l.want(announce(1), "send 1: fetch-view-change v1 ")
	l.wantNone(announce(5), "fetch-view-change")
	l.wantNone(announce(9), "fetch-view-change")

	// Another signer does not have to wait.
	l.want(announce(3), "send 3: fetch-view-change v3 ")

	// The queries for the latest new view are postponed until the next round is due, but not lost.
	l.wantNone(l.ticks(int(l.Replica.c.RetryFirst)-1), "fetch-view-change")
	l.want(l.ticks(2), "send 1: fetch-view-change v9 ") // The two signers take turns.
}

// The peer can fetch a committed body from any replica, which spares the primary's link.
func TestALostProposalIsResentUnlessItIsLargeAndCommitted(t *testing.T) {
	for _, tt := range []struct {
		name              string
		size              int
		committed, resent bool
	}{
		{name: "small and committed", size: smallBytes / 2, committed: true, resent: true},
		{name: "large and uncommitted", size: 2 * smallBytes, resent: true},
		{name: "large and committed", size: 2 * smallBytes, committed: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLab(t, 4, 0, nil)
			l.offer(sizedGroup("a", 1, tt.size), Source{})
			if tt.committed {
				l.commitOwn()
			}
			l.ticks(20)

			// The peer reports a later proposal, so the first one cannot still be in transit.
			effects := l.hear(3, &message.Status{Status: message.Normal, Accepted: []uint64{0, 1}})
			if got := has(effects, "send 3: pre-prepare v0 n1"); got != tt.resent {
				t.Errorf("resending the proposal is %t, want %t: %q", got, tt.resent, effects)
			}
			if tt.committed {
				l.want(effects, "send 3: committed")
			}
		})
	}
}
