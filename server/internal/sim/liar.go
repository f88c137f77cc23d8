package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Behaviour is one way in which a replica lies. The replica runs the real core, and the behaviour changes
// what that core receives and sends. To write one, embed Honest and override some of its methods. Each liar
// has its own instance, which may keep state. State that all liars share belongs in Collusion.
//
// Messages are shared by all receivers, so a behaviour must copy a message before changing it.
type Behaviour interface {
	// Send is called for each message that the core sends, once per receiver. The messages that it returns are
	// sent instead.
	Send(l *Liar, to int, m message.Message) []Outgoing
	// Receive is called for each message that arrives. The core receives the returned messages instead, as if
	// from the same sender.
	Receive(l *Liar, from int, m message.Message) []message.Message
	// Answer is called for each answer to a client. The client receives the returned answers instead.
	Answer(l *Liar, a *Answer) []*Answer
	// Tick is called every 10 ms, before the core's tick, unless the behaviour has asked for a pause.
	Tick(l *Liar)
}

// Outgoing is a message and its receiver.
type Outgoing struct {
	To  int
	Msg message.Message
}

// Honest is the Behaviour that changes nothing.
type Honest struct{}

// Send returns the message unchanged.
func (Honest) Send(_ *Liar, to int, m message.Message) []Outgoing { return []Outgoing{{to, m}} }

// Receive returns the message unchanged.
func (Honest) Receive(_ *Liar, _ int, m message.Message) []message.Message {
	return []message.Message{m}
}

// Answer returns the answer unchanged.
func (Honest) Answer(_ *Liar, a *Answer) []*Answer { return []*Answer{a} }

// Tick does nothing.
func (Honest) Tick(*Liar) {}

// Liar is one lying replica, as its behaviours see it.
type Liar struct {
	*Collusion
	Index   int
	N, F, Q int
	Rand    *rand.Rand // Rand is the liar's own random stream.
	Plan    *Plan

	FromTwin bool // FromTwin reports, during Behaviour.Send, that the sender is the liar's second copy.

	h          *host
	behaviours []Behaviour
	pauses     map[Behaviour]int64 // pauses holds the time at which each behaviour's pause ends.
	pauseEnd   int64               // pauseEnd is the end of the pause that the running Tick has asked for.
	wasted     setOf[uint64]       // wasted is the set of views that the liar led and deliberately wasted.
}

func newLiar(w *world, h *host, names []string) *Liar {
	p := w.plan
	l := &Liar{
		Index: h.id, N: p.N, F: p.F(), Q: protocol.Quorum(p.N), Collusion: w.liars, Plan: p, h: h,
		Rand: rand.New(rand.NewPCG(p.Seed, liarStream<<8|uint64(h.id))), pauses: map[Behaviour]int64{},
	}
	for _, name := range names {
		all := slices.Concat(registry, paceRegistry, timerRegistry, earlyRegistry, readRegistry, keyRegistry)
		i := slices.IndexFunc(all, func(r registered) bool { return r.name == name })
		l.behaviours = append(l.behaviours, all[i].make()...)
	}
	w.liars.Liars = append(w.liars.Liars, l)
	w.liars.replicas |= 1 << h.id
	return l
}

// chain passes x through the liar's behaviours in order, applying f to each value that the previous behaviour
// returned.
func chain[T any](l *Liar, x T, f func(Behaviour, T) []T) []T {
	out := []T{x}
	for _, b := range l.behaviours {
		var next []T
		for _, x := range out {
			next = append(next, f(b, x)...)
		}
		out = next
	}
	return out
}

func (l *Liar) send(h *host, to int, m message.Message) {
	if vc, ok := m.(*message.ViewChange); ok && l.own(m) {
		if l.wasted[vc.NewView-1] {
			return // Sending it would spare the others from waiting for the timeout.
		}
		l.addVersion(vc)
	}
	l.FromTwin = h.twin
	out := chain(l, Outgoing{
		To:  to,
		Msg: m,
	}, func(b Behaviour, o Outgoing) []Outgoing { return b.Send(l, o.To, o.Msg) })
	l.FromTwin = false
	for _, o := range out {
		l.Send(o.To, o.Msg)
	}
}

func (l *Liar) receive(from int, m message.Message) []message.Message {
	l.saw(m)
	return chain(l, m, func(b Behaviour, m message.Message) []message.Message { return b.Receive(l, from, m) })
}

func (l *Liar) answer(a *Answer) []*Answer {
	return chain(l, a, func(b Behaviour, a *Answer) []*Answer { return b.Answer(l, a) })
}

func (l *Liar) tick() {
	for _, b := range l.behaviours {
		if l.w.now >= l.pauses[b] {
			l.pauseEnd = 0
			b.Tick(l)
			l.pauses[b] = l.pauseEnd
		}
	}
}

// pause suspends the calling behaviour's Tick for a random time between low and high microseconds.
func (l *Liar) pause(low, high int64) { l.pauseEnd = l.w.now + between(l.Rand, low, high) }

// Send sends a message directly, bypassing the behaviours. It drops messages to the liar itself and to a
// replica that was added later.
func (l *Liar) Send(to int, m message.Message) {
	if to != l.Index && to >= 0 && to < l.N {
		l.h.trace("lies to %d: %s", to, describe(m))
		l.w.net.send(l.Index, l.w.hosts[to], m)
	}
}

// Broadcast calls Send for each of the initial replicas.
func (l *Liar) Broadcast(m message.Message) {
	for to := range l.N {
		l.Send(to, m)
	}
}

func (l *Liar) view() uint64            { return l.h.core.View() }
func (l *Liar) primary(view uint64) int { return l.w.primaryOf(l.w.latestEpoch(), view) }
func (l *Liar) leads() bool             { return l.primary(l.view()) == l.Index }

// Correct returns the replicas that do not lie, by index.
func (l *Liar) Correct() (list []int) {
	for i := range l.N {
		if !l.Plan.lies(i) {
			list = append(list, i)
		}
	}
	return list
}

// Submit sends a group to a replica's public port, as a client does.
func (l *Liar) Submit(to int, g request.GroupView, src consensus.Source) {
	l.w.after(l.w.randomDelay(l.Plan.Net.Delay), func() { l.w.hosts[to].submit(g, src) })
}

// registered is an entry in the registry: a name, and a function that creates its behaviours.
type registered struct {
	name string
	make func() layers
}

// layers is a stack of behaviours. The first one is the first to see what the core sends.
type layers []Behaviour

const (
	replaysVotes   = "B35 replays votes of earlier epochs"
	losesData      = "B34 " // This is the common prefix of several names.
	rejoinsForEver = "B37 rejoins without end"
	isTwice        = "B38 twins"
)

// registry lists the behaviours by name, apart from those that have a registry and a draw of their own. Each name
// begins with the behaviour's number.
var registry = []registered{
	{"B01 equivocating primary", func() layers { return layers{&equivocating{}} }},
	{"B02 equivocating primary that votes for both", func() layers { return layers{&equivocating{votes: true}} }},
	{"B03 false bodies", func() layers { return layers{&falseBodies{}} }},
	{"B04 withheld bodies", func() layers { return layers{&withheldBodies{}} }},
	{"B05 proposals to one less than a quorum", func() layers { return layers{&lessThanQuorum{}} }},
	{"B06 gaps in numbers", func() layers { return layers{&gaps{skipped: map[uint64]uint64{}}} }},
	{"B07 numbers outside the window", func() layers { return layers{&outside{}} }},
	{"B08 reused numbers", func() layers { return layers{&reusing{}} }},
	{"B09 false requests", func() layers { return layers{&falseRequests{}} }},
	{"B10 repeated requests", func() layers { return layers{&repeating{}} }},
	{"B11 starves one client", func() layers { return layers{&starving{}} }},
	{"B12 slow primary", func() layers { return layers{&slowProposals{}} }},
	{"B13 wrong times", func() layers { return layers{&wrongTimes{}} }},
	{"B14 votes for what nobody proposed", func() layers { return layers{&inventedVotes{}} }},
	{"B15 votes that flip", func() layers { return layers{&flippingVotes{}} }},
	{"B16 votes for huge views and numbers", func() layers { return layers{&farVotes{}} }},
	{"B17 commits without prepares", func() layers { return layers{&earlyVotes{mute: true}} }},
	{"B17 votes without grounds", func() layers { return layers{&earlyVotes{}} }},
	{"B18 silent to some", func() layers { return layers{&silent{}} }},
	{"B19 silent in one phase", func() layers { return layers{&silentPhase{}} }},
	{"B20 view change forgets", func() layers {
		return layers{&resigning{}, &rewriter{what: "B20 view change that forgets", change: forget}}
	}},
	{"B21 view change invents P", func() layers {
		return layers{&resigning{}, &rewriter{what: "B21 view change with an invented P", change: inventP}}
	}},
	{"B22 view change invents Q", func() layers {
		return layers{&resigning{}, &rewriter{what: "B22 view change with an invented Q", change: overfill}}
	}},
	{"B23 view change with P without Q", func() layers {
		return layers{&resigning{}, &rewriter{what: "B23 view change with P without Q", change: uncover, invalid: true}}
	}},
	{"B24 two view changes for one view", func() layers {
		return layers{&resigning{}, &rewriter{what: "B24 second view change for a view", change: forgetOrInvent, half: true}}
	}},
	{"B25 forged certificates", func() layers {
		r := &rewriter{what: "B25 view change with a forged certificate", change: forgeCertificate, invalid: true}
		return layers{&resigning{}, r, &forger{}}
	}},
	{"B26 abdicates repeatedly", func() layers { return layers{&abdicating{}} }},
	{"B26 asks for each next view", func() layers { return layers{&abdicating{all: true}} }},
	{"B26 asks for far views", func() layers { return layers{&farViewChanges{}} }},
	{"B27 bad new views", func() layers { return layers{&resigning{}, &badNewViews{}} }},
	{"B28 two new views", func() layers { return layers{&resigning{}, &twoNewViews{}} }},
	{"B29 new view without its view changes", func() layers { return layers{&resigning{}, &unservedNewViews{}} }},
	{"B30 false checkpoint votes", func() layers { return layers{&falseCheckpoints{}} }},
	{"B31 false state", func() layers { return layers{&falseState{}, &falseHistory{}} }},
	{"B31 state that never ends", func() layers { return layers{&endlessState{endless: map[int]uint64{}}} }},
	{"B32 false statements", func() layers { return layers{&falseStatements{}} }},
	{"B33 false replies", func() layers { return layers{&falseReplies{}} }},
	{"B34 data lost, claims to be new", func() layers { return layers{&amnesia{kind: Crash, deaf: true}} }},
	{"B34 data lost, restarts empty", func() layers { return layers{&amnesia{kind: Crash}} }},
	{"B34 lost tail", func() layers { return layers{&amnesia{kind: LostTail}} }},
	{"B34 lost tail, ignores the others", func() layers { return layers{&amnesia{kind: LostTail, deaf: true}} }},
	{"B34 old backup", func() layers { return layers{&amnesia{kind: OldBackup}} }},
	{"B34 old backup, ignores the others", func() layers { return layers{&amnesia{kind: OldBackup, deaf: true}} }},
	{replaysVotes, func() layers { return layers{&replaying{}} }},
	{"B36 false status", func() layers { return layers{&falseStatus{}} }},
	{"B36 floods of queries", func() layers { return layers{&queryFlood{}} }},
	{rejoinsForEver, func() layers { return layers{&rejoining{}} }},
	{"B39 client that lies", func() layers { return layers{&badClient{}} }},
	{"B40 colluding primaries", func() layers { return layers{&wasting{}} }},
	{"B41 fills replicas with proposals", func() layers { return layers{&filling{}} }},
	{"B42 one proposal at the end of the window", func() layers { return layers{&filling{far: true}} }},
	{"B43 colluding primaries fill replicas", func() layers { return layers{&filling{all: true}} }},
	{"B44 relays requests that it never proposes", func() layers { return layers{&relaying{}} }},
	{"B45 floods one replica with expensive queries", func() layers { return layers{&expensiveQueries{}} }},
	{"B46 another client's name with its own key", func() layers { return layers{&impostor{}} }},
	{isTwice, func() layers { return layers{&twice{}} }}, // This must be last, because drawLiars leaves it to drawTwins.
}
