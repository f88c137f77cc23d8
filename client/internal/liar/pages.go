package liar

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// The lies in this file are well-formed pages of the state, which random changes of their bytes would hardly give.

// OnlyMispages reports whether a liar with [Options.Entries] tells no other lies. One that does may be caught at the
// question for the position, and then never be asked for the page.
func OnlyMispages(seed uint64) bool { return seed%4 == 0 }

// askForOtherPage has the others sign a true page for the caller's nonce, but a shorter one, or that of another key.
func (l *Liar) askForOtherPage(m proto.Message) {
	question, ok := m.(*pbftv1.ProveRequest)
	if !ok || !signedanswer.HasLimit(question.GetSubject(), question.GetOp()) {
		return
	}

	q, _ := signedanswer.ParseStateQuery(question.GetOp())
	if q.Limit > 1 && l.oneIn(2) {
		q.Limit = 1
	} else if len(q.Start) > 0 {
		q.Start = slices.Clone(q.Start)
		q.Start[len(q.Start)-1] ^= 1
		q.Prefix = string(q.Start[:len(q.Prefix)])
	}
	question.Op = q.Op()
	question.Token = "" // It is valid only for the caller's own question.
}

// pageIn returns the answer in a message, if it is a page of the state. The query has no cursor.
func pageIn(m proto.Message) (_ *pbftv1.Answer, q signedanswer.StateQuery, _ signedanswer.StatePage, ok bool) {
	response, _ := m.(*pbftv1.ProveResponse)
	a := response.GetAnswer()
	q, err := signedanswer.ParseStateQuery(a.GetOp())
	if err != nil || a.GetSubject() != pbftv1.Subject_SUBJECT_STATE {
		return nil, q, signedanswer.StatePage{}, false
	}

	q.After = feed.Cursor{}
	page, err := signedanswer.DecodeState(a.GetResult(), &q)
	return a, q, page, err == nil
}

// notePage remembers the first page for a query, which is the oldest that the liar can offer.
func (l *Liar) notePage(m proto.Message) {
	if a, q, _, ok := pageIn(m); ok && l.memory.pages[string(q.Op())] == nil {
		l.memory.pages[string(q.Op())] = proto.CloneOf(a)
	}
}

// forgePage replaces a page with an old one, or leaves out its last entry and all that follow.
func (l *Liar) forgePage(m proto.Message) {
	a, q, page, ok := pageIn(m)
	if !ok {
		return
	}

	switch old := l.memory.pages[string(q.Op())]; l.random.IntN(3) {
	case 0: // The signatures are valid, but for an earlier question.
		m.(*pbftv1.ProveResponse).Answer = proto.CloneOf(old)
		return
	case 1:
		a.Result = old.GetResult()
	default:
		a.Result, _ = signedanswer.EncodeState(&q, page.At, func(yield func(key, value []byte) bool) {
			var last [][]byte
			for key, value := range page.Entries {
				if last != nil && !yield(last[0], last[1]) {
					return
				}
				last = [][]byte{key, value}
			}
		})
	}

	if l.oneIn(2) {
		l.sign(m)
	}
}
