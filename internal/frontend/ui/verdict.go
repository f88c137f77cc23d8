package ui

import (
	"github.com/pbft-go/pbft/internal/client/health"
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

// verdict is the headline above the problems.
func verdict(s *snapshot) problem {
	level, text := s.Verdict()
	return problem{Level: level, Text: text}
}
