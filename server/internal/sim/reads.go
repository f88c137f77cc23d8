package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// reader is a client that reads one key after another without ordering. It uses its own random stream, so
// that the rest of the run is unaffected.
type reader struct {
	w    *world
	rnd  *rand.Rand // rnd draws message delays. If it is nil, messages take no time.
	node int        // node is the client whose links the reader shares.

	id      int    // id identifies the current read.
	key     string // key is the key being read.
	after   uint64 // after is the value of checker.answeredUpTo when the read began.
	answers readCounts
	done    bool
}

// readAnswer is what a replica answers to a read.
type readAnswer struct {
	from  int
	epoch uint64
	value string
}

// readCounts holds the answers to one read. A reader does not follow the members, so it counts each epoch separately.
type readCounts struct {
	epochs map[uint64]*replies.Read
	ledger replies.Ledger
}

func (c *readCounts) in(epoch uint64, needsBatch bool) *replies.Read {
	return cached(&c.epochs, epoch, func() *replies.Read { return &replies.Read{Epoch: epoch, NeedsBatch: needsBatch} })
}

func readVote(value string) replies.ReadVote {
	return replies.OfRead(clusterID, crypto.Digest{}, []byte(value))
}

func (w *world) voters(epoch uint64) quorum.Voters { return quorum.NewVoters(w.members(epoch)...) }

// These are the coverage counts for barriers.
const (
	barriersSent    = "barriers sent"
	readsBelowFloor = "reads served by a barrier"
)

// readers is the number of readers in a run.
const readers = 2

// hasReaders reports whether the run has readers, which need the kv application.
func (p *Plan) hasReaders() bool {
	// The model does not track the keys of clients that write large values.
	large := slices.ContainsFunc(p.Clients, func(c ClientPlan) bool { return c.OpBytes > 0 })
	return p.Application == "kv" && !large
}

// ReadsBesideLiars reports whether the run of a seed has both liars and readers.
func ReadsBesideLiars(seed uint64) bool {
	p := draw(seed)
	drawRace(p)
	return len(p.Liars) > 0 && p.hasReaders()
}

func (w *world) startReaders() {
	if !w.plan.hasReaders() {
		return
	}
	for i := range readers {
		r := &reader{
			w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, readStream+uint64(i)<<8)),
			node: w.plan.slots() + i%len(w.plan.Clients),
		}
		w.after(r.delay(), r.issue)
	}
	w.startPinnedReader()
}

// delay draws the latency of a message. Some messages take much longer than others.
func (r *reader) delay() int64 {
	if r.rnd == nil {
		return 0
	}
	p := &r.w.plan.Net
	d := p.Delay + r.rnd.Int64N(p.Jitter+1)
	if r.rnd.IntN(8) == 0 {
		d += r.rnd.Int64N(8*d + 1)
	}
	return 1 + d
}

// issue abandons the current read and begins the next one.
func (r *reader) issue() {
	r.id++
	r.key = fmt.Sprintf("k%d", r.rnd.IntN(6))
	r.after = r.w.check.answeredUpTo
	r.answers = readCounts{}
	r.done = false
	for _, h := range r.w.hosts {
		id := r.id
		op := []byte("get " + r.key)
		r.w.after(r.delay(), func() { h.read(r, id, op) })
	}
	r.w.after(4*r.delay()+4*r.w.plan.Exec, r.issue)
}

// readAtOnce reads the key of a put as soon as the put is answered, which is when the fewest replicas have
// executed it.
func (w *world) readAtOnce(c *client, op []byte) {
	words := strings.Fields(string(op))
	if !w.plan.hasReaders() || words[0] != "put" {
		return
	}
	r := &reader{w: w, node: c.node, key: words[1], after: w.check.answeredUpTo}
	for _, h := range w.hosts {
		h.read(r, r.id, []byte("get "+r.key))
	}
	w.readPinned(c.node, r.key, r.delay)
}

// read answers a reader, as package gateway does.
func (h *host) read(r *reader, id int, op []byte) {
	if h.down || h.pauses > 0 || h.w.net.cut(r.node, h.id) {
		return
	}
	answer := func(epoch uint64, value string) {
		h.w.after(r.delay(), func() { r.receive(id, readAnswer{from: h.id, epoch: epoch, value: value}) })
	}
	if h.liar != nil {
		h.readStale(op, answer)
		return
	}
	from := h.readFrom
	committed := uint64(len(h.w.check.history.entries))
	h.exec.Read(&driver.Read{From: from, Op: op, Answer: func(result []byte, ok bool) {
		if ok {
			h.w.check.checkBarrier(h, from, committed)
			answer(from.Epoch, string(result))
		} else {
			h.w.cover.add("reads refused")
		}
	}})
}

// readStale answers a read for a liar, using the state of the correct replica that is furthest behind (B33).
func (h *host) readStale(op []byte, answer func(uint64, string)) {
	last := h.w.furthestBehind()
	if last == nil {
		return
	}
	if result, ok := last.engine.Answer(op); ok {
		answer(last.core.Epoch(), string(result))
	}
}

// furthestBehind returns the running correct replica that has executed the least, or nil if there is none.
func (w *world) furthestBehind() (last *host) {
	for _, h := range w.hosts {
		if h.liar == nil && !h.down && (last == nil || h.engine.LastExecuted() < last.engine.LastExecuted()) {
			last = h
		}
	}
	return last
}

// ReadFrom records the floor that later reads must wait for.
func (h loopEnv) ReadFrom(p consensus.ReadFloor) {
	if h.readFrom.Barrier != 0 && p.Barrier > h.readFrom.Barrier {
		h.w.cover.add(barriersSent)
	}
	h.readFrom = p
}

// receive records an answer, and accepts its value once a quorum of one epoch agrees on it.
func (r *reader) receive(id int, a readAnswer) {
	if id != r.id || r.done {
		return
	}

	from := r.w.sender(a.from, &r.answers.ledger)
	answer := replies.Answer{Vote: readVote(a.value), Epoch: a.epoch}
	if result, confirmed := r.answers.in(a.epoch, false).Add(r.w.voters(a.epoch), from, answer); confirmed {
		r.done = true
		r.w.check.read(r.key, string(result.Value), r.after)
	}
}

// valueSince is the value that a key has had since batch n.
type valueSince struct {
	n     uint64
	value string
}

const notFound = "NOT_FOUND"

// firstValues returns the values of the keys before the first batch.
func firstValues() (values [6][]valueSince) {
	for i := range values {
		values[i] = []valueSince{{0, notFound}}
	}
	return values
}

// noteValues records the values that a batch has changed.
func (h *history) noteValues(n uint64) {
	for i := range h.values {
		value, ok := h.state.entries[fmt.Sprintf("k%d", i)]
		now := string(value)
		all := h.values[i]
		if !ok {
			now = notFound
		}
		if all[len(all)-1].value != now {
			h.values[i] = append(all, valueSince{n: n, value: now})
		}
	}
}

// read checks an accepted read (I18). The key must have had the value at some point after every request that
// was answered before the read began. The read is placed at the earliest such point, since that constrains
// later reads the least.
func (k *checker) read(key, value string, after uint64) {
	k.w.cover.add("reads without ordering")
	all := k.history.values[key[1]-'0']
	for i, v := range all {
		if (i+1 < len(all) && all[i+1].n <= after>>20) || v.value != value {
			continue
		}
		at := max(v.n, after>>20)
		k.answeredUpTo = max(k.answeredUpTo, at<<20|(1<<20-1))
		return
	}
	k.fail("I18", "a read of %s returned %q, a value that it never had after batch %d: %v",
		key, value, after>>20, all[max(0, len(all)-8):])
}

// checkBarrier checks a replica that is answering a read. If it has not reached the floor, it must have executed more
// than the batches that any correct replica had executed when the read arrived.
func (k *checker) checkBarrier(h *host, floor consensus.ReadFloor, committed uint64) {
	executed := h.engine.LastExecuted()
	if executed >= floor.N || !h.correct() {
		return
	}

	k.w.cover.add(readsBelowFloor)
	if executed <= committed {
		k.fail("I18", "replica %d answered a read after batch %d instead of %d, although batch %d preceded the read",
			h.id, executed, floor.N, committed)
	}
}

// checkFloor checks that a backup's reads wait for a batch by the time that its Prepare leaves, because that vote may
// complete an early commit. A real replica answers reads concurrently with its event loop, so even a floor that rises
// later in the same iteration is too late.
func (k *checker) checkFloor(h *host, m *message.Prepare) {
	floor := h.readFrom
	if !h.correct() || !floor.OK || floor.N >= m.N || k.w.plan.rulesVersion() < rules.EarlyCommitSince {
		return
	}
	if info := h.core.Info(); info.View == m.View && info.Primary != h.id {
		k.fail("I18", "replica %d sent a Prepare for batch %d while its read floor was %d", h.id, m.N, floor.N)
	}
}
