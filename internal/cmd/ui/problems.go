package ui

import (
	"errors"
	"fmt"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
)

// These are the levels of a problem or of an entry in the journal.
const (
	levelGood    = "good"
	levelInfo    = "info"
	levelWarning = "warning"
	levelBad     = "bad"
)

// maxLead is the number of batches by which a replica may claim to be ahead of the batch that f+1 voters confirm before
// the page reports it.
const maxLead = 1024

// A problem is a statement about the cluster. The replica's own words are kept apart from the page's, so that a faulty
// replica cannot pass off its advice as the page's.
type problem struct {
	Level string `json:"level"`
	Text  string `json:"text"`
	Quote string `json:"quote,omitempty"`
}

// verdict sums up the state of the cluster in one or two sentences.
func verdict(s *snapshot, problems []problem) problem {
	v := s.voters
	normal, changing := s.inState(stateNormal), s.inState(stateChanging)
	at, known := agreed(s, positionOf)
	say := func(level, format string, args ...any) problem {
		return problem{Level: level, Text: fmt.Sprintf(format, args...)}
	}
	switch spare := v.Count(normal) - v.Quorum(); {
	case v.Vouch(s.inState(stateRefuses)):
		return say(levelBad, "The cluster refuses this key. The page needs a key with the read right.")
	case len(s.replicas) == 0, spare < 0 && v.Decide(normal|s.inState(stateUnknown)):
		return say(levelInfo, "Asking the replicas…")
	case v.Count(normal|changing) == 0:
		return say(levelBad, "No replica can be seen to vote. The cluster is down, or cannot be reached from here.")
	case !v.Decide(normal | changing):
		return say(levelBad, "Only %d of %s can be seen to vote, and a quorum is %d. "+
			"Without a quorum, the cluster orders nothing.", v.Count(normal|changing), count(v.Len(), "replica", "replicas"),
			v.Quorum())
	case spare < 0 || !known:
		return say(levelWarning, "The replicas are changing views. Requests wait until there is a new primary.")
	case s.status(at.Primary) == nil:
		return say(levelWarning, "The primary, replica %d, does not answer. "+
			"If it has failed, the others will replace it once a request has waited too long.", at.Primary)
	case v.Count(normal) < v.Len() && spare == 0:
		return say(levelWarning, "The cluster is working with %d of %d replicas. One more failure would stop it.",
			v.Count(normal), v.Len())
	case v.Count(normal) < v.Len():
		return say(levelWarning, "The cluster is working with %d of %d replicas.", v.Count(normal), v.Len())
	case len(problems) > 0:
		return say(levelWarning, "A quorum is voting, but something needs attention.")
	case v.Len() == 1:
		return say(levelGood, "The only replica is working.")
	}
	return say(levelGood, "All %d replicas are working, and they agree.", v.Len())
}

// findProblems lists what is wrong with the replicas, and where they disagree.
func findProblems(s *snapshot) []problem {
	all := []problem{} // The page expects a list, even an empty one.
	switch answering := s.voters.Where(func(i int) bool { return s.status(i) != nil }); {
	case errors.Is(s.doubt, membership.ErrConflict):
		all = append(all, problem{levelBad, "The replicas have proofs of two conflicting lists of members.",
			quote(s.doubt.Error())})
	case s.doubt != nil && s.voters.Vouch(answering) && !s.voters.Decide(answering):
		all = append(all, problem{Level: levelWarning,
			Text: "No quorum confirms the list of members, so it may be out of date."})
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		if p, ok := stateProblem(s, r); ok {
			all = append(all, p)
		} else if s.status(r.index) != nil {
			all = append(all, claimProblems(s, r)...)
		}
	}
	all = append(all, checkpointProblems(s)...)
	return append(all, peerProblems(s)...)
}

// stateProblem describes the problem of a replica that is not working normally.
func stateProblem(s *snapshot, r *replica) (p problem, ok bool) {
	state, reason := s.state(r)
	p = problem{Level: levelWarning, Quote: reason}
	switch state {
	case stateUnknown:
		return p, false
	case stateUnreachable:
		p.Level, p.Text = levelBad, "does not answer."
	case stateRefuses:
		p.Text = "refuses this key."
	case stateStranger:
		p.Level, p.Text = levelBad, "is not the replica that the configuration names, so its answers are ignored."
	case stateHalted:
		p.Level, p.Text = levelBad, "has halted, and needs its operator."
	case stateLearner:
		p.Text = "is a learner: it fetches the state from the others, and does not vote until it has joined in a new epoch."
	case stateStarting:
		p.Text = "is starting, and does not vote yet."
	case stateChanging:
		p.Text = "has asked for a new view, and does not vote until that view begins."
	case stateNormal:
		if reason == "" {
			return p, false
		}
		p.Text = "says that it is not ready."
	default:
		p.Text = "reports a status that this program does not know."
	}
	p.Text = fmt.Sprintf("Replica %d %s", r.index, p.Text)
	return p, true
}

// claimProblems compares a working replica's answer with those of the others. The replicas are not asked at the same
// instant, so a difference counts only if it was there at the previous poll, too.
func claimProblems(s *snapshot, r *replica) (all []problem) {
	if len(r.readings) < 2 {
		return nil
	}
	before, last := r.readings[len(r.readings)-2], r.last()
	add := func(format string, args ...any) {
		text := fmt.Sprintf("Replica %d ", r.index) + fmt.Sprintf(format, args...)
		all = append(all, problem{Level: levelWarning, Text: text})
	}
	at, known := agreed(s, positionOf)
	if own := positionOf(last.status); known && own != at && positionOf(before.status) != at {
		add("disagrees with the others. It claims view %d of epoch %d with replica %d as the primary, "+
			"while they are in view %d of epoch %d with replica %d.",
			own.View, own.Epoch, own.Primary, at.View, at.Epoch, at.Primary)
	}
	executed, known := s.executed()
	switch claimed := before.status.GetLastExecuted(); {
	case last.status.GetInstalling() != 0:
		add("has fallen behind, and is fetching the state at batch %d from the others.", last.status.GetInstalling())
	case last.status.GetLastExecuted() < before.frontier:
		add("is %s behind the others.", count(last.lag(), "batch", "batches"))
	case known && claimed > executed && claimed-executed > maxLead && s.voters.Decide(s.inState(stateNormal)):
		add("claims to have executed batch %d, but the others confirm only batch %d.", claimed, executed)
	}
	return all
}

// checkpointProblems reports replicas that describe the same checkpoint differently.
func checkpointProblems(s *snapshot) (all []problem) {
	type checkpoint struct{ epoch, n uint64 }
	var order []checkpoint
	tallies := map[checkpoint]*agree.Tally[string]{}
	for i := range s.voters.All() {
		status := s.status(i)
		c, at := status.GetCheckpoint(), checkpoint{status.GetEpoch(), status.GetCheckpoint().GetN()}
		if len(c.GetDigest()) == 0 {
			continue
		}
		if tallies[at] == nil {
			order, tallies[at] = append(order, at), new(agree.Tally[string])
		}
		tallies[at].Add(i, string(c.GetDigest()))
	}
	for _, at := range order {
		t := tallies[at]
		digest, ok := t.Agreed(s.voters)
		if others := t.Heard() &^ t.Saying(digest); ok && others != 0 {
			all = append(all, problem{Level: levelBad, Text: fmt.Sprintf(
				"%s %s a state at checkpoint %d that differs from that of %s.",
				subject(others), pick(others.Len(), "reports", "report"), at.n, names(t.Saying(digest)))})
		}
	}
	return all
}

// peerProblems reports what the replicas say about each other, and names those that say it.
func peerProblems(s *snapshot) (all []problem) {
	for i := range s.replicas {
		index := s.replicas[i].index
		saying := func(holds func(*pbftv1.PeerInfo) bool) agree.Set {
			return s.voters.Where(func(witness int) bool {
				return slices.ContainsFunc(s.status(witness).GetPeers(), func(p *pbftv1.PeerInfo) bool {
					return int(p.GetIndex()) == index && holds(p)
				})
			})
		}
		add := func(who agree.Set, format string) {
			if who != 0 {
				text := subject(who) + pick(who.Len(), " says ", " say ") + fmt.Sprintf(format, index)
				all = append(all, problem{Level: levelWarning, Text: text})
			}
		}
		add(saying(func(p *pbftv1.PeerInfo) bool { return p.GetEquivocations() > 0 }),
			"that replica %d has sent contradictory messages.")
		cut := saying(func(p *pbftv1.PeerInfo) bool { return !p.GetConnected() })
		if s.status(index) != nil {
			add(cut, "that the link to replica %d is down.")
		} else if state, _ := s.state(&s.replicas[i]); state == stateUnreachable && cut == 0 {
			add(saying((*pbftv1.PeerInfo).GetConnected),
				"that the link to replica %d is up, so it may be stuck, or cut off only from this machine.")
		}
	}
	return all
}
