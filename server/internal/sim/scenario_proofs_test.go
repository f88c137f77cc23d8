package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A step is one change of the settings.
type step func(now settings) settings

func newKey(replica int) step {
	return func(now settings) settings { return now.with(replica, int(now[replica])+1) }
}

func removal(replica int) step {
	return func(now settings) settings { return now.with(replica, 0) }
}

func newInterval(now settings) settings { return now.with(len(now)-1, 4) }

// changing returns a fault-free world whose Plan.End is at four seconds. After half a second, its authority
// starts making the given changes, each in an epoch of its own.
func changing(edit func(*Plan), steps ...step) *world {
	p := draw(1)
	plain(p)
	p.Durable, p.Fresh, p.Limits.Signed, p.Members = true, true, true, MembersPlan{Changes: len(steps)}
	p.Window, p.Timeout, p.MaxTimeout, p.Retry, p.End = 16, 50, 100, oneSecond/10, 4*oneSecond
	p.Clients[0].Requests = 60
	edit(p)
	w := newWorld(p, &Options{})
	done := 0
	w.nextSettings = func(now settings) settings {
		if w.now < oneSecond/2 || w.latestEpoch() < uint64(done) {
			return now
		}
		done++
		return steps[done-1](now)
	}
	return w
}

// wantCovered fails the test unless all the given events happened in the run.
func wantCovered(t *testing.T, w *world, events ...string) {
	t.Helper()
	for _, event := range events {
		if w.cover[event] == 0 {
			t.Errorf("the run did not cover %q:\n%s", event, w.cover)
		}
	}
}

// TestAReplicaThatMissedTwoKeysFollowsOnlyTheChain keeps replica 3 down while two others get new keys. The
// remaining replica lies and then falls silent, so the cluster needs replica 3. When replica 3 returns, it
// has no link to a correct replica, and is shown a forged proof under f+1 keys that it still trusts.
func TestAReplicaThatMissedTwoKeysFollowsOnlyTheChain(t *testing.T) {
	t.Parallel()
	w := changing(func(p *Plan) {
		p.Liars = []LiarPlan{{Replica: 0}}
		p.Faults = []Fault{{Kind: Reboot, Nodes: []int{3}, At: oneSecond / 4, Until: 3 * oneSecond}}
	}, newKey(1), newKey(2))
	w.net.drop = func(from, _ int, _ message.Message) bool { return from == 0 && w.hosts[0].core.Epoch() == 2 }
	wantNoViolation(t, w)
	wantCovered(t, w, "lie: B47 proof by retired keys", "proofs fetched")
}

// TestTheOnlyReplicaWithAProofHandsItOver drops the epoch's last votes from a liar and from replica 4, except
// for those sent to replica 4. Only replica 4 can then prove the next epoch, in which it has a new key or is
// no longer a member.
func TestTheOnlyReplicaWithAProofHandsItOver(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]step{"new key": newKey(4), "removal": removal(4)} {
		t.Run(name, func(t *testing.T) {
			w := changing(func(p *Plan) { p.N, p.Liars = 5, []LiarPlan{{Replica: 0}} }, change)
			w.net.drop = func(from, to int, m message.Message) bool {
				return isLastVote(m) && to != 4 && (from == 0 || from == 4 || to == 0)
			}
			wantNoViolation(t, w)
			if got := w.hosts[1].core.Epoch(); got != 1 || w.hosts[4].leaving {
				t.Errorf("replica 1 is in epoch %d and replica 4 has leaving=%t, want epoch 1 and false",
					got, w.hosts[4].leaving)
			}
		})
	}
}

// TestAReplicaThatStartsInALaterEpochVotes stops another replica permanently before the late one starts, so
// that the cluster needs the late replica's votes.
func TestAReplicaThatStartsInALaterEpochVotes(t *testing.T) {
	t.Parallel()
	w := changing(func(p *Plan) {
		p.Faults = []Fault{
			{Kind: LateStart, Nodes: []int{3}, Until: 3 * oneSecond},
			{Kind: Stop, Nodes: []int{2}, At: 2 * oneSecond, Until: 2 * oneSecond},
		}
	}, newKey(1))
	wantNoViolation(t, w)
	wantCovered(t, w, "replicas joined after the first epoch")
}

// TestAReplicaThatVotedInAnEarlierEpochIsNotNew has replica 3 lose its disk in the first epoch, and return in
// the second. It has not signed the proof, so only its peers' memory shows that it is not new.
func TestAReplicaThatVotedInAnEarlierEpochIsNotNew(t *testing.T) {
	t.Parallel()
	lost := Fault{Kind: Crash, Nodes: []int{3}, At: oneSecond / 4, Until: 3 * oneSecond}
	for name, faults := range map[string][]Fault{
		"its peers keep running": {lost},
		"its peers restart":      {lost, {Kind: Reboot, Nodes: []int{0, 1, 2}, At: 2 * oneSecond, Until: 2*oneSecond + tick}},
	} {
		t.Run(name, func(t *testing.T) {
			w := changing(func(p *Plan) { p.Faults = faults }, newInterval)
			wantNoViolation(t, w)
			wantCovered(t, w, "replicas rejoined")
		})
	}
}

// TestALogThatDoesNotRestoreIsFoundWithoutAReboot checks that checkRestarts finds an invalid log at the end
// of a run.
func TestALogThatDoesNotRestoreIsFoundWithoutAReboot(t *testing.T) {
	t.Parallel()
	w := changing(func(p *Plan) { p.End = oneSecond })
	w.at(oneSecond, func() {
		if err := w.hosts[1].disk.log.Append([]consensus.Record{{Kind: consensus.RecSeen, Replica: 9}}); err != nil {
			t.Error(err)
		}
	})
	w.run()
	if len(w.check.violations) != 1 || w.check.violations[0].Invariant != "I17" {
		t.Errorf("the violations are %v, want only I17", w.check.violations)
	}
}
