package ui

import (
	"slices"

	"github.com/pbft-go/pbft/client/internal/health"
)

// These are the levels of a problem or of an entry in the journal.
const (
	levelGood    = health.Good
	levelInfo    = health.Info
	levelWarning = health.Warning
	levelBad     = health.Bad
)

// A problem is a statement about the cluster. The page sets a replica's own words, in Quote, apart from the text.
type problem struct {
	Level string `json:"level"`
	Text  string `json:"text"`
	Quote string `json:"quote,omitempty"`
}

// problemOf turns a diagnosis into a sentence.
func problemOf(p health.Problem) problem {
	level := levelBad
	if p.Warning {
		level = levelWarning
	}
	return problem{Level: level, Text: capital(p.Text) + ".", Quote: p.Quote}
}

// sortProblems sets apart the problems that follow from a lost quorum, which would bury the reason for the loss.
func sortProblems(s *snapshot) (problems, consequences []problem) {
	problems = []problem{} // The page expects lists, even empty ones.
	consequences = []problem{}

	all := s.Problems()
	lost := slices.ContainsFunc(all, func(p health.Problem) bool { return p.Kind == "no_quorum" })
	for _, p := range all {
		if lost && slices.Contains([]string{"unconfirmed", "not_ready", "changing"}, p.Kind) {
			consequences = append(consequences, problemOf(p))
		} else {
			problems = append(problems, problemOf(p))
		}
	}
	return problems, consequences
}

// verdict is the headline above the problems.
func verdict(s *snapshot) problem {
	level, text := s.Verdict()
	return problem{Level: level, Text: text}
}

// demoVerdict is like verdict, but knows that the demo's liars take turns, so that the cluster tolerates all of them.
func demoVerdict(s *snapshot) problem {
	if s.Liars().Len() < 2 || !s.VerdictNamesLiars() {
		return verdict(s)
	}
	text := subject(s.Liars()) + " have been caught lying, one after the other. The others outvoted each of them."
	return problem{Level: levelWarning, Text: text}
}
