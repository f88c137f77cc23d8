package pbftclient

import (
	"slices"

	"github.com/pbft-go/pbft/internal/wire"
)

// A query ends once enough replicas have answered, so the remaining answers may arrive during the next query
// for the same number, by which time a NOT_EXECUTED may be out of date. An answer does not say which query it
// belongs to, so the session matches answers to its questions in the order in which it asked them.

// maxOwed is the maximum number of unanswered questions that a session remembers. It forgets the oldest first.
const maxOwed = 1024

// An owedAnswer records that a stream has been asked for the outcome of a number, and has not answered yet.
type owedAnswer struct {
	k      *conn
	stream int64 // stream is the value of k.reopenedAt, which distinguishes k's successive streams.
	number uint64
	serial uint64
}

// owedAnswers holds a session's unanswered questions, oldest first.
type owedAnswers struct {
	list []owedAnswer
	next uint64 // next is the serial of the next question.
}

// askOutcome asks one replica for the outcome of a number under any session.
func (s *Session) askOutcome(k *conn, number uint64) {
	if !k.up {
		return
	}

	o := &s.owed
	if len(o.list) == maxOwed {
		o.list = o.list[1:]
	}
	o.list = append(o.list, owedAnswer{k: k, stream: k.reopenedAt, number: number, serial: o.next})
	o.next++
	k.ask(wire.OutcomeQuery{Handle: s.handle, Number: number})
}

// settle removes the oldest question that an answer can belong to, and returns that question's serial. If there
// is no such question, it returns the next serial, so that the answer counts as up to date.
func (o *owedAnswers) settle(k *conn, number uint64) uint64 {
	i := slices.IndexFunc(o.list, func(a owedAnswer) bool {
		return a.k == k && a.stream == k.reopenedAt && a.number == number
	})
	if i < 0 {
		return o.next
	}

	serial := o.list[i].serial
	o.list = slices.Delete(o.list, i, i+1)
	return serial
}
