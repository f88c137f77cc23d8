package pbftclient

import (
	"errors"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func TestOneReplicaCanNeitherBlockNorWaveThroughAnUpgrade(t *testing.T) {
	// Each letter is an answer: the upgrade works, fails, or fails for another reason, or the replica is old or down.
	words := map[rune]trial{
		'w': {verdict: upgradeWorks}, 'o': {verdict: upgradeUntried}, 'r': {verdict: proposalRejected},
		'f': {verdict: upgradeFails, failure: "fuel\n"}, 'x': {verdict: upgradeFails, failure: "a lie"},
	}

	for _, test := range []struct {
		answers string
		want    trialVerdict
		says    string
	}{
		{answers: "fww", want: upgradeWorks},
		{answers: "wff", want: upgradeFails, says: `"fuel\n"`},
		{answers: "rff", want: upgradeFails},
		{answers: "xf", want: upgradeFails, says: "may be a lie"},
		{answers: "ooff", want: upgradeFails},
		{answers: "oof-", want: upgradeUntried},
		{answers: "ooo", want: upgradeUntried},
		{answers: "ow--", says: "it is down"},
	} {
		got, err := countTrials(quorum.Everybody(4), func(yield func(quorum.Answer[trial]) bool) {
			for i, letter := range test.answers {
				a := quorum.Answer[trial]{Replica: i, Value: words[letter]}
				if letter == '-' {
					a.Err = errors.New("it is down")
				}
				if !yield(a) {
					return
				}
			}
			if len(test.answers) < 4 {
				t.Errorf("%s: the client waits for a replica that it does not need", test.answers)
			}
		})

		if err != nil {
			got.failure = err.Error()
		}
		if got.verdict != test.want || !strings.Contains(got.failure, test.says) {
			t.Errorf("%s gave %+v, want the verdict %d and %q", test.answers, got, test.want, test.says)
		}
	}
}
