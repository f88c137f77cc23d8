package ui

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/client/health"
)

// These are the levels of a problem or of an entry in the journal.
const (
	levelGood    = "good"
	levelInfo    = "info"
	levelWarning = "warning"
	levelBad     = "bad"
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
	return problem{level, capital(p.Text) + ".", p.Quote}
}

// verdict is the headline above the problems. It says what they mean for the cluster's users.
func verdict(s *snapshot, problems []problem) problem {
	v, liars := s.Voters, s.liars()
	normal, active := s.InState(health.Normal), s.InState(health.Normal, health.Changing)
	say := func(level, format string, args ...any) problem {
		return problem{Level: level, Text: fmt.Sprintf(format, args...)}
	}
	switch {
	case v.Vouch(s.InState(health.Refuses)):
		return say(levelBad, "The cluster refuses this key. The page needs a key with the read right.")
	case !v.Decide(normal) && v.Decide(normal|s.InState(health.Connecting)):
		return say(levelInfo, "Asking the replicas…")
	case v.Count(active) == 0:
		return say(levelBad, "No replica can be seen to vote. The cluster is down, or cannot be reached from here.")
	case !v.Decide(active):
		return say(levelBad, "Only %d of %s can be seen to vote. Without a quorum, the cluster orders nothing.",
			v.Count(active), count(v.Len(), "replica", "replicas"))
	case !v.Decide(normal) || s.Position == nil:
		return say(levelWarning, "The replicas are changing views. Requests wait until there is a new primary.")
	case s.Claim(s.Position.Primary) == nil:
		return say(levelWarning, "The primary, replica %d, does not answer. "+
			"If it has failed, the others will replace it once a request has waited too long.", s.Position.Primary)
	case v.Count(normal) < v.Len() && v.Count(normal) == v.Quorum():
		return say(levelWarning, "The cluster is working with %d of %d replicas. One more failure would stop it.",
			v.Count(normal), v.Len())
	case v.Count(normal) < v.Len():
		return say(levelWarning, "The cluster is working with %d of %d replicas.", v.Count(normal), v.Len())
	case liars != 0 && !v.Vouch(liars):
		return say(levelWarning, "%s been caught lying. The others outvote %s, so clients still get the right results.",
			subject(liars)+pick(liars.Len(), " has", " have"), pick(liars.Len(), "it", "them"))
	case liars != 0:
		return say(levelBad, "%s %s been caught lying. That is more than the cluster tolerates at the same time.",
			subject(liars), pick(liars.Len(), "has", "have"))
	case len(problems) > 0:
		return say(levelWarning, "A quorum is voting, but something needs attention.")
	case v.Len() == 1:
		return say(levelGood, "The only replica is working.")
	}
	return say(levelGood, "All %d replicas are working, and they agree.", v.Len())
}
