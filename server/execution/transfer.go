package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// transfer fetches the state of other replicas, piece by piece, and verifies each piece
// before it keeps it. A certificate proves the state's digest, or f+1 sources do that have
// the same state (search.go); its roots prove the leaves, and a leaf proves its piece. What
// this replica's own state has already is not fetched. A source that sends something wrong
// is banned, and one that is often late is left out for a while.
type transfer struct {
	e *Engine
	search

	sources    []source // by replica
	lastSource int      // the one that was asked last
	leafSource int      // the one that all digests come from
	retryAt    uint64   // tick from which banned and late sources are asked again
	doublings  uint     // of answerTicks, as the network may be slow

	began    uint64 // tick
	received uint64 // bytes
	pace     pace
	own      *checkpoint // this replica's state as it was when the transfer began; nil: not yet
	lastN    uint64      // at the last call of digestOwn
	busy     int         // such calls after new batches
	scratch  merkle.Bucket
	download
	staged *staged
}

// download is the state that is being fetched.
type download struct {
	state  *message.State // nil: none is found yet
	shared bool           // f+1 sources have it

	todo    []want // to ask for, last first
	waiting map[want]*fetch
	fetches []*fetch
	partial map[want]part
	whole   map[want]bool // without a difference: it did not fit

	treeDigests
	frontier crypto.Frontier
	epochs   epochs
	pieces   int // that differ; 0: not known yet
}

// source is a replica that may be asked.
type source struct {
	absent  bool // it is this replica, or no member that votes
	banned  bool // it sent something wrong, or withdrew its offer
	late    int  // answers in a row that were late
	lateAt  uint64
	delay   uint64 // ticks that it has been seen to need for an answer; see patience
	excused uint64 // lateAt when one of its answers last came after all
	fetches int    // in flight
	bytes   int    // of its incomplete pieces
	misfits int    // weighted: see misfit
	offer
}

// want is one thing to fetch.
type want struct {
	component message.Component
	level     uint32 // of the nodes whose children's digests it is; 0: a piece
	index     uint32
}

// fetch is a request in flight.
type fetch struct {
	to          int
	at          uint64 // tick at which it was sent, or at which its source was last busy with an earlier one
	wants       []want // in the order of the request
	left        int    // of them
	bytes       int    // received
	differences bool   // are welcome
}

// part is the beginning of a piece, all of it from one source.
type part struct {
	from int
	data []byte
}

const (
	maxFetches       = 8                           // in flight
	fetchesPerSource = 4                           // in flight
	wholeClients     = 16                          // that are asked for at once; each may be 100 KiB
	answerTicks      = 100                         // that an answer may take at first, beside the time for its bytes
	maxDoublings     = 6                           // of answerTicks: over a minute
	maxLate          = 3                           // late answers in a row, then a source is left out
	maxPiece         = merkle.MaxBucket            // bytes; a client has less
	maxParts         = fetchesPerSource * maxPiece // bytes of a source's incomplete pieces: an answer has at most one
	maxSourceErrors  = 64                          // that SourceErrors did not return yet
)

// Install begins to fetch the state that a certificate proves, or an older one that more
// sources have, from the replicas that vote, which are given by rising index. If a transfer is in
// progress, the certificate only tells it what there is by now.
func (e *Engine) Install(c *message.Certificate, members []int) {
	if t := e.transfer; t != nil {
		t.cert = c
		t.setSources(members)
		t.chooseState()
		return
	}
	e.transfer = &transfer{
		e: e, began: e.tick, search: search{cert: c, since: e.tick}, lastSource: int(e.cfg.Self),
		staged: e.fetched,
	}
	if e.fetched = nil; e.transfer.staged == nil {
		e.transfer.staged = newStaged(e)
	}
	e.transfer.setSources(members)
}

// setSources says whom to ask. The members may change while a state is fetched.
func (t *transfer) setSources(members []int) {
	n := max(members[len(members)-1], int(t.e.cfg.Self)) + 1
	t.sources = append(t.sources, make([]source, max(n-len(t.sources), 0))...)
	for i := range t.sources {
		t.sources[i].absent = i == int(t.e.cfg.Self) || !slices.Contains(members, i)
	}
}

// SourceErrors returns what was wrong with the messages of sources since the last call.
func (e *Engine) SourceErrors() (errs []error) {
	errs, e.sourceErrors = e.sourceErrors, nil
	return errs
}

// Transferring returns the checkpoint whose state is being fetched, 0: none.
func (e *Engine) Transferring() uint64 {
	switch t := e.transfer; {
	case t == nil:
		return 0
	case t.state == nil:
		return t.cert.N()
	default:
		return t.state.N
	}
}

// Tick advances the time: late requests are repeated, and checkpoints that no peer fetches released.
func (e *Engine) Tick(tick uint64, post Post) {
	e.tick = max(e.tick, tick)
	e.expireLeases()
	if e.tick-e.cachedPiece.tick > answerTicks {
		e.cachedPiece = cachedPiece{}
	}
	if t := e.transfer; t != nil {
		if e.reached() >= t.cert.N() {
			t.end() // the batches came first
			return
		}
		t.digestOwn()
		t.measurePace()
		t.expireFetches()
		t.retrySources()
		t.chooseState()
		t.askForOffers(post)
		t.sendFetches(post)
	}
}

// start starts to fetch a state. The staged one stays: most of it is usually the same.
func (t *transfer) start(s *message.State, shared bool) {
	for i := range t.sources {
		t.sources[i].fetches, t.sources[i].bytes = 0, 0
	}
	t.download = download{
		state: s, shared: shared, waiting: make(map[want]*fetch), partial: make(map[want]part), whole: make(map[want]bool),
	}
	t.leafSource, _ = t.nextUsable(true)
	t.todo = []want{{message.History, 0, 0}, {message.Clients, merkle.BucketLevel, 0}}
	if t.sources[t.leafSource].sendsDifferences() {
		t.todo = append(t.todo, want{message.Application, nodeLevel, 0})
	} else {
		for i := merkle.NumBuckets/merkle.Fanout - 1; i >= 0; i-- {
			t.todo = append(t.todo, want{message.Application, merkle.BucketLevel, uint32(i)})
		}
	}
	t.leaves, t.digestsLeft = make([]crypto.Digest, merkle.NumBuckets), len(t.todo)-1
	if t.e.needsEpochs(s) {
		t.todo = append(t.todo, want{message.Configuration, 0, 0})
	}
}

// restart starts again with another source of the same state, or else looks for another state.
func (t *transfer) restart() {
	t.start(t.state, t.shared)
	if !t.usable(t.leafSource) {
		t.abandonState()
	}
}

// usable reports whether a source may be asked for parts of the state.
func (t *transfer) usable(i int) bool {
	s := &t.sources[i]
	return !s.banned && !s.absent && s.late < maxLate && s.fetches < fetchesPerSource && s.has(t.state)
}

// nextUsable returns the next usable source, round robin: one that sends differences, if that is
// preferred and there is one.
func (t *transfer) nextUsable(differences bool) (source int, ok bool) {
	for i := range 2 * len(t.sources) {
		t.lastSource = (t.lastSource + 1) % len(t.sources)
		if t.usable(t.lastSource) && (!differences || i >= len(t.sources) || t.sources[t.lastSource].sendsDifferences()) {
			return t.lastSource, true
		}
	}
	return 0, false
}

// pickSource returns a source for a want.
func (t *transfer) pickSource(w want) (int, bool) {
	if w.level != 0 || w.component == message.Clients {
		// The tree over the clients has no fixed height, so that inner nodes pass for its leaves:
		// if no piece fits them, their sender is to blame.
		return t.leafSource, t.usable(t.leafSource)
	}
	if p, ok := t.partial[w]; ok && t.usable(p.from) {
		return p.from, true
	}
	return t.nextUsable(false)
}

// sendFetches sends requests as long as there are wants and usable sources.
func (t *transfer) sendFetches(post Post) {
	for t.state != nil && t.hasOwn() && len(t.todo) > 0 && len(t.fetches) < maxFetches {
		to, ok := t.pickSource(t.todo[len(t.todo)-1])
		if !ok {
			return
		}
		post(message.ReplicaID(to), t.nextFetch(to))
	}
}

// nextFetch makes a request: for as many wants of one kind, by rising index, as one may hold.
func (t *transfer) nextFetch(to int) message.Message {
	first := t.todo[len(t.todo)-1]
	q := t.newQuery(first, to)
	f := &fetch{to: to, at: t.e.tick, differences: q.differences}
	for len(t.todo) > 0 && len(f.wants) < q.limit {
		w := t.todo[len(t.todo)-1]
		if p, ok := t.partial[w]; ok && (len(f.wants) > 0 || p.from != to) {
			t.dropPart(w)
		}
		if w.component != first.component || w.level != first.level || t.whole[w] != t.whole[first] || !q.add(t, w) {
			break
		}
		t.todo = t.todo[:len(t.todo)-1]
		t.waiting[w] = f
		f.wants = append(f.wants, w)
	}
	f.left = len(f.wants)
	t.fetches = append(t.fetches, f)
	t.sources[to].fetches++
	return q.message(uint64(len(t.partial[first].data)))
}

// endFetch ends a request: its wants that are not complete are asked for again.
func (t *transfer) endFetch(f *fetch) {
	t.sources[f.to].fetches--
	if i := slices.Index(t.fetches, f); i >= 0 {
		t.fetches = slices.Delete(t.fetches, i, i+1)
	}
	for _, w := range slices.Backward(f.wants) {
		if t.waiting[w] == f {
			delete(t.waiting, w)
			t.todo = append(t.todo, w)
		}
	}
}

// expireFetches ends the requests whose answers are late.
func (t *transfer) expireFetches() {
	for i := 0; i < len(t.fetches); {
		f := t.fetches[i]
		if t.e.tick-f.at < t.patience(f) {
			i++
			continue
		}
		if s := &t.sources[f.to]; s.lateAt != t.e.tick {
			s.late, s.lateAt = s.late+1, t.e.tick
		}
		t.endFetch(f)
		if t.needsLeafSource() && t.sources[t.leafSource].late >= maxLate {
			t.restart()
			return
		}
		i = 0
	}
}

// ban leaves out a source that sent something wrong, and asks others instead.
func (t *transfer) ban(source int, why error) {
	t.sources[source].banned = true
	if len(t.e.sourceErrors) == maxSourceErrors {
		t.e.sourceErrors = t.e.sourceErrors[:0]
	}
	t.e.sourceErrors = append(t.e.sourceErrors, fmt.Errorf("state %d of replica %d: %w", t.e.Transferring(), source, why))
	t.reassign(source)
}

// reassign asks other sources for what one was asked for.
func (t *transfer) reassign(from int) {
	for _, f := range slices.Clone(t.fetches) {
		if f.to == from {
			t.endFetch(f)
		}
	}
	if from == t.leafSource && t.needsLeafSource() {
		t.restart()
	}
}

// needsLeafSource reports whether something is missing that only the source of the leaves gives.
func (t *transfer) needsLeafSource() bool {
	return t.digestsLeft > 0 || slices.Contains(t.staged.clients, nil)
}

// keepPart keeps the beginning of a piece.
func (t *transfer) keepPart(w want, from int, data []byte) {
	t.dropPart(w)
	t.partial[w] = part{from, data}
	t.sources[from].bytes += len(data)
}

func (t *transfer) dropPart(w want) {
	p := t.partial[w]
	t.sources[p.from].bytes -= len(p.data)
	delete(t.partial, w)
}
