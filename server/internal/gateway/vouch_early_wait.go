package gateway

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file keeps the early questions of peers until their requests have been executed (docs/internals/answers.md). A
// question may be dropped at any time, because its sender asks again in the usual way if it lacks the signature.

// onceExecuted is the Index of an early question, whose Batch is 0.
const onceExecuted = 1

// These bound the early questions that are kept for each peer. The oldest make room for a new one.
const (
	maxEarlyQuestions = 4096
	maxEarlyBytes     = 4 << 20
	maxEarlyAge       = 5 * time.Second
)

type earlyQuestion struct {
	message.FetchSignature
	awaited waitKey
	arrived time.Time
	signed  atomic.Uint64 // signed is the batch for which the question has been answered, or 0.
}

func (q *earlyQuestion) size() int { return len(q.Op) + len(q.Caller) + len(q.awaited.client) }

// A waitingRoom holds the early questions of one peer. It is safe for concurrent use.
type waitingRoom struct {
	budget *rate.Limiter // budget is apart from that for the peer's other questions, which writes cannot do without.
	inUse  atomic.Bool   // inUse saves the executor the lock while the room is empty.

	mu      sync.Mutex
	all     []*earlyQuestion // all is in the order of arrival, and includes questions that no longer wait.
	bytes   int
	byID    map[uint64]*earlyQuestion
	waiting map[waitKey][]*earlyQuestion
}

func newWaitingRoom() *waitingRoom {
	return &waitingRoom{
		budget: rate.NewLimiter(maxProofs, maxProofs),
		byID:   map[uint64]*earlyQuestion{}, waiting: map[waitKey][]*earlyQuestion{},
	}
}

// awaitedBy returns the request for which a question waits, or false if it is not an early one.
func awaitedBy(q *message.FetchSignature) (waitKey, bool) {
	if q.Batch != 0 || q.Index != onceExecuted {
		return waitKey{}, false
	}

	switch pbftv1.Subject(q.Subject) {
	case pbftv1.Subject_SUBJECT_RECEIPT:
		return waitKey{client: string(q.Op), number: q.Number}, true
	case pbftv1.Subject_SUBJECT_OUTCOME:
		query := signedanswer.ParseOutcomeQuery(q.Op)
		return waitKey{client: query.Client, number: query.Number}, true
	case pbftv1.Subject_SUBJECT_GROUP:
		if query, err := signedanswer.ParseGroupQuery(q.Op); err == nil && len(query.Numbers) > 0 {
			return waitKey{client: query.Client, number: query.Numbers[0]}, true
		}
	default:
	}
	return waitKey{}, false
}

// add keeps a question, unless the peer has used up its budget or has repeated an id.
func (w *waitingRoom) add(question *message.FetchSignature, awaited waitKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.budget.Allow() || w.byID[question.ID] != nil {
		return
	}

	q := &earlyQuestion{FetchSignature: *question, awaited: awaited, arrived: time.Now()}
	q.Op = bytes.Clone(q.Op) // It would keep its whole frame in memory.

	w.all = append(w.all, q)
	w.bytes += q.size()
	w.byID[q.ID] = q
	w.waiting[awaited] = append(w.waiting[awaited], q)
	w.trim(maxEarlyQuestions)
}

// trim drops the oldest questions, until at most the given number are left and the other bounds hold.
func (w *waitingRoom) trim(count int) {
	for len(w.all) > 0 && (len(w.all) > count || w.bytes > maxEarlyBytes || time.Since(w.all[0].arrived) > maxEarlyAge) {
		q := w.all[0]
		w.all[0] = nil
		w.all = w.all[1:]

		w.bytes -= q.size()
		delete(w.byID, q.ID)
		w.endWait(q)
	}
	w.inUse.Store(len(w.all) > 0)
}

func (w *waitingRoom) endWait(q *earlyQuestion) {
	w.waiting[q.awaited] = slices.DeleteFunc(w.waiting[q.awaited], func(other *earlyQuestion) bool { return other == q })
	if len(w.waiting[q.awaited]) == 0 {
		delete(w.waiting, q.awaited)
	}
}

func (w *waitingRoom) clear() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trim(0)
}

// hasAnswered reports whether q follows an early question whose answer it would only repeat. If that one is still
// waiting, q takes its place.
func (w *waitingRoom) hasAnswered(q *message.FetchSignature) bool {
	if !w.inUse.Load() {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	early := w.byID[q.ID-1]
	if early == nil {
		return false
	}

	w.endWait(early)
	return q.Batch != 0 && early.signed.Load() == q.Batch
}

// release returns the questions that wait for any of a client's results, each with the batch that has executed it.
func (w *waitingRoom) release(client string, results []request.Result) (ready []*earlyQuestion) {
	if !w.inUse.Load() {
		return nil
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.trim(maxEarlyQuestions)

	for i := range results {
		if results[i].Status != request.StatusOK {
			continue
		}

		key := waitKey{client: client, number: results[i].Number}
		for _, q := range w.waiting[key] {
			q.Batch = results[i].N
			q.Index = 0
			ready = append(ready, q)
		}
		delete(w.waiting, key)
	}
	return ready
}

// executed answers the early questions about the results of a block. Each has become a usual question, which is
// charged to its peer and drafted in the epoch that is current by then, so waiting gains a peer no other signature.
func (g *signing) executed(client string, results []request.Result) {
	for peer, room := range g.rooms[:len(g.s.config().Nodes)] {
		for _, q := range room.release(client, results) {
			g.s.backend.Draft(peer, &q.FetchSignature, func(d *Draft) {
				if d.Err == nil { // After a refusal, release 0.11 would send no more early questions.
					q.signed.Store(q.Batch)
					go g.reply(peer, q.ID, d)
				}
			})
		}
	}
}

// linked starts afresh with a peer, because the old link may have lost early signatures.
func (g *signing) linked(peer int) { g.rooms[peer].clear() }
