package sim

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// falseHistory claims to hold every batch, sends altered, incomplete and late records, and confirms whatever another
// liar has sent. (B31)
type falseHistory struct{ Honest }

// Receive confirms any page.
func (*falseHistory) Receive(l *Liar, from int, m message.Message) []message.Message {
	if q, ok := m.(*message.FetchHistory); ok && q.Subject == message.HistoryMarks {
		for range 2 {
			l.Send(from, &message.HistoryAnswer{Subject: q.Subject, Last: q.Last, Data: q.Digest[:]})
		}
	}
	return []message.Message{m}
}

// Send tampers with the answers.
func (*falseHistory) Send(l *Liar, to int, m message.Message) []Outgoing {
	answer, ok := m.(*message.HistoryAnswer)
	if !ok || answer.Subject == message.HistoryMarks || answer.More || answer.Offset > 0 {
		return []Outgoing{{to, m}}
	}
	x := *answer
	switch {
	case x.Subject == message.HistoryHoldings:
		x.Data = append([]byte{0}, bytes.Repeat(archive.Span(1, archive.MaxBatch).Append(nil), int(archive.NumParts))...)
	case l.Rand.IntN(8) == 0:
		l.w.after(between(l.Rand, 10, 600)*tick, func() { l.Send(to, m) })
		return nil
	default:
		l.countLie("B31 false history")
		x.Data = l.falsePage(x.Data)
	}
	return []Outgoing{{to, &x}}
}

// falsePage changes each record of a page, and keeps the page well formed.
func (l *Liar) falsePage(page []byte) []byte {
	in := crypto.NewReader(bytes.Clone(page))
	for range in.U8() {
		archive.ReadStep(&in)
	}
	out := bytes.Clone(page[:len(page)-in.Len()])

	for r, err := archive.ReadRecord(&in, clusterID); err == nil; r, err = archive.ReadRecord(&in, clusterID) {
		switch k := l.Rand.IntN(6); {
		case k == 0:
			r.Keep(archive.Parts(l.Rand.Uint32()).With(archive.Batch))
		case k == 1 && len(r.Outcomes) > 0:
			r.Outcomes[l.Rand.IntN(len(r.Outcomes))] ^= 1
		case k == 2 && len(r.Results) > 0:
			r.Results[len(r.Results)-1]++
		case k == 3 && !r.Null:
			r.Events = []byte("\x05topic\x07planted")
			r.Parts = r.Parts.With(archive.Events)
		case k == 4 && !r.Null:
			r.Header.WallUS++
		default:
			r.TimeUS++
		}
		out = r.Append(out, clusterID)
	}
	return out
}
