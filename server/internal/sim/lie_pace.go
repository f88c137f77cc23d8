package sim

import (
	"math"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	dawdles  = "B51 delays only its proposals"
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

// dawdling is the primary in a race. It votes promptly, but delays its proposals. (B51)
type dawdling struct{ Honest }

func (dawdling) Send(l *Liar, to int, m message.Message) []Outgoing {
	if _, ok := m.(*message.PrePrepare); !ok {
		return []Outgoing{{to, m}}
	}
	l.countLie("B51 proposal delayed")
	l.w.after(l.w.raceDelay(), func() { l.Send(to, m) })
	return nil
}

// slandering accuses every primary, and claims that there is no delay between the backups. (B48)
type slandering struct{ Honest }

func (slandering) Send(l *Liar, to int, m message.Message) []Outgoing {
	if p, ok := m.(*message.Pace); ok {
		lie := *p
		lie.Slow = true
		lie.Reach = 1
		l.countLie("B48 accusation")
		m = &lie
	}
	return []Outgoing{{to, m}}
}

// shielding accuses no primary, answers trials late, and reports that the backups are far apart. (B49)
type shielding struct{ Honest }

func (shielding) Send(l *Liar, to int, m message.Message) []Outgoing {
	p, ok := m.(*message.Pace)
	if !ok || l.leads() {
		return []Outgoing{{to, m}}
	}
	lie := *p
	lie.Slow = false
	lie.Reach = math.MaxUint64
	l.countLie("B49 late answer")
	l.w.after(l.timeout()/2, func() { l.Send(to, &lie) })
	return nil
}

// falsePace puts extreme values into its Pace messages and stamps, and asks for trials all the time. (B50)
type falsePace struct{ Honest }

func (falsePace) Send(l *Liar, to int, m message.Message) []Outgoing {
	wild := func(x uint64) uint64 { return pick(l.Rand, x, x, 0, 1, x+1, math.MaxUint64, l.Rand.Uint64()) }

	switch x := m.(type) {
	case *message.Pace:
		lie := *x
		lie.View = wild(x.View)
		lie.Reach = wild(x.Reach)
		lie.Slow = l.Rand.IntN(2) == 0
		lie.Ask = wild(x.Ask)
		lie.Echo = wild(x.Echo)
		lie.Trial = pick[uint32](l.Rand, x.Trial, 1, message.MaxPadding)
		lie.Sending = uint32(wild(0))
		l.countLie("B50 false probe")
		m = &lie
	case *message.Status:
		lie := *x
		lie.Stamp = wild(x.Stamp)
		lie.Echo = wild(x.Echo)
		lie.WallUS = int64(lie.Stamp)
		m = &lie
	}
	return []Outgoing{{to, m}}
}
