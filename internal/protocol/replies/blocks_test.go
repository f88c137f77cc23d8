package replies

import "testing"

func TestALiarsBlocksDoNotCountAgainstACorrectReplicasRoom(t *testing.T) {
	var l Ledger
	var b Blocks
	b.Add(four, l.from(1), 1, blockOf(resultAt(1)))
	for n := range uint64(Recent - 1) {
		b.Add(four, l.from(0), 100+n, blockOf(resultAt(0)))
	}
	b.Add(four, l.from(1), 2, blockOf(resultAt(2)))

	if b.Add(four, l.from(2), 1, blockOf(resultAt(1))).Results == nil {
		t.Error("the correct replica's first vote is gone")
	}
}
