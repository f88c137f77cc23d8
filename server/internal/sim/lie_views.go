package sim

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Collusion.versions holds every version of every view change that the liars have made, so that new views can
// refer to any of them and other replicas can fetch them.

// addVersion records a view change of a liar.
func (c *Collusion) addVersion(m *message.ViewChange) { c.versions[m.Digest(clusterID)] = m }

// forge returns a changed and signed copy of a liar's view change.
func (l *Liar) forge(m *message.ViewChange, change func(*Liar, *message.ViewChange)) *message.ViewChange {
	x := *m
	x.P = slices.Clone(m.P)
	x.Q = slices.Clone(m.Q)
	x.Certificate.Votes = slices.Clone(m.Certificate.Votes)
	change(l, &x)
	l.Sign(&x)
	l.addVersion(m)
	l.addVersion(&x)
	return &x
}

// serveVersion answers a peer's query for a version of a liar's view change. It returns any other message
// unchanged, to be passed to the core.
func (l *Liar) serveVersion(from int, m message.Message) []message.Message {
	if f, ok := m.(*message.FetchViewChange); ok {
		if vc := l.versions[f.Ref.Digest]; vc != nil {
			l.Send(from, vc)
			return nil
		}
	}
	return []message.Message{m}
}

// named returns the view changes that a new view names. It returns nil if the liars do not know all of them.
func (l *Liar) named(m *message.NewView) (set []*message.ViewChange) {
	for _, ref := range m.ViewChanges {
		vc := l.versions[ref.Digest]
		if x := l.w.verifier.changes[ref.Digest]; vc == nil && l.seen[x] {
			vc = x
		}
		if vc == nil {
			return nil
		}
		set = append(set, vc)
	}
	return set
}

// own reports whether the liar signed a ViewChange or a NewView.
func (l *Liar) own(m message.Message) bool {
	switch m.(type) {
	case *message.ViewChange, *message.NewView:
		return !relayed(l.Index, m)
	}
	return false
}

// translator translates new views between the core, which knows only the view changes that it made, and the
// other replicas, which know the forged ones. Without it, the core could not verify a new view that refers to
// a forged view change, and would stop taking part.
type translator struct {
	Honest
	genuine map[uint64]*message.ViewChange        // genuine holds the core's view changes, by view.
	theirs  map[*message.NewView]*message.NewView // theirs maps a translated new view to its original.
}

// Send records the view changes that the core made. If the core forwards a translated new view, Send returns the
// original instead.
func (t *translator) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch x := m.(type) {
	case *message.ViewChange:
		if l.own(m) {
			cached(&t.genuine, x.NewView, func() *message.ViewChange { return x })
		}
	case *message.NewView:
		m = cmp.Or(t.theirs[x], x)
	}
	return []Outgoing{{to, m}}
}

// Receive serves versions of view changes, and translates new views.
func (t *translator) Receive(l *Liar, from int, m message.Message) []message.Message {
	if x, ok := m.(*message.NewView); ok {
		m = t.toCore(l, x)
	}
	return l.serveVersion(from, m)
}

// toCore translates another replica's new view for the core, so that it refers to the liar's genuine view change.
func (t *translator) toCore(l *Liar, m *message.NewView) *message.NewView {
	genuine := t.genuine[m.View]
	i := slices.IndexFunc(m.ViewChanges, func(r message.ViewChangeRef) bool { return int(r.Replica) == l.Index })
	if i < 0 || genuine == nil || l.own(m) {
		return m
	}

	digest := genuine.Digest(clusterID)
	set := l.named(m)
	if set == nil || m.ViewChanges[i].Digest == digest {
		return m
	}

	set[i] = genuine
	d := decide(l.Plan, set)
	if !d.ok {
		return m
	}

	x := *m // The copy need not be signed again, because the core does not verify signatures.
	x.ViewChanges = slices.Clone(m.ViewChanges)
	x.ViewChanges[i].Digest = digest
	x.DecisionDigest = d.digest()
	cached(&t.theirs, &x, func() *message.NewView { return m })
	return &x
}

// askForView sends all others a view change that claims nothing.
func (l *Liar) askForView(view uint64) {
	m := l.ViewChange(l.Index, view)
	l.addVersion(m)
	l.Broadcast(m)
}

// joining asks for a new view whenever another replica does, with a view change that claims nothing. One
// correct replica that suspects its primary is then enough to move all the others, and the liar becomes
// primary again.
type joining struct {
	translator
	asked uint64
}

func (j *joining) Receive(l *Liar, from int, m message.Message) []message.Message {
	if p, ok := m.(*message.Pace); ok && p.Slow && !l.Plan.lies(from) {
		l.Broadcast(&message.Pace{View: p.View, Slow: true})
	}
	vc, ok := m.(*message.ViewChange)
	if ok && vc.NewView > max(l.view(), j.asked) && vc.NewView <= l.view()+uint64(l.N) {
		j.asked = vc.NewView
		l.countLie("view change to join another replica")
		l.askForView(vc.NewView)
	}
	return j.translator.Receive(l, from, m)
}

// abdicating gives up each view that it leads, as soon as any replica asks for that view. If all is set, it
// gives up the views of other primaries too. (B26)
type abdicating struct {
	translator
	all   bool
	asked uint64
}

// Receive gives up the view that another replica asks for.
func (a *abdicating) Receive(l *Liar, from int, m message.Message) []message.Message {
	if vc, ok := m.(*message.ViewChange); ok {
		a.giveUp(l, vc.NewView)
	}
	return a.translator.Receive(l, from, m)
}

// Tick gives up the current view, except that it keeps view 0 for a while.
func (a *abdicating) Tick(l *Liar) {
	l.forceViewChanges()
	if v := l.view(); v > 0 || l.w.now > 2*l.timeout() {
		a.giveUp(l, v)
	}
}

func (a *abdicating) giveUp(l *Liar, view uint64) {
	own := l.primary(view) == l.Index
	if (!a.all && !own) || view < max(l.view(), a.asked) || view > l.view()+uint64(l.N) {
		return
	}
	a.asked = view + 1
	if own {
		l.countLie("B26 abdication")
	} else {
		l.countLie("B26 view change in another replica's view")
	}
	l.askForView(view + 1)
}

// farViewChanges asks for views that no cluster will ever reach, and sometimes for one of the next few views. (B26)
type farViewChanges struct{ Honest }

func (f *farViewChanges) Tick(l *Liar) {
	l.forceViewChanges()
	l.pause(1, 4*l.timeout())
	view := l.view() + 1 + l.Rand.Uint64N(4)
	switch l.Rand.IntN(8) {
	case 0:
		view = ^uint64(0) - l.Rand.Uint64N(2)
	case 1, 2, 3:
		view += 1 << 40
	}
	l.countLie("B26 view change for a far view")
	m := l.ViewChange(l.Index, view)
	if l.Rand.IntN(4) == 0 {
		l.Send(l.Rand.IntN(l.N), m)
	} else {
		l.Broadcast(m)
	}
}
