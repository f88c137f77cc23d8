package consensus

import (
	"math"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestSection6_1_CheckpointVoteAtEachInterval(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	var lines []string
	l.run(1, 3)
	l.c.trace = func(string, ...any) {}
	l.commit(4, l.batch(4, "a", 4))
	v := l.ckpt.at(4)
	if v.own == nil || v.votes[1] != v.own {
		t.Fatalf("the replica did not vote for checkpoint 4: %v", lines)
	}
}

func TestSection6_2_StableAtAQuorumOfEqualVotes(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 5)
	d := l.ckpt.at(4).own.Digest
	l.hear(2, l.vote(2, 4, d))
	l.hear(2, l.vote(2, 4, d))
	l.hear(0, l.vote(0, 4, crypto.Digest{8}))
	if l.h != 0 {
		t.Fatal("the checkpoint became stable without a quorum of matching votes")
	}
	l.want(l.hear(3, l.vote(3, 4, d)), "persist", "stable n4")
	if l.h != 4 || l.peek(4) != nil || l.peek(5) == nil {
		t.Fatalf("got h=%d, slot 4 %v and slot 5 %v; want h=4 with only slot 5 left", l.h, l.peek(4), l.peek(5))
	}
	if c := l.Certificate(); len(c.Votes) != 3 || c.N() != 4 {
		t.Fatalf("the certificate is %+v, want 3 votes for checkpoint 4", c)
	}
}

func TestSection6_2_NoVoteBetweenBoundaries(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.hear(2, l.vote(2, 3, crypto.Digest{1})), "not_boundary")
}

func TestSection6_3_ADivergedStateStopsAnswersAndVotes(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 4)
	for _, i := range []int{0, 2} {
		l.hear(i, l.vote(i, 4, crypto.Digest{7}))
	}
	l.want(l.hear(3, l.vote(3, 4, crypto.Digest{7})), "diverged")
	l.commit(5, l.batch(5, "a", 5))
	if len(l.executed) > 4 {
		t.Fatal("a diverged replica kept executing")
	}
	if s := l.slot(5); !s.committed {
		t.Fatal("a diverged replica stopped learning which batches are committed")
	}
}

func TestSection6_3_SplitIsReported(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 4)
	l.hear(0, l.vote(0, 4, crypto.Digest{1}))
	l.want(l.hear(2, l.vote(2, 4, crypto.Digest{2})), "split at n4")
}

func TestSection6_6_PrimaryStopsAtTheHighWatermark(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.MaxBatch = 1; c.Pipeline = 12 })
	for n := uint64(1); n <= 20; n++ {
		l.do(Input{Kind: InRequest, Group: makeGroup("a", n)})
		if s := l.peek(n); s != nil && s.accepted {
			for _, from := range []int{1, 2, 3} {
				l.hear(from, &message.Commit{N: n, Digest: s.digest})
			}
		}
	}
	if l.lastProposed != 16 || l.lastExec != 16 {
		t.Fatalf("proposed %d batches and executed %d, want both to stop at the high watermark 16",
			l.lastProposed, l.lastExec)
	}
}

func TestSection5_6_NewReplicaTakesPartOnceAQuorumSawNoVoteOfIt(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh = true })
	l.want(l.ticks(12), "send 0: status", "starting")
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Ticket: 1}), "not_ready")
	l.wantNone(l.hear(0, &message.Status{Status: message.Normal}), "event status")
	l.want(l.hear(2, &message.Status{Status: message.Normal}), "event status normal")
}

func TestSection5_6_ReplicaThatWasSeenVotingStaysSilent(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh = true })
	l.hear(0, &message.Status{SeenYou: true})
	l.want(l.hear(3, &message.Status{SeenYou: true}), "event status learner")
	b := l.batch(1, "a", 1)
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: b}), "send", "persist")
	l.commit(1, b)
	if len(l.executed) != 1 || l.executed[0].Answer {
		t.Fatal("a learner must execute the batch without answering its clients")
	}
}

func TestSection5_6_OneLiarCannotTakeAReplicasVoteAway(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh = true })
	l.hear(0, &message.Status{SeenYou: true})
	l.hear(2, &message.Status{})
	l.want(l.hear(3, &message.Status{}), "event status normal")
}

// Of ten replicas, three remember a vote from this one, five do not, and one is down. That replica's answer decides.
func TestSection5_6_AReplicaThatMayHaveLostVotesIsALearnerUntilTheOthersAnswer(t *testing.T) {
	for _, tt := range []struct {
		name string
		seen bool
		want string
	}{
		{"it remembers", true, "event status learner: this replica started empty, but its peers hold votes from it"},
		{"it does not", false, "event status normal"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLab(t, 10, 1, func(c *Config) { c.Fresh = true })
			l.do(Input{Kind: InStart})
			hear := func() (lines []string) {
				for _, i := range []int{0, 2, 3, 4, 5, 6, 7, 8} {
					lines = append(lines, l.hear(i, &message.Status{SeenYou: i < 4, View: 3})...)
				}
				return lines
			}
			l.wantNone(hear(), "event status")
			l.ticks(int(l.Replica.c.Timeout))
			l.want(hear(), "event status learner", "will not vote until more peers answer")
			l.wantNone(hear(), "event status")
			b := l.batch(1, "a", 1)
			l.wantNone(l.hear(0, &message.PrePrepare{Batch: b}), "send", "persist")
			l.want(l.hear(9, &message.Status{SeenYou: tt.seen}), tt.want)
			if !tt.seen {
				l.want(l.hear(0, &message.PrePrepare{Batch: b}), "prepare v0 n1")
			}
		})
	}
}

// All replicas of a new epoch may have started without their data. A replica's own vote for the first state was
// cast before the epoch, and so does not show that it has lost votes.
func TestSection5_6_NobodyBeginsAnEpochWithoutItsFirstState(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh, c.First = true, 8 })
	l.do(Input{Kind: InStart})
	hear := func() (lines []string) {
		for _, i := range []int{0, 2, 3} {
			lines = append(lines, l.hear(i, &message.Status{})...)
		}
		return lines
	}
	l.wantNone(append(hear(), l.ticks(int(10*l.Replica.c.Timeout))...), "event status")
	l.wantNone(hear(), "event status")
	cert := &message.StableCertificate{}
	cert.Certificate.Votes = []message.Checkpoint{
		*l.vote(0, 8, letter('s')), *l.vote(1, 8, letter('s')), *l.vote(2, 8, letter('s')),
	}
	l.wantNone(l.hear(2, cert), "event status")
	l.want(hear(), "event status normal")
}

func TestSection7_2_AStalledReplicaAsksAtDoublingIntervals(t *testing.T) {
	l := newLab(t, 4, 1, nil) // The timeout is 200 ticks, and the repetitions are 10 to 25 ticks apart.
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1), Source: Source{Alone: true}})
	var at []uint64
	for range 200 {
		if has(l.ticks(1), "want=true") {
			at = append(at, l.c.tick)
		}
	}
	want := []uint64{10, 20, 40, 65, 90, 115, 140, 165, 190}
	if len(at) != len(want) {
		t.Fatalf("retransmissions happened at ticks %v, want %v", at, want)
	}
	for i := range want {
		if at[i] != want[i] {
			t.Fatalf("retransmissions happened at ticks %v, want %v", at, want)
		}
	}
}

// The proposal is not sent even when a peer's Status shows that the peer lacks it.
func TestSection5_2_NoProposalBeforeTheMarkIsDurable(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.c.manual = true
	l.want(l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)}), "send all: pre-prepare v0 n1", "after k1")
	l.ticks(1)
	l.wantNone(l.hear(2, &message.Status{Status: message.Normal}), "pre-prepare")
	l.do(Input{Kind: InDurable, K: 1})
	l.want(l.hear(3, &message.Status{Status: message.Normal}), "send 3: pre-prepare v0 n1")
}

func TestSection3_9_StatusIsAnsweredWithWhatThePeerLacks(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)})
	d := l.slot(1).digest
	l.ticks(1)
	l.want(l.hear(2, &message.Status{Status: message.Normal}), "send 2: pre-prepare v0 n1", "send 2: prepare v0 n1")
	l.hear(1, &message.Prepare{N: 1, Digest: d})
	l.hear(3, &message.Prepare{N: 1, Digest: d})
	out := l.hear(2, &message.Status{Status: message.Normal, HasBody: 1, Prepared: 1})
	l.want(out, "send 2: commit v0 n1")
	l.wantNone(out, "pre-prepare", "send 2: prepare")
	l.hear(1, &message.Commit{N: 1, Digest: d})
	l.hear(3, &message.Commit{N: 1, Digest: d})
	l.want(l.hear(2, &message.Status{Status: message.Normal, HasBody: 1, Prepared: 1}), "send 2: committed 1:")
}

func TestSection3_9_AnswersStayWithinTheBudget(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.StatusBudget = 100 })
	l.do(Input{Kind: InRequest, Group: makeGroup("a", 1)})
	l.ticks(1)
	l.want(l.hear(2, &message.Status{}), "pre-prepare")
	l.ticks(10)
	l.wantNone(l.hear(2, &message.Status{}), "pre-prepare")
	l.ticks(60)
	l.want(l.hear(2, &message.Status{}), "pre-prepare")
}

func TestSection4_4_ACommittedNumberKeepsNoOtherBodies(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	for k := range uint64(2) { // These bodies are left over from views that ordered nothing.
		l.slot(1).addBody(l.batch(1, "liar", k))
	}
	b := l.batch(1, "a", 1)
	l.slot(1).addBody(b)
	for _, from := range []int{0, 2, 3} {
		l.hear(from, &message.Commit{N: 1, Digest: b.Digest})
	}
	if s := l.slot(1); len(s.bodies) != 1 || s.body(b.Digest) == nil {
		t.Fatalf("the slot holds %d bodies, want only the committed one", len(s.bodies))
	}
}

func TestSection6_2_AHugeWatermarkInAStatusErasesNoVotes(t *testing.T) {
	// With an interval of 3, the checkpoint after the highest number wraps around to 2.
	l := newLab(t, 4, 1, func(c *Config) { c.Interval, c.Window = 3, 12 })
	l.run(1, 5)
	d := l.ckpt.at(3).own.Digest
	l.hear(2, l.vote(2, 3, d))

	l.hear(0, &message.Status{Status: message.Normal, H: math.MaxUint64})

	l.want(l.hear(3, l.vote(3, 3, d)), "persist", "stable n3")
}
