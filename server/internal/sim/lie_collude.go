package sim

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// wasting makes all liars waste the views that they lead, in a way that varies from view to view. They behave
// correctly in views with a correct primary. (B40)
type wasting struct {
	badNewViews
	equivocating equivocating
}

func (w *wasting) Tick(l *Liar) {
	l.forceViewChanges()
	w.equivocating.votes = true
	recruit(l, func() *wasting { return &wasting{} })
}

// Send drops or changes the messages of views that a liar leads.
func (w *wasting) Send(l *Liar, to int, m message.Message) []Outgoing {
	view, ok := viewOf(m)
	leader := l.primary(view)
	if !ok || !l.Plan.lies(leader) {
		return w.badNewViews.Send(l, to, m)
	}
	nv, starts := m.(*message.NewView)
	switch way := (l.Plan.Seed + view) % 4; {
	case way == 1:
		l.countLie("B40 view wasted by equivocation")
		return w.equivocating.Send(l, to, m)
	case leader != l.Index:
		return []Outgoing{{to, m}}
	case way == 2 && starts:
		l.countLie("B40 view wasted by a bad new view")
		return []Outgoing{{to, w.twist(l, nv)}}
	case way == 3 && starts: // Send a valid new view, and then fall silent.
		l.wasted.add(view)
		return []Outgoing{{to, m}}
	}
	l.wasted.add(view)
	l.countLie("B40 view wasted by silence")
	return nil
}

// viewOf returns the view of a proposal, a vote or a new view.
func viewOf(m message.Message) (uint64, bool) {
	switch m := m.(type) {
	case *message.PrePrepare:
		return m.View, true
	case *message.NewView:
		return m.View, true
	}
	v, ok := voteIn(m)
	return v.View, ok
}

// filling orders nothing in the views that it leads. Instead it proposes a batch at every sequence number of
// the window, but only to one or a few correct replicas. These victims can then accept only a few other
// batches at the same numbers, even in views with a correct primary. (B41)
//
// If far is set, it proposes one batch at the end of the window to one replica, which then waits for all
// earlier numbers. In all other respects it behaves correctly. (B42)
//
// If all is set, every liar of the run behaves as in B41, each with different victims. (B43)
type filling struct {
	joining
	far, all bool

	victims   []int
	mute      bool // mute means that the liar withholds its votes too.
	view      uint64
	low       uint64 // low is the low watermark for which the proposals were made.
	proposals []Outgoing
	left      int   // left is how many more times to send the proposals.
	next      int64 // next is when to send them again.
}

// Tick sends the victims their proposals.
func (f *filling) Tick(l *Liar) {
	l.forceViewChanges()
	if f.victims == nil {
		f.choose(l)
	}
	info := l.h.core.Info()
	if !l.leads() || info.Status != message.Normal {
		return
	}
	if f.proposals == nil || f.view != info.View || (f.far && f.low != info.LowWatermark) {
		f.make(l, &info)
	}
	if f.left == 0 || l.w.now < f.next {
		return
	}
	// Send the proposals several times, because a victim may enter the view late or a message may be lost.
	f.left--
	f.next = l.w.now + l.timeout()/8
	for _, o := range f.proposals {
		l.Send(o.To, o.Msg)
	}
}

// choose draws the victims.
func (f *filling) choose(l *Liar) {
	others := l.Correct()
	f.mute = !f.far && l.Rand.IntN(2) == 0
	if f.all {
		recruit(l, func() *filling { return &filling{all: true} })
	}
	k := 1
	if !f.far && l.Rand.IntN(2) == 0 {
		k = 1 + l.Rand.IntN(len(others))
	}
	first := int(l.Plan.Seed%64) + slices.Index(l.Liars, l)*k
	for i := range k {
		f.victims = append(f.victims, others[(first+i)%len(others)])
	}
}

// make creates the proposals for the current view or, if far is set, for the current window.
func (f *filling) make(l *Liar, info *consensus.Info) {
	f.view = info.View
	f.low = info.LowWatermark
	f.left = 4
	f.next = l.w.now
	f.proposals = nil
	first := f.low + 1
	last := f.low + l.Plan.Window
	what := "B41 replica filled with proposals"
	if f.far {
		first = last
		what = "B42 one proposal at the end of the window"
	}
	for _, v := range f.victims {
		for n := first; n <= last; n++ {
			m := &message.PrePrepare{View: f.view, Batch: l.Batch(n, l.h.clock(), l.Group("get k0"))}
			f.proposals = append(f.proposals, Outgoing{To: v, Msg: m})
		}
		l.countLie(what)
	}
}

// Send drops the core's proposals, and its votes if the liar is mute.
func (f *filling) Send(l *Liar, to int, m message.Message) []Outgoing {
	if !f.far {
		switch phaseOf(m) {
		case "propose":
			return nil
		case "prepare", "commit", "checkpoint", "answer", "relay":
			if f.mute {
				return nil
			}
		}
	}
	return f.joining.Send(l, to, m)
}
