package sim

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// rejoining keeps asking for a new incarnation of the liar, so that new epochs keep beginning. (B37)
type rejoining struct {
	Honest
	count uint64
}

func (j *rejoining) Tick(l *Liar) {
	l.pause(1, l.timeout()/4)
	_, now := l.envelope(message.ReplicaID(l.Index))
	j.count++
	r := request.Rejoin{Replica: l.Index, Incarnation: now + 1, Nonce: j.count<<8 | uint64(l.Index)}
	if l.Rand.IntN(8) == 0 {
		r.Replica = l.Rand.IntN(l.N) // Ask on behalf of another replica, whose key the liar lacks.
	}
	g := must(r.Group(l.w.keys.groupSigner(l.w.keys.replica(l.Index))))
	l.countLie("B37 request to rejoin")
	for to := range l.N {
		l.Send(to, &message.Relay{Group: g, Watch: true})
	}
}

// replaying sends votes of earlier epochs, its own and those of others, as if they were new. (B35)
type replaying struct {
	rejoining // Without rejoining, there might never be a second epoch.
	old       []message.Message
	epochs    []uint64
}

// maxReplayed is the maximum number of messages that replaying remembers.
const maxReplayed = 256

func (p *replaying) Send(l *Liar, to int, m message.Message) []Outgoing {
	p.remember(l, m)
	return []Outgoing{{to, m}}
}

func (p *replaying) Receive(l *Liar, _ int, m message.Message) []message.Message {
	p.remember(l, m)
	return []message.Message{m}
}

func (p *replaying) remember(l *Liar, m message.Message) {
	switch m.(type) {
	case *message.ViewChange, *message.NewView, *message.Checkpoint, *message.Prepare, *message.Commit:
		if len(p.old) < maxReplayed {
			p.old = append(p.old, m)
			p.epochs = append(p.epochs, l.h.core.Epoch())
		} else if i := l.Rand.IntN(4 * maxReplayed); i < maxReplayed {
			p.old[i] = m
			p.epochs[i] = l.h.core.Epoch()
		}
	}
}

func (p *replaying) Tick(l *Liar) {
	p.rejoining.Tick(l)
	for i, m := range p.old {
		if p.epochs[i] < l.h.core.Epoch() && l.Rand.IntN(16) == 0 {
			l.countLie("B35 vote of an earlier epoch")
			l.Send(l.Rand.IntN(l.N), m)
		}
	}
}
