package replies

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// answerAt returns a first answer that reflects batch n.
func answerAt(n uint64) Answer {
	return Answer{Vote: OfRead(cluster, crypto.Digest{}, valueAt(n)), HasN: true, N: n}
}

// A write has been answered in batch 5. Replica 0 lies and replica 1 is behind, so both answer as of batch 4.
func TestOnlyAResultThatNamesItsBatchCountsTowardsTheFloor(t *testing.T) {
	for name, third := range map[string]Answer{ //maporder: the cases are independent
		"a voucher": {Vote: OfRead(cluster, cluster.ValueDigest(valueAt(5)), nil)},
		"no result": {HasN: true},
	} {
		var l Ledger
		var r Read
		for i, a := range []Answer{answerAt(4), answerAt(4), third} {
			if result, confirmed := r.Add(four, l.from(i), a); confirmed {
				t.Errorf("%s has confirmed the stale result %q", name, result.Value)
			}
		}
	}
}

func TestAReplicaHasOnlyOneFirstAnswer(t *testing.T) {
	var l Ledger
	var r Read
	for i, n := range []uint64{4, 4, 5} {
		r.Add(four, l.from(i), answerAt(n))
	}

	if result, confirmed := r.Add(four, l.from(2), answerAt(4)); confirmed {
		t.Errorf("a second answer has confirmed %q", result.Value)
	}
}
