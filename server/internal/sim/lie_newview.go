package sim

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// badNewViews sends invalid new views, both in place of the core's and unprompted. The unprompted ones go to
// all replicas or to one victim. If there is a victim, the liar stops voting when the faults end, so that the
// victim's votes are needed. (B27)
type badNewViews struct {
	translator
	made      map[*message.NewView]*message.NewView
	lastTwist int
	victim    int // victim is the victim's index plus one, or zero if there is none.
}

func (b *badNewViews) Send(l *Liar, to int, m message.Message) []Outgoing {
	if _, votes := voteIn(m); votes && b.victim > 0 && l.w.now > l.Plan.End {
		return nil
	}
	if x, ok := m.(*message.NewView); ok && l.own(m) {
		m = b.twist(l, x)
	}
	return []Outgoing{{to, m}}
}

// twist returns an invalid version of a valid new view. It cycles through the entries of twists.
func (b *badNewViews) twist(l *Liar, m *message.NewView) *message.NewView {
	if b.made == nil {
		b.lastTwist = l.Rand.IntN(len(twists))
	}
	return cached(&b.made, m, func() *message.NewView {
		set := l.named(m)
		if set == nil {
			return m
		}
		for {
			b.lastTwist = (b.lastTwist + 1) % len(twists)
			v := &draft{set: slices.Clone(set), decision: decide(l.Plan, set)}
			if x := &twists[b.lastTwist]; x.change(l, v) {
				l.wasted.add(m.View)
				l.countLie("B27 new view with " + x.what)
				return l.NewView(m.View, v.set, v.digest())
			}
		}
	})
}

// Tick sends an unprompted new view, based on the view changes of the most recent one. It is for a later
// view, which may belong to the liar or to another replica.
func (b *badNewViews) Tick(l *Liar) {
	last := len(l.NewViews) - 1
	if last < 0 {
		return
	}
	l.pause(1, 4*l.timeout())
	others := l.Correct()
	if l.Plan.Seed%2 == 0 {
		b.victim = 1 + others[l.Plan.Seed/2%uint64(len(others))]
	}
	m := *l.NewViews[last]
	for m.View = l.view() + 1; l.primary(m.View) != l.Index; {
		m.View++
	}
	if l.Rand.IntN(4) == 0 {
		m.View += uint64(l.N) << 40
	}
	m.Replica = message.ReplicaID(l.Index)
	if l.Rand.IntN(4) == 0 {
		m.View++ // Pick a view that another replica leads.
	}
	l.Sign(&m)
	l.countLie("B27 new view without a reason")
	if b.victim == 0 {
		l.Broadcast(&m)
	} else {
		l.Send(b.victim-1, &m)
	}
}

// draft is the content of a new view before it is signed.
type draft struct {
	set []*message.ViewChange
	*decision
}

// twists lists the ways to make a new view invalid. change returns false if it cannot be applied to the draft.
var twists = []struct {
	what   string
	change func(l *Liar, v *draft) bool
}{
	{"a view change too few", func(l *Liar, v *draft) bool {
		v.set = v.set[:l.Q-1]
		v.decision = decide(l.Plan, v.set)
		return true
	}},
	{"a sender twice", func(l *Liar, v *draft) bool {
		i := 1 + l.Rand.IntN(len(v.set)-1)
		v.set[i] = v.set[i-1]
		return true
	}},
	{"a sender that is no member", func(l *Liar, v *draft) bool {
		v.set = append(v.set, &message.ViewChange{Replica: message.ReplicaID(l.N + l.Rand.IntN(60))})
		return true
	}},
	{"a view change for another view", func(l *Liar, v *draft) bool {
		i := l.ownIn(v.set)
		if i >= 0 {
			v.set[i] = l.forge(v.set[i], func(_ *Liar, vc *message.ViewChange) { vc.NewView++ })
			v.decision = decide(l.Plan, v.set)
		}
		return i >= 0
	}},
	{"a decision of nothing", func(l *Liar, v *draft) bool {
		v.decision = &decision{state: l.invented(v.h)}
		return true
	}},
	{"another batch", func(l *Liar, v *draft) bool {
		if len(v.chosen) > 0 {
			i := l.Rand.IntN(len(v.chosen))
			v.chosen[i].digest = l.invented(v.h + 1 + uint64(i))
		}
		return len(v.chosen) > 0
	}},
	{"a null batch that was not decided so", func(l *Liar, v *draft) bool {
		if len(v.chosen) > 0 {
			x := &v.chosen[l.Rand.IntN(len(v.chosen))]
			x.null = !x.null
		}
		return len(v.chosen) > 0
	}},
	{"a top too high", func(l *Liar, v *draft) bool {
		n := v.h + 1 + uint64(len(v.chosen))
		v.chosen = append(v.chosen, choice{digest: l.w.nullDigest(n), null: true})
		return true
	}},
	{"a top too low", func(_ *Liar, v *draft) bool {
		k := len(v.chosen)
		v.chosen = v.chosen[:max(k-1, 0)]
		return k > 0
	}},
	{"null batches dropped at the top", func(l *Liar, v *draft) bool {
		k := len(v.chosen)
		for k > 0 && v.chosen[k-1].digest == l.w.nullDigest(v.h+uint64(k)) {
			k--
		}
		dropped := k < len(v.chosen)
		v.chosen = v.chosen[:k]
		return dropped
	}},
	{"a lower checkpoint", func(l *Liar, v *draft) bool {
		v.h -= min(v.h, l.Plan.Interval)
		v.state = crypto.Digest{}
		return v.h > 0
	}},
}

// ownIn returns the index of the liar's own view change in a set, or -1.
func (l *Liar) ownIn(set []*message.ViewChange) int {
	return slices.IndexFunc(set, func(vc *message.ViewChange) bool { return l.own(vc) })
}

// twoNewViews sends one new view to half of the other replicas, and a second one, based on different view changes,
// to the rest. Both are valid. (B28)
type twoNewViews struct {
	translator
	sent map[*message.NewView]*newViewPair
}

// newViewPair holds two new views for one view. The second is nil until release has sent them.
type newViewPair struct {
	views [2]*message.NewView
	which uint64 // which has a bit for each replica that gets the second new view.
}

// Send holds a new view back until more view changes have arrived.
func (t *twoNewViews) Send(l *Liar, to int, m message.Message) []Outgoing {
	nv, ok := m.(*message.NewView)
	if !ok || !l.own(m) {
		return []Outgoing{{to, m}}
	}
	x := cached(&t.sent, nv, func() *newViewPair {
		x := &newViewPair{views: [2]*message.NewView{nv}, which: l.Rand.Uint64()}
		l.w.after(int64(l.Plan.Timeout)/4*tick, func() { x.release(l) })
		return x
	})
	if x.views[1] == nil {
		return nil
	}
	return []Outgoing{{to, x.views[x.which>>to&1]}}
}

// release creates the second new view, with a different decision if possible, and sends both.
func (x *newViewPair) release(l *Liar) {
	first := x.views[0]
	x.views[1] = first
	// A change of members may have given the view to a correct replica, whose key the liars lack.
	for i := 0; i < 4 && l.w.primaryOf(l.w.latestEpoch(), first.View) == int(first.Replica); i++ {
		nv := l.anotherNewView(first)
		if nv == nil {
			break
		}
		x.views[1] = nv
		if nv.DecisionDigest != first.DecisionDigest {
			l.countLie("B28 second new view with another decision")
			break
		}
	}
	if x.views[1] != first {
		l.countLie("B28 second new view for a view")
	}
	for to := range l.N {
		l.Send(to, x.views[x.which>>to&1])
	}
}

// anotherNewView returns a valid alternative to one of the liar's new views, or nil. The alternative refers
// to different versions of the liars' view changes, and to as many view changes as possible that m does not
// use.
func (l *Liar) anotherNewView(m *message.NewView) *message.NewView {
	set := l.named(m)
	own := l.ownIn(set)
	if own < 0 {
		return nil
	}
	change := pick(l.Rand, forget, inventP, inventQ)
	second := []*message.ViewChange{l.forge(set[own], change)}
	for _, unnamed := range []bool{true, false} {
		for _, vc := range l.ViewChangesFor(m.View) {
			if l.own(vc) || slices.Contains(set, vc) == unnamed || len(second) == l.Q {
				continue
			}
			if l.Plan.lies(int(vc.Replica)) {
				vc = l.forge(vc, change)
			}
			second = append(second, vc)
		}
	}
	slices.SortFunc(second, func(a, b *message.ViewChange) int { return cmp.Compare(a.Replica, b.Replica) })
	d := decide(l.Plan, second)
	if !d.ok || len(second) < l.Q {
		return nil
	}
	return l.NewView(m.View, second, d.digest())
}

// unservedNewViews sends new views that refer to view changes that nobody can fetch. (B29)
type unservedNewViews struct {
	Honest
	made map[*message.NewView]*message.NewView
}

// Send either makes a new view refer to a view change that does not exist, or withholds the liar's own view
// change, to which a valid new view refers.
func (u *unservedNewViews) Send(l *Liar, to int, m message.Message) []Outgoing {
	if l.own(m) {
		switch x := m.(type) {
		case *message.ViewChange:
			if l.withholdsOwn(x.NewView) {
				return nil
			}
		case *message.NewView:
			l.wasted.add(x.View)
			l.countLie("B29 new view with an unavailable view change")
			if !l.withholdsOwn(x.View) {
				m = cached(&u.made, x, func() *message.NewView {
					nv := *x
					nv.ViewChanges = slices.Clone(x.ViewChanges)
					nv.ViewChanges[l.Rand.IntN(len(nv.ViewChanges))].Digest = l.invented(x.View)
					l.Sign(&nv)
					return &nv
				})
			}
		}
	}
	return []Outgoing{{to, m}}
}

// withholdsOwn reports whether the liar withholds its own view change for a view. It does so for every second
// view that it leads.
func (l *Liar) withholdsOwn(view uint64) bool {
	return l.primary(view) == l.Index && view/uint64(l.N)%2 == 0
}

func (u *unservedNewViews) Receive(l *Liar, _ int, m message.Message) []message.Message {
	if _, ok := m.(*message.FetchViewChange); ok {
		l.countLie("B29 view change not served")
		return nil
	}
	return []message.Message{m}
}
