package request

import "testing"

func TestNoAnswerPassesForARefusal(t *testing.T) {
	answers := []string{"", "red", "ERROR no such account", readPrefix, readPrefix + "=", readPrefix + "=red"}
	for _, refusal := range []Verdict{Writes, Again, Unsupported} {
		result := AppendReadResult(nil, nil, refusal)
		if answer, got := ParseReadResult(result); got != refusal || answer != nil {
			t.Errorf("the result %q has the answer %q and verdict %d, want only verdict %d", result, answer, got, refusal)
		}
		answers = append(answers, string(result))
	}

	for _, want := range answers {
		got, verdict := ParseReadResult(AppendReadResult(nil, []byte(want), Answered))
		if verdict != Answered || string(got) != want {
			t.Errorf("the answer %q came back as %q, with verdict %d", want, got, verdict)
		}
	}
}

func TestTheResultsOfReadsAreFrozen(t *testing.T) {
	for verdict, want := range []string{
		Answered:    "ERROR pbft read: =ERROR pbft read: x",
		Writes:      "ERROR pbft read: the operation would write",
		Again:       "ERROR pbft read: the batch is full",
		Unsupported: "ERROR pbft read: the application does not tell reads from writes",
	} {
		if got := AppendReadResult(nil, []byte("ERROR pbft read: x"), Verdict(verdict)); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
