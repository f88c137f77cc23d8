package sim

import (
	"math"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/message"
)

const (
	dawdles  = "B51 delays proposals or requests, and answers probes"
	slanders = "B48 accuses every primary"
	shields  = "B49 pretends to be far away"
	wildPace = "B50 false probes"
)

// paceRegistry lists the behaviours that only drawRace chooses.
var paceRegistry = []registered{
	{dawdles, func() layers { return layers{&dawdling{}} }},
	{slanders, func() layers { return layers{&slandering{}} }},
	{shields, func() layers { return layers{&shielding{}} }},
	{wildPace, func() layers { return layers{&falsePace{}} }},
}

// dawdling is the primary in a race. It answers probes immediately, but delays either its proposals or the
// requests that backups relay. (B51)
type dawdling struct{ Honest }

func (dawdling) Send(l *Liar, to int, m message.Message) []Outgoing {
	if _, ok := m.(*message.PrePrepare); !ok || l.Plan.Race.Kind != LateProposals {
		return []Outgoing{{to, m}}
	}
	l.countLie("B51 proposal delayed")
	l.w.after(l.w.raceDelay(), func() { l.Send(to, m) })
	return nil
}

func (dawdling) Receive(l *Liar, from int, m message.Message) []message.Message {
	if _, ok := m.(*message.Relay); !ok || l.Plan.Race.Kind != LateRequests {
		return []message.Message{m}
	}
	l.countLie("B51 request delayed")
	l.h.later(l.w.raceDelay(), func() { l.h.accept(from, m) })
	return nil
}

// Tick asks the backups to watch a decoy, which the liar orders promptly. A request to rejoin with a wrong incarnation
// has no effect, and needs no client's key.
func (dawdling) Tick(l *Liar) {
	if l.Plan.Race.Kind == LateRequests && l.leads() && l.w.raceDelay() > 0 {
		g := l.rejoinGroup(99, uint64(l.w.now))
		l.Broadcast(&message.Relay{Group: g, Watch: true})
		l.h.accept(1, &message.Relay{Group: g})
		l.pause(5*tick, 50*tick)
	}
}

// slandering accuses every primary, and claims that there is no delay between the backups. (B48)
type slandering struct{ Honest }

func (slandering) Send(l *Liar, to int, m message.Message) []Outgoing {
	if p, ok := m.(*message.Pace); ok {
		lie := *p
		lie.Slow, lie.Reach = true, 1
		l.countLie("B48 accusation")
		m = &lie
	}
	return []Outgoing{{to, m}}
}

// shielding accuses no primary, answers probes late, and reports that the backups are far apart. (B49)
type shielding struct{ Honest }

func (shielding) Send(l *Liar, to int, m message.Message) []Outgoing {
	p, ok := m.(*message.Pace)
	if !ok || l.leads() {
		return []Outgoing{{to, m}}
	}
	lie := *p
	lie.Slow, lie.Reach = false, math.MaxUint64
	l.countLie("B49 late answer")
	l.w.after(l.timeout()/2, func() { l.Send(to, &lie) })
	return nil
}

// falsePace puts extreme values into its probes and stamps, and asks for trials all the time. (B50)
type falsePace struct{ Honest }

func (falsePace) Send(l *Liar, to int, m message.Message) []Outgoing {
	wild := func(x uint64) uint64 { return pick(l.Rand, x, x, 0, 1, x+1, math.MaxUint64, l.Rand.Uint64()) }
	switch x := m.(type) {
	case *message.Pace:
		lie := *x
		lie.View, lie.Reach, lie.Proposed, lie.Slow = wild(x.View), wild(x.Reach), wild(x.Proposed), l.Rand.IntN(2) == 0
		lie.Ask, lie.Echo, lie.Trial = wild(x.Ask), wild(x.Echo), pick[uint32](l.Rand, x.Trial, 1, message.MaxPadding)
		lie.Sending = uint32(wild(0))
		l.countLie("B50 false probe")
		m = &lie
	case *message.Status:
		lie := *x
		lie.Stamp, lie.Echo = wild(x.Stamp), wild(x.Echo)
		lie.WallUS = int64(lie.Stamp)
		m = &lie
	}
	return []Outgoing{{to, m}}
}

func (l *Liar) rejoinGroup(incarnation uint32, nonce uint64) request.GroupView {
	r := request.Rejoin{Replica: l.Index, Incarnation: incarnation, Nonce: nonce}
	return must(r.Group(l.w.keys.groupSigner(l.w.keys.replica(l.Index))))
}
