package monitor

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/server/internal/consensus"
)

// maxAlike is the number of events that a view change keeps for each kind, direction and peer. There can be several
// such events if the next primary fails too, and the replicas move on to a later view.
const maxAlike = 4

// views holds the events of the last view change, and those of the next one.
type views struct {
	position TracePosition
	last     change
	open     change // open collects the messages about later views, even before this replica asks for one.

	lastExecuted uint64

	lastHeard time.Duration // lastHeard is when the last message from the primary arrived, or 0.
	waiting   time.Duration // waiting is when the first request or proposal since the last execution arrived, or 0.
	resuming  bool          // resuming is set from the start of a view until it executes its first batch.
}

// A change is the move from one view to a later one.
type change struct {
	begun    bool // begun is set once this replica has asked for a view or installed one.
	from, to TracePosition
	events   []event
	batch    uint64 // batch is the first one that the old view left unfinished, or 0.
}

// add records an event, unless it is a retransmission. If the change already has maxAlike similar events, the second of
// them is dropped. The first is kept because it shows how the change began, and the last because it shows how it ended.
func (c *change) add(e event) {
	var alike []int
	for i, old := range c.events {
		if old.kind != e.kind || old.sent != e.sent || old.peer != e.peer {
			continue
		}
		if old.view == e.view {
			return
		}
		alike = append(alike, i)
	}
	if len(alike) == maxAlike {
		c.events = slices.Delete(c.events, alike[1], alike[1]+1)
	}
	c.events = append(c.events, e)
}

// follow copies the main steps that the unfinished batch took in a view. Its slot forgets them in the next view.
func (c *change) follow(s *slot, in TracePosition) {
	c.batch = s.n
	for _, e := range s.events {
		proposal := e.kind == kindPrePrepare && (e.sent || int(e.peer) == in.Primary)
		if e.view == in.View && (proposal || e.kind == kindPrepared || e.kind == kindCommitted) {
			c.add(e)
		}
	}
}

// withdraw forgets an accusation that has led to nothing.
func (v *views) withdraw(peer int16, sent bool, view uint64) {
	v.open.events = slices.DeleteFunc(v.open.events, func(e event) bool {
		return !v.open.begun && e.kind == kindAccusation && e.peer == peer && e.sent == sent && e.view == view
	})
}

// add records an accusation, or a view-change or new-view message.
func (v *views) add(e event) {
	switch {
	case e.view > v.position.View:
		v.open.add(e)
	case v.last.begun && v.last.to == v.position && e.view == v.position.View: // The message came late.
		v.last.add(e)
	}
}

func (v *views) moveTo(p TracePosition) {
	if p.Epoch != v.position.Epoch {
		v.open = change{}
		v.resuming = false
		v.lastHeard = 0
	} else if p.View != v.position.View && v.open.begun {
		return // This tick came after the view started, but before installed was called.
	}
	v.position = p
}

func (v *views) requested(now time.Duration) {
	if v.waiting == 0 {
		v.waiting = now
	}
}

// executed notes that batch n has been executed. s is its slot, or nil.
func (v *views) executed(n uint64, at time.Duration, s *slot) {
	v.waiting = 0
	v.lastExecuted = n
	if n == v.last.batch && s != nil {
		v.last.follow(s, v.last.to)
	}
	if v.resuming {
		v.resuming = false
		v.last.add(event{at: at, kind: kindExecuted, peer: nobody, view: v.position.View, value: n})
	}
}

// asked records the replica's request for a view and, for the first such request, what led to it. next is the slot of
// the next batch to be executed, or nil.
func (v *views) asked(e event, next *slot) {
	c := &v.open
	if !c.begun {
		c.begun = true
		c.from = v.position
		if next != nil {
			c.follow(next, c.from)
		}
		if v.lastHeard != 0 {
			c.add(event{at: v.lastHeard, kind: kindLastHeard, peer: int16(c.from.Primary), view: c.from.View})
		}
		if v.waiting != 0 && (e.cause == consensus.NoProgress || e.cause == consensus.TooSlow) {
			c.add(event{at: v.waiting, kind: kindRequest, peer: nobody, view: c.from.View})
		}
	}
	c.to = TracePosition{Epoch: c.from.Epoch, View: e.view}
	c.add(e)
}

// installed completes the open change. Messages about still later views carry over to the next one.
func (v *views) installed(p TracePosition, now time.Duration) {
	done := change{begun: true, from: v.position, to: p, batch: v.open.batch}
	next := change{}
	for _, e := range v.open.events {
		if e.view <= p.View {
			done.events = append(done.events, e)
		} else {
			next.events = append(next.events, e)
		}
	}
	done.add(event{at: now, kind: kindInstalled, peer: nobody, view: p.View})
	v.last = done
	v.open = next
	v.position = p
	v.resuming = true
	v.lastHeard = 0
}
