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

func TestItTakesFPlusOneVotesToShowThatAStateHasTheHostsLog(t *testing.T) {
	for listing, logs := range [][]string{{"a", "a", "a"}, {"ab", "a", "a"}, {"ab", "ab", "a"}} {
		c := fetching(logs...)
		c.Held = tailOf(0, 1, "ab")
		if finishes := c.Decide().Remedy == Finish; finishes != (listing >= 2) {
			t.Errorf("%d votes list the host's last batch, but the host may finish: %t", listing, finishes)
		}
	}
}
