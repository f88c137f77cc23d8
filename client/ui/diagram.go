package ui

import (
	"cmp"
	"fmt"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A diagram is a space-time diagram with its explanation. Its times are in microseconds from its beginning.
// page/types.js describes the same format.
type diagram struct {
	Title   string   `json:"title"`
	Summary string   `json:"summary"`
	Batch   uint64   `json:"batch"`
	Partial bool     `json:"partial"` // Partial is set if asking again may add to the diagram.
	Lanes   []lane   `json:"lanes"`
	Arrows  []arrow  `json:"arrows"`
	Marks   []mark   `json:"marks"`
	Phases  []phase  `json:"phases"`
	Notes   []string `json:"notes"`

	fallback string // fallback says why a batch did not commit early, supposing that the replicas tried.
}

// A lane is the line of one replica, or of the client.
type lane struct {
	ID     int    `json:"id"`
	Role   string `json:"role"`
	Silent bool   `json:"silent"` // Silent is set if the lane's owner has not reported any times.
}

// clientLane is the ID of the client's lane. A replica's lane has the replica's index.
const clientLane = -1

// An arrow is one message. End is never before Start.
type arrow struct {
	Kind  string `json:"kind"`
	From  int    `json:"from"`
	To    int    `json:"to"`
	Start int64  `json:"start"`
	End   int64  `json:"end"`
	Doubt string `json:"doubt,omitempty"`
	// False is set if what the receiver got differs from what was agreed.
	False bool `json:"false,omitempty"`
}

// These are the reasons why an arrow has no measured duration.
const (
	doubtUnsent     = "unsent"     // Only the receiver reports the message.
	doubtUnreceived = "unreceived" // Only the sender reports the message.
	doubtBackwards  = "backwards"  // The two times contradict each other.
)

// A mark is a step that a replica took.
type mark struct {
	Kind string `json:"kind"`
	Lane int    `json:"lane"`
	At   int64  `json:"at"`
	Text string `json:"text"`
}

// A phase is one stage of the protocol, with the sentences that explain it.
type phase struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	Start int64  `json:"start"`
	End   int64  `json:"end"`
	Text  string `json:"text"`
}

// These are short names for the kinds of events.
const (
	kindRequest    = pbftv1.TraceKind_TRACE_KIND_REQUEST
	kindPrePrepare = pbftv1.TraceKind_TRACE_KIND_PRE_PREPARE
	kindPrepare    = pbftv1.TraceKind_TRACE_KIND_PREPARE
	kindCommit     = pbftv1.TraceKind_TRACE_KIND_COMMIT
	kindPrepared   = pbftv1.TraceKind_TRACE_KIND_PREPARED
	kindCommitted  = pbftv1.TraceKind_TRACE_KIND_COMMITTED
	kindExecuted   = pbftv1.TraceKind_TRACE_KIND_EXECUTED
	kindLastHeard  = pbftv1.TraceKind_TRACE_KIND_LAST_HEARD
	kindAsked      = pbftv1.TraceKind_TRACE_KIND_ASKED
	kindViewChange = pbftv1.TraceKind_TRACE_KIND_VIEW_CHANGE
	kindNewView    = pbftv1.TraceKind_TRACE_KIND_NEW_VIEW
	kindInstalled  = pbftv1.TraceKind_TRACE_KIND_INSTALLED
	kindAccusation = pbftv1.TraceKind_TRACE_KIND_ACCUSATION

	// kindReply is the arrival of a reply. Only this program records it, so it is not part of the protocol.
	kindReply pbftv1.TraceKind = -1
)

// messageNames holds the kinds of events that are drawn as arrows.
var messageNames = map[pbftv1.TraceKind]string{
	kindRequest: "request", kindPrePrepare: "pre-prepare", kindPrepare: "prepare", kindCommit: "commit",
	kindReply: "reply", kindViewChange: "view-change", kindNewView: "new-view", kindAccusation: "accusation",
}

// An event is a pbftv1.TraceEvent that has been checked. Its time was measured by the clock of its lane.
type event struct {
	kind        pbftv1.TraceKind
	at          int64
	sent        bool
	peer        int // peer is a lane's ID, or everyone.
	view, value uint64
	cause       string
	answer      answer // answer is the content of a reply, if it came in full.
}

// everyone is the peer of a message that was sent to all replicas.
const everyone = -2

// maxEventsEach bounds the events that one replica may contribute for each member of the cluster.
const maxEventsEach = 32

// A track holds the events that one replica or the client has reported.
type track struct {
	*clock
	events []event
}

// A sketch is a diagram that is still being built.
type sketch struct {
	diagram
	voters quorum.Voters
	tracks map[int]*track // tracks holds the lanes that are not silent.
}

func newSketch(s *snapshot) *sketch {
	k := &sketch{voters: s.Voters, tracks: make(map[int]*track)}
	k.diagram = diagram{Lanes: []lane{}, Arrows: []arrow{}, Marks: []mark{}, Phases: []phase{}, Notes: []string{}}
	for _, r := range s.Replicas {
		k.Lanes = append(k.Lanes, lane{ID: r.Index})
	}
	return k
}

// addTrack adds a replica's events, except those that it cannot have seen.
func (k *sketch) addTrack(id int, r report, events []*pbftv1.TraceEvent) {
	t := &track{clock: clockOf(r)}
	for _, x := range events[:min(len(events), maxEventsEach*(len(k.Lanes)+1))] {
		e := event{kind: x.GetKind(), at: x.GetTimeUs(), sent: x.GetSent(), peer: int(x.GetPeer()),
			view: x.GetView(), value: x.GetValue(), cause: x.GetCause()}
		if e.sent && e.peer == clientLane {
			e.peer = everyone
		}
		if e.kind > 0 && e.peer != id && e.at > 0 && e.at <= min(r.trace.GetNowUs(), maxTime) && e.at+t.least > 0 {
			t.events = append(t.events, e)
		}
	}
	k.tracks[id] = t
}

// first returns a lane's earliest event that satisfies a condition, with its time on the common axis.
func (k *sketch) first(id int, holds func(event) bool) (found event, ok bool) {
	t := k.tracks[id]
	if t == nil {
		return found, false
	}
	for _, e := range t.events {
		if holds(e) && (!ok || e.at < found.at) {
			found = e
			ok = true
		}
	}
	found.at += t.offset
	return found, ok
}

func is(kind pbftv1.TraceKind) func(event) bool { return func(e event) bool { return e.kind == kind } }

// reporting returns the voters that report an event that satisfies a condition.
func (k *sketch) reporting(holds func(event) bool) quorum.Set {
	return k.voters.Where(func(i int) bool { _, ok := k.first(i, holds); return ok })
}

func (k *sketch) times(holds func(event) bool) func(int) (uint64, bool) {
	return func(i int) (uint64, bool) {
		e, ok := k.first(i, holds)
		return uint64(e.at), ok
	}
}

// byQuorum returns the time by which a quorum had reported an event or, failing that, the time by which f+1 voters had
// reported it.
func (k *sketch) byQuorum(holds func(event) bool) (int64, bool) {
	if at, ok := k.voters.Covering(k.times(holds)); ok {
		return int64(at), true
	}
	return k.byWeakQuorum(holds)
}

// byWeakQuorum returns the time by which f+1 voters had reported an event.
func (k *sketch) byWeakQuorum(holds func(event) bool) (int64, bool) {
	at, ok := k.voters.Earliest(k.times(holds))
	return int64(at), ok
}

// A message is an arrow whose ends are still given by local clocks. Either end may be missing.
type message struct {
	kind          pbftv1.TraceKind
	from, to      int
	sent, arrived *event
}

// messages pairs the departures with the arrivals.
func (k *sketch) messages() []*message {
	type key struct {
		kind     pbftv1.TraceKind
		from, to int
		view     uint64
	}
	var all []*message
	byKey := make(map[key]*message)
	get := func(e *event, from, to int) *message {
		id := key{kind: e.kind, from: from, to: to, view: e.view}
		if e.kind == kindRequest || e.kind == kindReply { // The client does not know the view.
			id.view = 0
		}
		if byKey[id] == nil {
			byKey[id] = &message{kind: e.kind, from: from, to: to}
			all = append(all, byKey[id])
		}
		return byKey[id]
	}
	for _, own := range k.Lanes {
		t := cmp.Or(k.tracks[own.ID], &track{})
		for i := range t.events {
			e := &t.events[i]
			for _, other := range k.Lanes {
				switch {
				case messageNames[e.kind] == "" || other.ID == own.ID:
				case e.sent && (e.peer == other.ID || (e.peer == everyone && other.ID != clientLane)):
					m := get(e, own.ID, other.ID)
					m.sent = cmp.Or(m.sent, e)
				case !e.sent && e.peer == other.ID:
					m := get(e, other.ID, own.ID)
					m.arrived = cmp.Or(m.arrived, e)
				}
			}
		}
	}
	return all
}

// drawArrows aligns the clocks and adds an arrow for every message. Marks and phases must be added afterwards.
func (k *sketch) drawArrows() {
	messages := k.messages()
	var timed []transit
	for _, m := range messages {
		if m.sent != nil && m.arrived != nil {
			timed = append(timed, transit{
				from:    k.tracks[m.from].clock,
				to:      k.tracks[m.to].clock,
				sent:    m.sent.at,
				arrived: m.arrived.at,
			})
		}
	}
	align(timed, len(k.tracks))
	for _, m := range messages {
		a := arrow{Kind: messageNames[m.kind], From: m.from, To: m.to}
		if m.sent != nil {
			a.Start = m.sent.at + k.tracks[m.from].offset
		}
		if m.arrived != nil {
			a.End = m.arrived.at + k.tracks[m.to].offset
		}
		switch {
		case m.sent == nil:
			a.Start = a.End
			a.Doubt = doubtUnsent
		case m.arrived == nil:
			a.End = a.Start
			a.Doubt = doubtUnreceived
		case a.End < a.Start:
			a.Start = a.End
			a.Doubt = doubtBackwards
		}
		k.Arrows = append(k.Arrows, a)
	}
	slices.SortStableFunc(k.Arrows, func(a, b arrow) int { return cmp.Compare(a.Start, b.Start) })
}

// drawMarks adds a mark to each replica's lane for its first event of a kind.
func (k *sketch) drawMarks(kind pbftv1.TraceKind, name string, text func(event) string) {
	for _, l := range k.Lanes {
		if e, ok := k.first(l.ID, is(kind)); ok && l.ID != clientLane {
			k.Marks = append(k.Marks, mark{Kind: name, Lane: l.ID, At: e.at, Text: text(e)})
		}
	}
}

// addPhase adds a phase that begins where the previous one ends.
func (k *sketch) addPhase(kind, name string, start, end int64, format string, args ...any) {
	if n := len(k.Phases); n > 0 {
		start = k.Phases[n-1].End
	}
	k.Phases = append(k.Phases, phase{
		Kind:  kind,
		Name:  name,
		Start: start,
		End:   max(start, end),
		Text:  fmt.Sprintf(format, args...),
	})
}

// notableOffset is the smallest correction of a clock that the diagram mentions, in microseconds.
const notableOffset = 1000

// finish makes the times relative to the first phase, and adds the notes about lanes and clocks.
func (k *sketch) finish() *diagram {
	var origin int64
	if len(k.Phases) > 0 {
		origin = k.Phases[0].Start
	}
	backwards := 0
	for i := range k.Arrows {
		a := &k.Arrows[i]
		a.Start -= origin
		a.End -= origin
		if a.Doubt == doubtBackwards {
			backwards++
		}
	}
	for i := range k.Marks {
		k.Marks[i].At -= origin
	}
	for i := range k.Phases {
		p := &k.Phases[i]
		p.Start -= origin
		p.End -= origin
	}
	for i := range k.Lanes {
		l := &k.Lanes[i]
		t := k.tracks[l.ID]
		l.Silent = t == nil
		const shifted = "The clock of replica %d appears to be %s %s this machine's, so its line has been shifted."
		switch {
		case t == nil:
		case t.offset >= notableOffset:
			k.notef(shifted, l.ID, span(t.offset), "behind")
		case t.offset <= -notableOffset:
			k.notef(shifted, l.ID, span(-t.offset), "ahead of")
		}
	}
	if backwards > 0 {
		k.notef("For %s, the sender and the receiver claim times that cannot both be true. Such arrows are drawn upright.",
			count(backwards, "message", "messages"))
	}
	return &k.diagram
}

func (k *sketch) notef(format string, args ...any) {
	k.Notes = append(k.Notes, fmt.Sprintf(format, args...))
}

// silent returns the replicas that have no track.
func (k *sketch) silent() (s quorum.Set) {
	for _, l := range k.Lanes {
		if k.tracks[l.ID] == nil {
			s = s.With(l.ID)
		}
	}
	return s
}

func (k *sketch) setRole(id int, role string) {
	for i := range k.Lanes {
		if k.Lanes[i].ID == id {
			k.Lanes[i].Role = role
		}
	}
}
