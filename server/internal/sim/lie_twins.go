package sim

import "github.com/pbft-go/pbft/internal/protocol/message"

// twice runs two copies of one replica, with the same keys but separate cores and states. The other replicas
// are split between the two copies, and the split changes from time to time. (B38)
type twice struct {
	Honest
	second *host
	parts  uint64 // parts has a bit for each replica that talks to the second copy.
}

// Tick starts the second copy if necessary, and draws a new split.
func (s *twice) Tick(l *Liar) {
	if s.second == nil {
		s.second = newHost(l.w, l.Index)
		s.second.liar = l
		s.second.twin = true
		s.second.name += "'"
		s.second.start(false)
	}
	s.parts = l.Rand.Uint64()
	l.pause(l.timeout()/2, 8*l.timeout())
}

// Receive gives messages to one of the copies.
func (s *twice) Receive(_ *Liar, from int, m message.Message) []message.Message {
	if s.second != nil && s.withSecond(from) {
		if !s.second.down {
			s.second.accept(from, m)
		}
		return nil
	}
	return []message.Message{m}
}

// Send drops a message if its receiver belongs to the other copy.
func (s *twice) Send(l *Liar, to int, m message.Message) []Outgoing {
	if l.FromTwin != s.withSecond(to) {
		return nil
	}
	if l.FromTwin {
		l.countLie("B38 message of a second copy")
	}
	return []Outgoing{{to, m}}
}

func (s *twice) withSecond(replica int) bool { return s.parts>>replica&1 == 1 }
