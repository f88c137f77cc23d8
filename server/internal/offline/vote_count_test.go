package offline

import "testing"

// fetching returns the count of a host that has not voted, and wants to follow a quorum in epoch 2. Each of the voters
// claims that the state has the batches of one log.
func fetching(logs ...string) *Count {
	c := &Count{Voters: 4, Quorum: 3, Record: &VoteRecord{}, Fetch: true}
	for i, log := range logs {
		c.Won = append(c.Won, &Vote{Replica: i, Epoch: 2, State: "s", Log: tailOf(0, 0, log), Executed: uint64(len(log))})
	}
	c.Votes = c.Won
	return c
}

func TestNoHostFinishesBelowItsHighestVote(t *testing.T) {
	for voted, want := range map[uint64]Remedy{2: Finish, 3: Raise} {
		c := fetching("a", "a", "a")
		c.Record.Epoch = voted
		if got := c.Decide().Remedy; got != want {
			t.Errorf("after a vote for epoch %d, the remedy for epoch 2 is %d, want %d", voted, got, want)
		}
	}
}

func TestALossIsReportedWhicheverEpochTheSurvivorHasVotedFor(t *testing.T) {
	for _, voted := range []uint64{2, 3} {
		c := fetching("a", "a", "a")
		c.Held = tailOf(0, 2, "ab")
		c.Record.Epoch = voted
		if got := c.Decide(); got.Remedy == Finish || len(got.Losses) != 1 || got.Losses[0].Batches[0].N != 2 {
			t.Errorf("after a vote for epoch %d, the ruling is %+v, want the loss of batch 2", voted, got)
		}
	}
}

func TestAQuorumWaitsForAMemberThatWantsTheSameChangesInALaterEpoch(t *testing.T) {
	for name, test := range map[string]struct {
		vote Vote
		want Remedy
	}{
		"a shorter log in the same epoch": {Vote{Epoch: 2, Log: tailOf(0, 0, "a"), Executed: 1}, Finish},
		"a shorter log":                   {Vote{Epoch: 4, Log: tailOf(0, 0, "a"), Executed: 1}, Raise},
		"the same log":                    {Vote{Epoch: 4, Log: tailOf(0, 0, "ab"), Executed: 2}, Raise},
		"other changes":                   {Vote{Epoch: 4, Log: tailOf(0, 0, "ab"), Executed: 2, Changes: "other"}, Finish},
		"an epoch out of reach":           {Vote{Epoch: 2 + MaxJump, Log: tailOf(0, 0, "a"), Executed: 1}, Finish},
	} {
		c := fetching("ab", "ab", "ab")
		c.Mine = c.Won[0]
		c.Fetch = false
		test.vote.Replica = 3
		c.Votes = append(c.Votes, &test.vote)

		got := c.Decide()
		if got.Remedy != test.want || (got.Remedy == Raise && got.Epoch != test.vote.Epoch) {
			t.Errorf("beside a vote for %s, the ruling is %+v, want the remedy %d", name, got, test.want)
		}
	}
}

func TestItTakesFPlusOneVotesToShowThatAStateHasTheHostsLog(t *testing.T) {
	for listing, logs := range [][]string{{"a", "a", "a"}, {"ab", "a", "a"}, {"ab", "ab", "a"}} {
		c := fetching(logs...)
		c.Held = tailOf(0, 1, "ab")
		if finishes := c.Decide().Remedy == Finish; finishes != (listing >= 2) {
			t.Errorf("%d votes list the host's last batch, but the host may finish: %t", listing, finishes)
		}
	}
}
