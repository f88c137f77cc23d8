package ui

import (
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	keptEntries = 60 // keptEntries bounds the journal.
	// maxEntriesEach bounds the entries about one replica, so that a replica whose claims keep changing cannot push
	// everything else out of the journal.
	maxEntriesEach = 12
)

// An entry says what happened at one moment.
type entry struct {
	Time  time.Time `json:"time"`
	Level string    `json:"level"`
	Text  string    `json:"text"`
	// ViewChange is set for the view change that began the current view, for which the page has a diagram.
	ViewChange bool `json:"viewChange"`

	about quorum.Set      // about holds the replica whose claim this is, or is empty.
	began health.Position // began is the view whose beginning the entry reports, if any.
}

// A journal lists the changes that were seen while the server ran, oldest first.
type journal struct {
	entries []entry

	states   map[int]string   // states holds each member's last state.
	current  bool             // current is set if the cluster had confirmed the members in states.
	position *health.Position // position is the last position that f+1 voters agreed on.
	stopped  bool             // stopped is set while there is no quorum.
	broken   bool             // broken is set if there has been no quorum at some time since position was noted.
	sealed   bool             // sealed is set if the last update has found an epoch that may have begun with a seal.
	caught   quorum.Set       // caught holds the replicas that have been named as liars.
	account  account
}

func (j *journal) add(e entry) {
	alike := func(old entry) bool { return e.about != 0 && old.about == e.about }
	n := 0
	for _, old := range j.entries {
		if alike(old) {
			n++
		}
	}
	if n >= maxEntriesEach {
		i := slices.IndexFunc(j.entries, alike)
		j.entries = slices.Delete(j.entries, i, i+1)
	}
	j.entries = appendBounded(j.entries, e, keptEntries)
}

func (j *journal) say(s *snapshot, level, format string, args ...any) {
	j.add(entry{Time: s.at, Level: level, Text: fmt.Sprintf(format, args...)})
}

// update compares a snapshot with the previous one.
func (j *journal) update(s *snapshot) {
	j.updateStates(s)
	j.updateQuorum(s)
	j.updateLiars(s)
	j.updatePosition(s)
	j.updateAccount(s)
}

func (j *journal) updateStates(s *snapshot) {
	states := make(map[int]string)
	for _, r := range s.Replicas {
		state := s.State(&r)
		old, known := j.states[r.Index]
		if state == health.Changing { // A view change gets an entry of its own.
			state = health.Normal
		}
		if !known && j.current {
			j.say(s, levelInfo, "Replica %d has become a member.", r.Index)
		}
		states[r.Index] = state
		if state == old || state == health.Connecting || (state == health.Normal && (!known || old == health.Connecting)) {
			continue
		}
		j.addChange(s, r.Index, old, state)
	}
	for index := range j.states {
		switch _, still := states[index]; {
		case still:
		case j.current:
			j.say(s, levelInfo, "Replica %d is no longer a member.", index)
		default: // The replica was removed before the page started, so its silence is expected.
			j.entries = slices.DeleteFunc(j.entries, func(e entry) bool { return e.about.Has(index) })
		}
	}
	j.states = states
	j.current = s.current
}

// addChange describes a replica's move from one state to another.
func (j *journal) addChange(s *snapshot, index int, old, state string) {
	add := func(level, text string) {
		j.add(entry{Time: s.at, Level: level, Text: text, about: quorum.SetOf(index)})
	}
	wasJoining := old == health.Learner || old == health.Starting
	if (old == health.Unreachable && s.Claim(index) != nil) || (state == health.Normal && !wasJoining) {
		add(levelGood, fmt.Sprintf("Replica %d answers again.", index))
	}
	problems := s.Problems()
	switch i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Replica == index }); {
	case state == health.Unreachable: // The diagnosis would cite peers that have not yet noticed a crash.
		add(levelBad, fmt.Sprintf("Replica %d does not answer.", index))
	case i >= 0 && state != health.Normal:
		p := problemOf(problems[i])
		add(p.Level, p.Text)
	case wasJoining:
		add(levelGood, fmt.Sprintf("Replica %d has started to vote.", index))
	}
}

func (j *journal) updateQuorum(s *snapshot) {
	stopped := !s.Voters.Decide(s.InState(health.Normal, health.Changing))
	if j.position == nil || stopped == j.stopped {
		return
	}
	j.stopped = stopped
	if stopped {
		j.broken = true
		j.say(s, levelBad, "Fewer than %d replicas can be seen to vote, which is not a quorum.", s.Voters.Quorum())
	} else {
		j.say(s, levelGood, "A quorum votes again.")
	}
}

func (j *journal) updatePosition(s *snapshot) {
	at := s.Position
	old := j.position
	j.sealed = false
	if at == nil {
		return
	}
	switch {
	case old == nil:
		j.say(s, levelInfo, "The page started to watch the cluster. Replica %d is the primary of view %d.",
			at.Primary, at.View)
	case at.Epoch > old.Epoch:
		j.sealed = j.broken
		j.outdateViewChange()
		j.say(s, levelInfo, "Epoch %d began in view %d, with replica %d as the primary. A new epoch lets a replica join, "+
			"or puts new members or settings into effect. The numbers of views and batches jump when it begins.",
			at.Epoch, at.View, at.Primary)
	case at.Epoch == old.Epoch && at.View > old.View:
		j.outdateViewChange()
		j.add(entry{Time: s.at, Level: levelWarning, ViewChange: true, began: *at, Text: fmt.Sprintf(
			"View %d began, with replica %d as the primary in place of replica %d.", at.View, at.Primary, old.Primary)})
	case *at != *old:
		return // For a moment, the agreed position may come from replicas that lag.
	}
	j.position = at
	j.broken = j.stopped
}

// outdateViewChange clears the ViewChange flag of all entries, so that the page does not announce a primary that has
// since been replaced.
func (j *journal) outdateViewChange() {
	for i := range j.entries {
		j.entries[i].ViewChange = false
	}
}
