package sim

import (
	"fmt"
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// pinnedStream is the random stream of pinned reads.
const pinnedStream = 413

// A pinnedRead is one read that finds out which batch its result reflects, as pbftclient's ReadLatest does.
type pinnedRead struct {
	w     *world
	delay func() int64 // delay draws the latency of a message.
	node  int          // node is the client whose links the read shares.
	key   string
	after uint64    // after is the value of checker.answeredUpTo when the read began.
	lie   readerLie // lie is how the liars treat this read.

	answers  readCounts        // answers groups the answers by the epoch in each initial one.
	pinnedTo map[uint64]uint64 // pinnedTo holds the batch that the replicas were last asked about for each epoch.
	done     bool
}

// A readerLie is a way in which the liars answer a pinned read (B33).
type readerLie int

const (
	answerEarly readerLie = iota // Liars claim the oldest state of any correct replica, and otherwise tell the truth.
	answerLate                   // Liars claim a batch that has not been executed, and invent its value.
	answerShort                  // Liars claim their real batch, but truncate every value.
	answerNever
	readerLies
)

var readerLieNames = [readerLies]string{"early", "late", "short", "never"}

// startPinnedReader starts a client that makes one pinned read after another. It does not wait for their results.
func (w *world) startPinnedReader() {
	pace := &reader{w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, pinnedStream))}
	var issue func()
	issue = func() {
		w.readPinned(w.plan.slots(), fmt.Sprintf("k%d", pace.rnd.IntN(6)), pace.delay)
		w.after(8*pace.delay()+8*w.plan.Exec, issue)
	}
	w.after(pace.delay(), issue)
}

// readPinned begins a read by asking all replicas for their current state.
func (w *world) readPinned(node int, key string, delay func() int64) {
	draw := rand.NewPCG(w.plan.Seed, pinnedStream+uint64(w.now)<<16).Uint64()
	r := &pinnedRead{
		w: w, delay: delay, node: node, key: key, after: w.check.answeredUpTo,
		lie: readerLie(draw % uint64(readerLies)), pinnedTo: map[uint64]uint64{},
	}
	for _, h := range w.hosts {
		r.ask(h, driver.Read{}, func(epoch, n uint64, value string) {
			answer := replies.Answer{Vote: readVote(value), Epoch: epoch, HasN: true, N: n}
			result, confirmed := r.answers.in(epoch, true).Add(w.voters(epoch), w.sender(h.id, &r.answers.ledger), answer)
			r.settle(epoch, result, confirmed)
		})
	}
}

// ask sends a query to a replica, and calls receive when its answer arrives, if it ever does.
func (r *pinnedRead) ask(h *host, q driver.Read, receive func(epoch, n uint64, value string)) {
	answer := func(epoch, n uint64, value string) {
		r.w.after(r.delay(), func() {
			if !r.done {
				receive(epoch, n, value)
			}
		})
	}
	r.w.after(r.delay(), func() {
		switch {
		case r.done || h.down || h.pauses > 0 || r.w.net.cut(r.node, h.id):
		case h.liar != nil:
			r.answerFalsely(h, &q, answer)
		default:
			r.answerTruly(h, &q, answer)
		}
	})
}

// answerTruly answers a query as package replica does.
func (r *pinnedRead) answerTruly(h *host, q *driver.Read, answer func(epoch, n uint64, value string)) {
	engine := h.engine
	q.From = h.readFrom
	q.Op = []byte("get " + r.key)
	q.Answer = func(result []byte, ok bool) {
		switch {
		case !ok:
		case q.Pinned:
			answer(q.From.Epoch, q.At, string(result))
		default:
			answer(q.From.Epoch, engine.LastExecuted(), string(result))
		}
	}
	h.exec.Read(q)
}

// answerFalsely answers a query for a liar.
func (r *pinnedRead) answerFalsely(h *host, q *driver.Read, answer func(epoch, n uint64, value string)) {
	last := r.w.furthestBehind()
	if last == nil || r.lie == answerNever {
		return
	}
	n := h.engine.LastExecuted()
	switch {
	case q.Pinned:
		n = q.At
	case r.lie == answerEarly:
		n = last.engine.LastExecuted()
	case r.lie == answerLate:
		n += 1000
	}
	value := r.w.check.history.valueAt(r.key, n)
	switch r.lie {
	case answerLate:
		value = "invented"
	case answerShort:
		value = value[:len(value)/2]
	default:
	}
	answer(last.core.Epoch(), n, value)
}

// settle accepts a result if the answers for an epoch have confirmed it. Otherwise it asks all replicas about the batch
// that those answers point to.
func (r *pinnedRead) settle(epoch uint64, result replies.Result, confirmed bool) {
	at, pinned := r.pinnedTo[epoch]
	if confirmed {
		r.done = true
		r.w.check.pinnedRead(r.key, string(result.Value), result.N, r.after)
		if pinned {
			r.w.cover.add("reads as of a batch")
		}
		if pinned && len(r.w.plan.Liars) > 0 {
			r.w.cover.add("reads as of a batch, liars " + readerLieNames[r.lie])
		}
		return
	}

	count := r.answers.in(epoch, true)
	n, known := count.Floor(r.w.voters(epoch))
	if !known || (pinned && n >= at) {
		return
	}

	r.pinnedTo[epoch] = n
	for _, h := range r.w.hosts {
		r.ask(h, driver.Read{Pinned: true, At: n}, func(_, n uint64, value string) {
			result, confirmed := count.AddPinned(r.w.voters(epoch), r.w.sender(h.id, &r.answers.ledger), n, readVote(value))
			r.settle(epoch, result, confirmed)
		})
	}
}

// valueAt returns the value that a key had at the end of batch n, or its latest value if n has not been executed.
func (h *history) valueAt(key string, n uint64) string {
	all := h.values[key[1]-'0']
	for i := len(all) - 1; i > 0; i-- {
		if all[i].n <= n {
			return all[i].value
		}
	}
	return all[0].value
}

// pinnedRead checks a read that was accepted as of batch n (I18). A correct replica must have executed that batch,
// and the key must have had the value at the end of it. Every request that was answered before the read began must
// be in that batch or an earlier one.
func (k *checker) pinnedRead(key, value string, n, after uint64) {
	switch want := k.history.valueAt(key, n); {
	case n > uint64(len(k.history.entries)):
		k.fail("I18", "a read of %s returned %q as of batch %d, which no correct replica has executed", key, value, n)
	case n < after>>20:
		k.fail("I18", "a read of %s reflects batch %d, although batch %d was answered before it began", key, n, after>>20)
	case value != want:
		k.fail("I18", "a read of %s returned %q as of batch %d, when its value was %q", key, value, n, want)
	}
	k.answeredUpTo = max(k.answeredUpTo, n<<20|(1<<20-1))
}
