package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// transfer fetches a state from other replicas, called sources. It fetches piece by piece, and verifies each piece
// before keeping it.
//
// The state's digest is proved by a certificate, or by f+1 sources that have the same state (see transfer_search.go).
// The state's roots then prove the leaves, and each leaf proves its piece. Anything that this replica's own state
// already contains is not fetched. A source that sends wrong data is banned, and one that is repeatedly late is skipped
// for a while.
type transfer struct {
	e *Engine
	search

	sources    []source // indexed by replica
	lastSource int      // the source that nextUsable considered last
	leafSource int      // the source that supplies all digests, and the clients
	retryAt    uint64   // the tick at which banned and late sources get another chance
	doublings  uint     // how many times the timeout has been doubled, in case the network is slow

	began    uint64 // the tick at which the transfer began
	received uint64 // the number of bytes received
	pace     pace
	own      *checkpoint // this replica's state when the transfer began, or nil until digestOwn has set it
	lastN    uint64      // the engine's lastN at the last call to digestOwn
	busy     int         // the number of calls to digestOwn that have seen new batches
	scratch  merkle.Bucket
	download
	staged *staged
}

// download tracks the fetching of one particular state.
type download struct {
	state  *message.State // nil if no state has been chosen yet
	shared bool           // whether f+1 sources have the state

	todo    []want          // a stack of the wants that have yet to be requested
	waiting map[want]*fetch // the request in flight for each want
	fetches []*fetch        // the requests in flight, oldest first
	partial map[want]part   // the pieces that have arrived only in part
	whole   map[want]bool   // the wants to fetch whole, because their difference failed verification

	treeDigests
	frontier crypto.Frontier
	epochs   epochs
	pieces   int // the number of pieces that differ from the local state, or 0 if not yet known
}

// source holds what a transfer knows about one replica.
type source struct {
	absent       bool   // whether it is this replica, or is not a voting member
	banned       bool   // whether it has sent wrong data or withdrawn its offer
	late         int    // the number of consecutive timeouts
	lateAt       uint64 // the tick of the last timeout
	delay        uint64 // how many ticks it has been seen to take to answer; see patience
	excused      uint64 // the value of lateAt when an answer last arrived after its timeout
	fetches      int    // the number of requests to it that are in flight
	bytes        int    // the total size of its incomplete pieces
	failedDeltas int    // a weighted count of its differences that failed verification; see noteFailedDelta
	offer
}

// want identifies one item to fetch: a piece, or the digests of a node's children.
type want struct {
	component message.Component
	level     uint32 // the level of the node, or 0 for a piece
	index     uint32
}

// fetch is a request in flight.
type fetch struct {
	to          int
	at          uint64 // the tick at which it was sent, or at which the source last answered an earlier request
	wants       []want // in the order in which they were requested
	left        int    // the number of wants still outstanding
	bytes       int    // the number of bytes received
	differences bool   // whether the source may answer with differences
}

// part is the beginning of a piece. All of it comes from one source.
type part struct {
	from int
	data []byte
}

const (
	// maxFetches is the maximum number of requests in flight.
	maxFetches = 8
	// fetchesPerSource is the maximum number of requests in flight to one source.
	fetchesPerSource = 4
	// wholeClients is the maximum number of whole clients in one request. Each may take 100 KiB.
	wholeClients = 16
	// answerTicks is the initial timeout of a request, not counting the time allowed for the answer's bytes.
	answerTicks = 100
	// maxDoublings is how many times answerTicks may be doubled, which takes it to over a minute.
	maxDoublings = 6
	// maxLate is the number of consecutive timeouts after which a source is skipped.
	maxLate = 3
	// maxPiece is the maximum size of a piece, in bytes. A client's piece is always smaller.
	maxPiece = merkle.MaxBucket + merkle.MarkReserve
	// maxParts limits the total size of a source's incomplete pieces. Each answer leaves at most one piece incomplete.
	maxParts = fetchesPerSource * maxPiece
	// maxSourceErrors is the maximum number of errors that are held for SourceErrors.
	maxSourceErrors = 64
)

// Install starts fetching the state that certificate c proves, or an older one that more sources have. members lists
// the voting replicas in ascending order. If a transfer is already in progress, Install only gives it the newer
// certificate and members.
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

	// The transfer has taken over the pieces that survived a restart, if there are any.
	e.fetched = nil
	if e.transfer.staged == nil {
		e.transfer.staged = newStaged(e)
	}
	e.transfer.setSources(members)
}

// setSources sets the replicas to ask. The members may change during a transfer.
func (t *transfer) setSources(members []int) {
	n := max(members[len(members)-1], int(t.e.cfg.Self)) + 1
	t.sources = append(t.sources, make([]source, max(n-len(t.sources), 0))...)
	for i := range t.sources {
		t.sources[i].absent = i == int(t.e.cfg.Self) || !slices.Contains(members, i)
	}
}

// SourceErrors returns the problems found in the sources' messages since the last call.
func (e *Engine) SourceErrors() (errs []error) {
	errs = e.sourceErrors
	e.sourceErrors = nil
	return errs
}

// Transferring returns the sequence number of the checkpoint being fetched, or 0 if no transfer is in progress.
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

// Tick advances the engine's clock. It releases the checkpoints that no peer is fetching any more, and drives the
// transfer in progress, which includes repeating requests that have timed out.
func (e *Engine) Tick(tick uint64, post Post) {
	e.tick = max(e.tick, tick)
	e.expireLeases(e.tick)
	if e.tick-e.cachedPiece.tick > answerTicks {
		e.cachedPiece = cachedPiece{}
	}

	t := e.transfer
	if t == nil {
		return
	}
	if e.reached() >= t.cert.N() {
		t.end() // The replica has caught up by executing batches.
		return
	}

	t.digestOwn()
	t.measurePace()

	// Timeouts are handled first, so that their wants can be requested again in the same tick.
	t.expireFetches()
	t.retrySources()
	t.chooseState()
	t.askForOffers(post)
	t.sendFetches(post)
}

// start begins fetching a state. Pieces that are already staged are kept, because most are usually still valid.
func (t *transfer) start(state *message.State, shared bool) {
	for i := range t.sources {
		t.sources[i].fetches = 0
		t.sources[i].bytes = 0
	}

	t.download = download{
		state:   state,
		shared:  shared,
		waiting: make(map[want]*fetch),
		partial: make(map[want]part),
		whole:   make(map[want]bool),
	}

	// Which buckets and clients are missing is known only once the digests have arrived.
	t.leafSource, _ = t.nextUsable(true)
	t.todo = []want{
		{component: message.History, level: 0, index: 0},
		{component: message.Clients, level: merkle.BucketLevel, index: 0},
		{component: message.Application, level: nodeLevel, index: 0},
	}
	t.leaves = make([]crypto.Digest, merkle.NumBuckets)
	t.digestsLeft = len(t.todo) - 1 // Only the history's frontier is a piece.

	if t.e.needsEpochs(state) {
		t.todo = append(t.todo, want{component: message.Configuration, level: 0, index: 0})
	}
}

// restart starts over with another source of the same state. If there is none, it looks for another state.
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

// nextUsable returns the next usable source in round-robin order. If differences is set, it prefers a source that
// sends differences.
func (t *transfer) nextUsable(differences bool) (source int, ok bool) {
	// The second lap settles for a source that does not send differences.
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
		// The tree over the clients has no fixed height, so a faulty source could pass off inner nodes as leaves. Fetching
		// the clients from the source of the leaves ensures that the right source is blamed if they do not match.
		return t.leafSource, t.usable(t.leafSource)
	}

	// Any other source would have to start the piece again.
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

// nextFetch builds a request for as many wants of the same kind as fit into it, in ascending order of index.
func (t *transfer) nextFetch(to int) message.Message {
	first := t.todo[len(t.todo)-1]
	q := t.newQuery(first, to)
	f := &fetch{to: to, at: t.e.tick, differences: q.differences}

	for len(t.todo) > 0 && len(f.wants) < q.limit {
		w := t.todo[len(t.todo)-1]

		// A request has one offset, so only its first piece can be continued. The rest must also come from the source
		// that sent the beginning, or nobody could be blamed if the piece were wrong.
		if p, ok := t.partial[w]; ok && (len(f.wants) > 0 || p.from != to) {
			t.dropPart(w)
		}

		sameKind := w.component == first.component && w.level == first.level && t.whole[w] == t.whole[first]
		if !sameKind || !q.add(t, w) {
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

// endFetch ends a request, and puts its incomplete wants back on the stack to be requested again.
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

// expireFetches ends the requests that have timed out.
func (t *transfer) expireFetches() {
	for i := 0; i < len(t.fetches); {
		f := t.fetches[i]
		if t.e.tick-f.at < t.patience(f) {
			i++
			continue
		}

		// Requests that expire together count as one timeout, or a single hiccup could use up all of maxLate.
		if s := &t.sources[f.to]; s.lateAt != t.e.tick {
			s.late++
			s.lateAt = t.e.tick
		}
		t.endFetch(f)

		// No other source can take over from the source of the leaves without sending its own digests; see pickSource.
		if t.needsLeafSource() && t.sources[t.leafSource].late >= maxLate {
			t.restart()
			return
		}
		i = 0
	}
}

// ban excludes a source that has sent wrong data, and reassigns its work.
func (t *transfer) ban(source int, why error) {
	t.sources[source].banned = true

	if len(t.e.sourceErrors) == maxSourceErrors {
		t.e.sourceErrors = t.e.sourceErrors[:0]
	}
	t.e.sourceErrors = append(t.e.sourceErrors, fmt.Errorf("fetching the state after batch %d from replica %d: %w",
		t.e.Transferring(), source, why))

	t.reassign(source)
}

// reassign ends all requests to a source, so that their wants are requested from others.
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

// needsLeafSource reports whether anything is missing that only leafSource may supply.
func (t *transfer) needsLeafSource() bool {
	return t.digestsLeft > 0 || slices.Contains(t.staged.clients, nil)
}

// keepPart keeps the beginning of a piece.
func (t *transfer) keepPart(w want, from int, data []byte) {
	t.dropPart(w)
	t.partial[w] = part{from: from, data: data}
	t.sources[from].bytes += len(data)
}

func (t *transfer) dropPart(w want) {
	p := t.partial[w]
	t.sources[p.from].bytes -= len(p.data)
	delete(t.partial, w)
}
