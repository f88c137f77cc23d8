package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file contains the behaviours that are aimed at the early commit (protocol.md section 15).

const (
	deniesPrepares   = "B70 completes an early commit and denies it"
	promotesRival    = "B71 completes an early commit and promotes a rival"
	abusesPatience   = "B72 prepares to some while Commits are postponed"
	displacesNewView = "B73 displaces its new view"
)

// earlyRegistry lists the behaviours that only drawEarlyCommit chooses.
var earlyRegistry = []registered{
	{deniesPrepares, func() layers {
		return layers{&ambushing{}, &rewriter{what: "B70 view change that denies Prepares", change: denyAll}}
	}},
	{promotesRival, func() layers {
		return layers{&ambushing{rival: true}, &rewriter{what: "B71 view change for a rival", change: promoteRival}}
	}},
	{abusesPatience, func() layers { return layers{&partialPrepares{}} }},
	{displacesNewView, func() layers { return layers{&resigning{}, &displacedNewViews{}} }},
}

// earlyStream is the random stream of drawEarlyCommit.
const earlyStream = 311

// drawEarlyCommit varies the plans that allow the early commit. All liars get the same behaviour, because an early
// commit needs every one of them.
func drawEarlyCommit(p *Plan) {
	if !p.allowsEarlyCommit() || p.Race.Kind != NoRace || p.Strain != NoStrain {
		return
	}
	r := rand.New(rand.NewPCG(p.Seed, earlyStream))
	if r.IntN(2) == 0 {
		name := pick(r, earlyRegistry...).name
		for i := range p.Liars {
			p.Liars[i].Behaviours = append(p.Liars[i].Behaviours, name)
		}
	}
	p.raisesRules = p.Members.Changes > 0 && r.IntN(2) == 0
}

// An ambush ends a view just after one correct replica, the committer, has committed a batch that no other correct
// replica has prepared. The correct replicas form a quorum, so lies alone cannot bring this about. An ambush therefore
// also loses messages, which it may do only until the faults end.
type ambush struct {
	w     *world
	rnd   *rand.Rand
	until int64 // until is the time at which the ambush is given up.

	// planting is set if the ambush must first leave a rival batch with one correct replica, the holder. That takes a
	// view of its own, after which the sequence number is free again.
	planting bool
	rival    crypto.Digest

	target            slot // target is the proposal that sprang the ambush. Its n is 0 until then.
	holder, committer int  // holder and committer are -1 until they are chosen.
}

// drops reports whether the ambush loses a message. a may be nil.
func (a *ambush) drops(from, to int, m message.Message) bool {
	if a == nil || a.w.now >= a.until {
		return false
	}
	if x, ok := m.(*message.PrePrepare); ok && x.Batch != nil &&
		(a.target.n == 0 || (a.planting && x.View > a.target.view)) {
		a.spring(from, x)
	}
	if a.target.n == 0 {
		return false
	}
	excluded := to != a.committer && !a.w.plan.lies(to)
	switch m := m.(type) {
	case *message.PrePrepare:
		return a.planting && to != a.holder
	case *message.Committed:
		return excluded
	case *message.ViewChange:
		return m.NewView == a.target.view+1 && int(m.Replica) == a.committer && to == a.nextPrimary()
	}
	v, ok := voteIn(m)
	return ok && excluded && v.View == a.target.view && v.N >= a.target.n
}

func (a *ambush) nextPrimary() int { return a.w.primaryOf(a.w.latestEpoch(), a.target.view+1) }

// spring targets a proposal, and chooses its holder or its committer.
func (a *ambush) spring(primary int, m *message.PrePrepare) {
	w := a.w
	p := a.w.plan
	a.planting = a.planting && a.target.n == 0
	a.target = slot{view: m.View, n: m.Batch.Header.N}
	other := pick(a.rnd, slices.DeleteFunc(w.members(w.latestEpoch()), func(i int) bool {
		return p.lies(i) || i == a.holder || i == a.nextPrimary()
	})...)
	switch {
	case !a.planting:
		a.committer = other
	case p.lies(primary):
		a.holder = other
		a.rival = m.Batch.Digest
	default:
		a.holder = primary
		a.rival = m.Batch.Digest
	}
	w.trace.line(w, "ambush at batch %d in view %d: holder %d, committer %d", a.target.n, m.View, a.holder, a.committer)
	a.endView(w.hosts[primary])
}

// endView has the primary hand over once the rival has had time to arrive, or the target is committed.
func (a *ambush) endView(primary *host) {
	w := a.w
	w.after(w.plan.Net.Delay+w.plan.Net.Jitter, func() {
		switch _, committed := w.check.committed[a.target.n]; {
		case w.now >= a.until:
		case a.planting || committed:
			primary.beginFault(&Fault{Kind: Drain})
		default:
			a.endView(primary)
		}
	})
}

// ambushing lays one ambush after another. (B70, B71)
type ambushing struct {
	Honest
	rival bool
}

func (b *ambushing) Tick(l *Liar) {
	if l.ambush == nil || l.w.now >= l.ambush.until+l.timeout() {
		l.ambush = &ambush{
			w: l.w, rnd: l.Rand, until: min(l.w.now+2*l.timeout(), l.Plan.End), planting: b.rival, holder: -1, committer: -1,
		}
	}
}

// denyAll claims to have accepted nothing.
func denyAll(_ *Liar, m *message.ViewChange) {
	m.P = nil
	m.Q = nil
}

// promoteRival claims to have accepted the ambush's rival batch in place of the committed one. Together with the
// holder, f liars make it satisfy condition A2. In half of the views they also claim to have prepared it, in the view
// in which it was planted, so that it is the only candidate in P.
func promoteRival(l *Liar, m *message.ViewChange) {
	denyAll(l, m)
	a := l.ambush
	if a == nil || a.planting || a.target.n <= m.H || m.NewView < 2 {
		return
	}
	m.Q = []message.PQ{{N: a.target.n, Digest: a.rival, View: m.NewView - 1}}
	if a.rival[0]%2 == 0 {
		m.P = []message.PQ{{N: a.target.n, Digest: a.rival, View: m.NewView - 2}}
	}
}

// partialPrepares claims to be patient, and sends no Commits. For some batches, only a few replicas get its Prepare,
// and it then replaces that vote with one for the next view, while their Commits are still postponed. (B72)
type partialPrepares struct{ Honest }

func (*partialPrepares) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch m := m.(type) {
	case *message.Status:
		s := *m
		s.Patient = true
		return []Outgoing{{to, &s}}
	case *message.Commit, *message.Committed:
		return nil
	case *message.Prepare:
		switch lot := l.invented(m.N); { // All liars choose the same batches and receivers.
		case lot[0]%4 > 0:
		case lot[1+to%16]%2 == 0:
			l.countLie("B72 Prepare withheld")
			return nil
		default:
			l.countLie("B72 Prepare taken back")
			return []Outgoing{{to, m}, {to, &message.Prepare{View: m.View + 1, N: m.N, Digest: lot}}}
		}
	}
	return []Outgoing{{to, m}}
}

// displacedNewViews tries to have two new views recorded for one view. While the first is being synced, it sends an
// invalid one for its next turn, and then a second valid one. (B73)
type displacedNewViews struct {
	translator
	sequels map[*message.NewView][]message.Message
}

func (d *displacedNewViews) Send(l *Liar, to int, m message.Message) []Outgoing {
	out := []Outgoing{{to, m}}
	if first, ok := m.(*message.NewView); ok && l.own(m) && l.primary(first.View) == l.Index {
		for _, x := range cached(&d.sequels, first, func() []message.Message { return l.displace(first) }) {
			out = append(out, Outgoing{To: to, Msg: x})
		}
	}
	return out
}

// displace returns the messages that would replace one of the liar's new views with another, or nil if there is none.
func (l *Liar) displace(first *message.NewView) []message.Message {
	second := l.anotherNewView(first)
	if second == nil {
		return nil
	}
	later := *first
	later.View += uint64(len(l.w.members(l.w.latestEpoch())))
	l.Sign(&later)
	l.countLie("B73 displaced new view")
	list := []message.Message{&later, second}
	for _, vc := range l.named(second) {
		list = append(list, vc)
	}
	return list
}
