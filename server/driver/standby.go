package driver

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// Most of the cost of a small batch lies in wake-ups and syncs, and a quorum is enough to order it. While small batches
// arrive in quick succession, the replicas that are not needed for a quorum are therefore treated as standbys. They
// receive proposals and votes once per tick, in a single frame, and sync them together (extensions.md section
// 4.11). To the protocol, this looks like a slow link.

const (
	// A batch is small if it has at most smallRequests requests and smallBytes bytes.
	smallRequests = 16
	smallBytes    = 8 << 10
	// minPace is the lowest number of batches per tick at which sharing frames is worthwhile.
	minPace = 3
	// maxStandbyPause is the longest time between two attempts to use standbys, in ticks.
	maxStandbyPause = 256
)

// standby decides which messages wait for a later frame.
type standby struct {
	on       bool                         // on reports whether messages to standbys are being deferred.
	deferred []deferredSend               // deferred holds the messages of at most two ticks.
	prepared [protocol.MaxReplicas]uint64 // prepared holds the sequence number in each replica's last Prepare.

	batches int  // batches is the number of batches committed in this tick.
	large   bool // large reports whether any of them was not small.

	// These fields are used only at the primary.
	pace           int // pace is the number of batches in the last tick without standbys.
	pause, backoff int // pause counts down the ticks until the next attempt. After a failure it is set to backoff.
}

type deferredSend struct {
	consensus.Send
	n   uint64 // The message is released when the receiver has sent a Prepare for n. If n is 0, the message is due.
	old bool   // old reports whether a tick has passed since the message was deferred.
}

func isSmall(b *message.Batch) bool {
	return b != nil && b.Header.Count > 0 && b.Header.Count <= smallRequests && len(b.Body) <= smallBytes
}

func (s *standby) committed(b *message.Batch) {
	s.batches++
	s.large = s.large || !isSmall(b)
}

// decide determines, at the end of a tick, whether to use standbys in the next one. The primary keeps using them
// only while throughput holds up, because a replica in the quorum may be slow or dead. A backup risks nothing,
// since a standby's Prepare releases the votes deferred for it.
func (s *standby) decide(primary bool) {
	switch {
	case s.large:
		s.on = false
	case !primary:
		s.on = s.batches >= minPace || s.on && s.batches > 0
	case s.on && 3*s.batches > 2*s.pace:
		s.backoff /= 2
	case s.on:
		s.on, s.pause, s.backoff = false, s.backoff, min(2*s.backoff+1, maxStandbyPause)
	case s.pause > 0:
		s.pause--
	default:
		s.on, s.pace = s.batches >= minPace, s.batches
	}
	s.batches, s.large = 0, false
}

// Deferred returns the number of messages that wait for the next frame to a standby.
func (l *Loop) Deferred() int { return len(l.standby.deferred) }

// observe notes the inputs that release deferred messages. A backup waits for a second tick, so that its votes do
// not arrive before the proposal and cause the standby to fetch the body.
func (l *Loop) observe(in *consensus.Input) {
	s := &l.standby
	if m, ok := in.Msg.(*message.Prepare); ok {
		s.prepared[in.From] = m.N
	}
	if in.Kind != consensus.InTick {
		return
	}
	primary := l.Core.Rank(l.Core.Self()) == 0
	s.decide(primary)
	for i := range s.deferred {
		if d := &s.deferred[i]; primary || d.old {
			d.n = 0
		} else {
			d.old = true
		}
	}
}

// release sends the deferred messages that are due, or every deferred message if all is true. It drops votes that
// belong to an abandoned view.
func (l *Loop) release(all bool) {
	s := &l.standby
	s.deferred = slices.DeleteFunc(s.deferred, func(d deferredSend) bool {
		if l.abandoned(&d.Send) {
			return true
		}
		due := all || !s.on || d.n <= s.prepared[d.To]
		if due {
			l.Env.Send(d.To, d.Msg)
		}
		return due
	})
}

// transmit sends a message whose record is durable, but defers the copies for standbys where it can.
func (l *Loop) transmit(send consensus.Send) {
	s := &l.standby
	if !s.on || send.To != consensus.Everyone {
		l.Env.Send(send.To, send.Msg)
		return
	}
	n := deferrable(send.Msg)
	if n == 0 {
		l.release(true) // A frame is being sent anyway.
		l.Env.Send(send.To, send.Msg)
		return
	}
	for to := range l.Core.Replicas() {
		switch {
		case to == l.Core.Self():
		case l.Core.Rank(to) >= l.Core.Quorum() && n > s.prepared[to]:
			send.To = to
			s.deferred = append(s.deferred, deferredSend{Send: send, n: n})
		default:
			l.Env.Send(to, send.Msg)
		}
	}
}

// deferrable returns the sequence number of a Prepare, a Commit or a small proposal, and 0 for other messages.
func deferrable(m message.Message) uint64 {
	switch m := m.(type) {
	case *message.Prepare:
		return m.N
	case *message.Commit:
		return m.N
	case *message.PrePrepare:
		if isSmall(m.Batch) {
			return m.Batch.Header.N
		}
	}
	return 0
}
