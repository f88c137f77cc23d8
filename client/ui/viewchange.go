package ui

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/client/internal/health"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// lateAfter is how long after the start of a view its diagram ends, in microseconds. A replica that was down learns of
// the view when it returns, which is no longer part of the change.
const lateAfter = 3e6

// causes explains why a replica wanted a new primary. Each text completes the sentence "Replica 1 says that …".
var causes = map[string]string{
	"no_progress":   "a request was waiting and nothing was executed before the timeout",
	"starved":       "the primary kept ordering requests but left one client waiting",
	"bad_proposal":  "the primary sent an invalid proposal",
	"bad_new_view":  "the primary announced a view that did not follow from the votes",
	"new_view_late": "the next primary did not start its view in time",
	"abdication":    "the primary stepped down, as it does when it shuts down, restarts or is asked to",
	"draining":      "it gave up the lead",
	causeTooSlow:    "the primary kept requests waiting for longer than the network or the load can explain",
	"passed_over":   "the primary had only just rejoined or been replaced, or its term was over",
	"gone":          "the link to the primary broke, or the primary fell silent",
	"dismissed":     "an operator asked for a new primary",
	causeJoined:     "so many others wanted a new primary that at least one of them must be correct",
}

const (
	causeJoined  = "joined" // causeJoined is the cause of a replica that only followed the others.
	causeTooSlow = "too_slow"
)

// A change is the sketch of a view change that f+1 voters report.
type change struct {
	*sketch
	open                   bool // open is set if the new view has not begun.
	epoch, newView         uint64
	oldPrimary, newPrimary int
	knowsOld               bool         // knowsOld is set if f+1 voters agree on oldPrimary.
	carried                carriedBatch // carried is zero unless f+1 voters report one.
	liars                  quorum.Set
}

// findChange returns the view change that is in progress if open is set, and otherwise the last completed one. It
// returns nil unless f+1 voters report it.
func findChange(s *snapshot, open bool) *change {
	of := (*pbftv1.GetTraceResponse).GetLastViewChange
	if open {
		of = (*pbftv1.GetTraceResponse).GetOpenViewChange
	}
	var targets quorum.Tally[health.Position]
	for _, r := range s.Replicas {
		// What a replica said about a completed change remains true after it has stopped answering.
		if x := of(s.polled[r.Index].last().report.trace); x != nil && (!open || s.Claim(r.Index) != nil) {
			targets.Add(r.Index, health.Position{Epoch: x.GetEpoch(), View: x.GetNewView(), Primary: int(x.GetNewPrimary())})
		}
	}
	target, ok := targets.Agreed(s.Voters)
	if !ok {
		return nil
	}
	c := &change{sketch: newSketch(s), open: open, epoch: target.Epoch, newView: target.View, newPrimary: target.Primary}
	var old quorum.Tally[int]
	unfinished := make(map[int]uint64)
	for i := range targets.Saying(target).All() {
		r := s.polled[i].last().report
		c.addTrack(i, r, of(r.trace).GetEvents())
		old.Add(i, int(of(r.trace).GetOldPrimary()))
		unfinished[i] = of(r.trace).GetUnfinishedBatch()
	}
	c.oldPrimary, c.knowsOld = old.Agreed(s.Voters)
	if !open && !c.isVouched() {
		return nil
	}
	c.liars = s.Liars()
	c.findCarried(unfinished)
	c.dropLateEvents()
	return c
}

// isVouched reports whether f+1 voters took part in the change at the same time. A replica that was down goes through
// the change on its own when it returns, and is no substitute for a voter whose trace a restart has emptied.
func (c *change) isVouched() bool {
	asked, _ := c.byWeakQuorum(is(kindAsked))
	return c.voters.Vouch(c.reporting(is(kindAsked)) & c.voters.Where(func(i int) bool {
		e, ok := c.first(i, is(kindInstalled))
		return ok && e.at+lateAfter >= asked
	}))
}

func (c *change) dropLateEvents() {
	began, ok := c.byWeakQuorum(is(kindInstalled))
	if !ok {
		return
	}
	for id, t := range c.tracks {
		if e, ok := c.first(id, is(kindInstalled)); ok && e.at > began+lateAfter {
			c.notef("Replica %d learnt of the new view %s after it began.", id, span(e.at-began))
		}
		t.events = slices.DeleteFunc(t.events, func(e event) bool { return e.at+t.offset > began+lateAfter })
		if len(t.events) == 0 {
			delete(c.tracks, id)
		}
	}
	slices.Sort(c.Notes)
}

// summary says in a few sentences what changed and why.
func (c *change) summary() string {
	old := "its predecessor"
	if c.knowsOld {
		old = fmt.Sprintf("replica %d", c.oldPrimary)
	}
	text := fmt.Sprintf("Replica %d took over as the primary from %s.", c.newPrimary, old)
	switch {
	case c.open:
		text = "The replicas have asked for this view, but it has not begun yet."
	case c.knowsOld && c.oldPrimary == c.newPrimary:
		text = fmt.Sprintf("Replica %d became the primary again.", c.newPrimary)
	}
	return strings.TrimSpace(text+" "+c.reasons(false)) + c.carried.summary()
}

// reasons quotes the replicas' reasons for asking for a new view. If followers is set, it also mentions the replicas
// that only followed the others.
func (c *change) reasons(followers bool) string {
	var order []string
	saying := make(map[string]quorum.Set)
	began, done := c.byWeakQuorum(is(kindInstalled))
	for _, l := range c.Lanes {
		e, ok := c.first(l.ID, is(kindAsked))
		if _, known := causes[e.cause]; !ok || !known || (done && e.at > began) {
			continue
		}
		if saying[e.cause] == 0 && e.cause != causeJoined {
			order = append(order, e.cause)
		}
		saying[e.cause] = saying[e.cause].With(l.ID)
	}
	var sentences []string
	for _, cause := range order {
		who := saying[cause]
		sentences = append(sentences, subject(who)+pick(who.Len(), " says that ", " say that ")+causes[cause]+".")
	}
	if who := saying[causeJoined]; followers && who != 0 {
		sentences = append(sentences, fmt.Sprintf("%s followed, because %s.", subject(who), causes[causeJoined]))
	}
	return strings.Join(sentences, " ")
}

// draw completes the diagram. It returns nil if there is no change, or nothing to say about it.
func (c *change) draw() *diagram {
	if c == nil {
		return nil
	}

	c.Title = fmt.Sprintf("View %d of epoch %d", c.newView, c.epoch)
	c.Summary = c.summary()
	c.Partial = c.open
	if c.knowsOld {
		c.setRole(c.oldPrimary, "old primary")
	}
	if !c.open {
		c.setRole(c.newPrimary, "new primary")
	}

	c.drawArrows()
	c.explainCarried()
	c.drawMarks(kindRequest, "waiting", func(event) string { return "learns of a waiting request, and starts a timer" })
	c.drawMarks(kindAsked, "asked", func(e event) string {
		return fmt.Sprintf("asks for view %d, because %s", e.view, cmp.Or(causes[e.cause], "of an unknown reason"))
	})
	c.drawMarks(kindInstalled, "installed", func(e event) string { return fmt.Sprintf("enters view %d", e.view) })
	c.drawMarks(kindExecuted, "executed", func(e event) string { return fmt.Sprintf("has executed batch %d", e.value) })

	c.explain()
	if len(c.Phases) == 0 {
		return nil
	}
	if silent := c.silent(); silent != 0 {
		c.notef("%s reported no part in this view change.", subject(silent))
	}
	return c.finish()
}

// explain adds the phases.
func (c *change) explain() {
	asked, ok := c.byWeakQuorum(is(kindAsked))
	accused, accusing := c.byWeakQuorum(func(e event) bool { return e.kind == kindAccusation && e.sent })
	if ok && accusing && accused <= asked {
		c.explainSuspicion(accused)
		c.addPhase("accusation", "Accusation", accused, asked, "A replica that has grounds accuses the primary, but keeps "+
			"voting. Once %d accuse it, one of them must be correct, so the rest join in. A replica leaves the view when %d "+
			"of %d accuse.", c.voters.WeakQuorum(), c.voters.Quorum(), c.voters.Len())
	} else if ok { // The primary stepped down without being accused.
		c.explainSuspicion(asked)
	}
	votes := fmt.Sprintf("%s Each of them now stops voting in the old view, and sends the others a signed list of the "+
		"batches that it has voted for. The next primary needs the lists of %d of the %d replicas.",
		c.reasons(true), c.voters.Quorum(), c.voters.Len())
	if c.skippedViews() {
		votes += " The first view that they asked for did not come about, so they moved on to a later one."
	}
	installed, done := c.byQuorum(is(kindInstalled))
	if !done {
		if end, found := c.byQuorum(is(kindAsked)); found {
			c.addPhase("view-change", "View change", asked, end, "%s", votes)
		}
		return
	}
	announced, found := c.first(c.newPrimary, func(e event) bool { return e.kind == kindNewView && e.view == c.newView })
	if !found || announced.at > installed {
		announced.at = installed
	}
	if ok {
		c.addPhase("view-change", "View change", min(asked, announced.at), announced.at, "%s", strings.TrimSpace(votes))
	}
	c.addPhase("new-view", "New view", announced.at, installed,
		"The replicas take turns as the primary, and view %d falls to replica %d. It works out from the lists which batches "+
			"must keep their numbers, and announces the view. The others check its work, so nothing committed is lost.",
		c.newView, c.newPrimary)
	if at, ok := c.byWeakQuorum(is(kindExecuted)); ok && c.carried.n != 0 {
		c.addPhase("reply", "Carried over", at, at, "Some replica might already have executed batch %d. If so, a quorum "+
			"had voted for it, and any quorum of lists includes a correct member of that quorum. The new view therefore keeps "+
			"the prepared batch under its number, and the replicas vote on it again and execute it.", c.carried.n)
	} else if ok {
		c.addPhase("reply", "Back to work", at, at, "The new view executes its first batch. If requests were waiting, "+
			"their clients see a delay, but each request is executed only once.")
	}
}

// skippedViews reports whether f+1 voters first asked for a view before the one that came about.
func (c *change) skippedViews() bool {
	_, skipped := c.byWeakQuorum(func(e event) bool { return e.kind == kindAsked && e.view < c.newView })
	return skipped
}

// explainSuspicion adds the phases that lead up to a timeout. A view change that was not caused by a timeout has no
// such phases.
func (c *change) explainSuspicion(expired int64) {
	timed := c.reporting(func(e event) bool { return e.kind == kindAsked && e.cause == causeTooSlow })
	if c.voters.Vouch(timed) {
		c.explainDelay(timed, expired)
		return
	}

	waiting, ok := c.byThoseWhoReport(kindRequest)
	if !ok || waiting > expired {
		c.explainAbsence(expired)
		return
	}
	heard, ok := c.byWeakQuorum(is(kindLastHeard))
	if ok && heard < waiting {
		c.drawMarks(kindLastHeard, "heard", func(event) string { return "hears from the primary for the last time" })
		c.addPhase("silence", "Silence", heard, waiting, "The primary sends its last message. "+
			"A client that gets no reply sends its request again, to the other replicas.")
	}
	c.addPhase("timeout", "Timeout", waiting, expired, "The backups know of a waiting request and start a timer. They "+
		"cannot tell whether the primary is dead, slow or lying, and they need not: it is enough that nothing is executed. "+
		"An expired timer gives a replica grounds to accuse the primary, but does not end the view.")
}

// explainDelay adds the phase in which the given replicas found the primary too slow.
func (c *change) explainDelay(timed quorum.Set, expired int64) {
	shown, ok := c.byThoseWhoReport(kindRequest)
	if !ok || shown > expired {
		shown = expired
	}

	c.addPhase("timeout", "Witnesses", shown, expired, "A client that is kept waiting shows its request to a backup, "+
		"which shows it to the others. They take nobody's word for the delay, but pass the request on to the primary and "+
		"time it themselves. The primary would stay if it now served it promptly, or were busy with other requests. "+
		"%s see neither, so they need not wait for the view change timeout.", subject(timed))
}

// explainAbsence adds the phases in which the backups noticed that the primary was gone, if that was their reason.
func (c *change) explainAbsence(expired int64) {
	foundGone := c.reporting(func(e event) bool { return e.kind == kindAsked && e.cause == "gone" })
	heard, ok := c.byWeakQuorum(is(kindLastHeard))
	if foundGone == 0 || !ok || heard > expired {
		return
	}

	c.drawMarks(kindLastHeard, "heard", func(event) string { return "hears from the primary for the last time" })
	c.addPhase("silence", "Silence", heard, heard, "The primary sends its last message. Replicas exchange their status "+
		"even when they are idle, so the backups notice its absence without any request.")
	c.addPhase("timeout", "Timeout", heard, expired, "If their links to the primary have broken, the backups wait only "+
		"for as long as it takes to connect again. If it is merely silent and no request is waiting, they wait for the "+
		"whole timeout. Either gives a replica grounds to accuse the primary, but does not end the view.")
}

// byThoseWhoReport is like byWeakQuorum. If fewer than f+1 voters report the event, because the rest followed them
// before their own timers expired, it returns the latest time that was reported.
func (c *change) byThoseWhoReport(kind pbftv1.TraceKind) (at int64, ok bool) {
	at, ok = c.byWeakQuorum(is(kind))
	if ok {
		return at, true
	}
	at = 0
	for i := range c.voters.All() {
		if e, found := c.first(i, is(kind)); found {
			at = max(at, e.at)
			ok = true
		}
	}
	return at, ok
}
