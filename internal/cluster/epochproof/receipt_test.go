package epochproof

import (
	"slices"
	"testing"
)

func TestALiarCannotSpoilTheChainOfAReceipt(t *testing.T) {
	settings := []string{"abcd", "Abcd", "Abcd", "ABcd", "ABCd", "ABCd"}
	genuine, tampered, current := history(settings...), history(settings...), anchorOf("ABCd")
	tampered[0].Certificate.Votes[0].Signature[0]++
	for i, lie := range []Chain{nil, genuine[2:], tampered, history("wxyz", "ABCd")} {
		for liar := range 3 {
			senders, c := Senders{}, Chain{}
			for replica, proofs := range slices.Insert([]Chain{genuine, genuine}, liar, lie) {
				c = senders.Extend(c, current, replica, proofs)
			}
			c = current.Abridge(c)
			if a, _ := anchorOf("abcd").Follow(c); !sameKeys(a.Keys, current.Keys) || len(c) != 3 {
				t.Errorf("lie %d of replica %d: the proofs %v lead to epoch %d, want [1 3 4]", i, liar, epochs(c), a.Epoch)
			}
		}
	}
}
