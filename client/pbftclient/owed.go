package pbftclient

import (
	"slices"

	"github.com/pbft-go/pbft/wire"
)

// A query ends once enough replicas have answered, so the answers of the others may arrive during the
// next query for that number. NOT_EXECUTED may be out of date by then. Answers do not name their query,
// so the session matches them with its questions in order.

// maxOwed bounds the unanswered questions that a session remembers. It forgets the oldest first.
const maxOwed = 1024

// An owedAnswer is a question for the outcome of a number that one stream has not answered yet.
type owedAnswer struct {
	k      *conn
	stream int64 // stream is k.reopenedAt, which tells one stream of k from the next.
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
	o.list = append(o.list, owedAnswer{k, k.reopenedAt, number, o.next})
	o.next++
	k.ask(wire.OutcomeQuery{Handle: s.handle, Number: number})
}

// settle removes the oldest question that an answer can belong to, and returns its serial. If there is
// none, the answer counts as recent.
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
