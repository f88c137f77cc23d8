package pbftclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/wire"
)

// An operation that does not change the state is answered without being ordered if a quorum gives the same
// answer. That takes one round trip and no disk sync. Otherwise the operation is ordered (extensions.md
// section 10).

// A reading is a read that is waiting for answers.
type reading struct {
	id      uint64 // a random nonce; see voucher.Key.Read
	epoch   uint64 // the epoch whose members were asked
	through *conn  // the replica that asks the others on the client's behalf, or nil
	s       *Session
	call    *Call
	ctx     context.Context //nolint:containedctx // the read outlives the function that starts it
	op      []byte
	asked   uint64 // a bitmap of the replicas that were asked
	answers []readAnswer
	begun   int64
	hedged  bool // set once all available replicas have been asked
	goal    readGoal
	pinning *pinning // nil unless the answers are being counted by batch

	transferWait time.Duration // see Client.allowForTransfers
	queued       time.Duration // how long the read has been seen to wait without any answer
}

// readings is a pool of empty *reading values.
var readings = sync.Pool{New: func() any { return new(reading) }}

func (r *reading) release() {
	clear(r.answers)
	*r = reading{answers: r.answers[:0]}
	readings.Put(r)
}

// A readAnswer is one replica's answer to a read.
type readAnswer struct {
	replica int
	digest  crypto.Digest
	result  []byte
	full    bool // set if the answer includes the result, and not just its digest
	order   bool // set if the replica cannot answer without ordering
	hasN    bool // set if the replica has said which batch its result reflects
	n       uint64
}

// Read returns the result of an operation that does not change the state, such as a get. It is linearizable,
// like [Session.Submit]: the result reflects every operation that was answered, to any client, before Read was
// called.
//
// Read normally does not order the operation. It falls back on ordering if no quorum of replicas gives the same answer,
// and the application cannot answer as of a given batch either. Result.N is then the batch that executed the operation.
// A key with only [RightQuery] waits for a later batch instead. Read returns the same errors as Submit.
func (s *Session) Read(ctx context.Context, op []byte) (Result, error) {
	return s.read(ctx, op, private.Ordinary)
}

func (s *Session) read(ctx context.Context, op []byte, hint private.Hint) (Result, error) {
	w := s.c.newWaiter()
	w.Op = op
	w.Read = true
	w.Result = Result{}
	w.Err = nil

	finished(s.start(ctx, []*Call{&w.Call}, hint))
	return s.await(ctx, w)
}

// errOrder ends a call of TryRead whose operation would have to be ordered.
var errOrder = errors.New("pbftclient: the replicas do not agree without ordering")

// TryRead is like [Session.Read], but never orders the operation. If the operation would have to be ordered,
// TryRead returns false and a nil error. It uses no request number, so several programs may call it with the
// same client id.
func (s *Session) TryRead(ctx context.Context, op []byte) (r Result, ok bool, err error) {
	return s.readUnordered(ctx, op, private.Ordinary)
}

func (s *Session) readUnordered(ctx context.Context, op []byte, hint private.Hint) (r Result, ok bool, err error) {
	c := s.c
	if c.standing().readOnly { // The caller could not fall back on ordering.
		return s.readAhead(ctx, op, hint)
	}
	c.awaitReplicas(ctx)

	w := c.newWaiter()
	w.Op = op
	w.Read = true
	w.Result = Result{}
	w.Err = nil

	c.mu.Lock()
	c.clock = c.now()

	// A read that cannot start still ends through await, which returns the waiter to the pool.
	if !s.tryRead(ctx, &w.Call, readGoal{kind: orFail, hint: hint}) {
		w.Err = errOrder
		w.done <- struct{}{}
	}
	c.sendAndUnlock()

	r, err = s.await(ctx, w)
	if errors.Is(err, errOrder) {
		return r, false, nil
	}
	return r, err == nil, err
}

// TryRead reads in the default session without ordering the operation. See [Session.TryRead].
func (c *Client) TryRead(ctx context.Context, op []byte) (r Result, ok bool, err error) {
	return c.first.TryRead(ctx, op)
}

// Read reads in the default session. See [Session.Read].
func (c *Client) Read(ctx context.Context, op []byte) (Result, error) { return c.first.Read(ctx, op) }

// awaitReplicas waits until a new client is connected to a quorum, because it would otherwise have to order its
// first read. Once enough replicas for ordering are connected, it waits at most Client.patience for the others.
func (c *Client) awaitReplicas(ctx context.Context) {
	for !c.waited.Load() {
		// The channel is taken together with the state, so that no announcement can slip in before the wait.
		c.mu.Lock()
		arrived := c.arrived
		hasQuorum := c.settled && !c.voters.Vouch(c.ahead()) && c.upMembers() >= c.quorum()
		pointless := c.confirm.refusal != nil || c.streams.phase != direct || c.closed
		var late <-chan time.Time
		if c.settled {
			late = time.After(time.Duration(c.pace.reachedAt-c.now()) + c.patience())
		}
		c.mu.Unlock()

		if hasQuorum || pointless {
			c.waited.Store(true)
			return
		}

		select {
		case <-arrived:
		case <-late:
			c.waited.Store(true)
		case <-c.ctx.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// announce wakes awaitReplicas and awaitNews.
func (c *Client) announce() {
	if c.arrived != nil {
		close(c.arrived)
	}
	c.arrived = make(chan struct{})
}

// tryRead starts a read, preferring the nearest replicas that have not been late recently. It returns false if
// the read cannot be started, for example because too few replicas are available.
func (s *Session) tryRead(ctx context.Context, call *Call, goal readGoal) bool {
	c := s.c
	if !c.settled || c.closed || len(call.Op) > c.limits.operation {
		return false
	}

	// The operation is copied, because a query may still be queued for a slow replica after the call has ended and its
	// caller has reused the memory.
	read := readings.Get().(*reading)
	read.id = random()
	read.epoch = c.epoch
	read.s = s
	read.call = call
	read.ctx = ctx
	read.op = bytes.Clone(call.Op)
	read.begun = c.clock
	read.goal = goal

	call.Result = Result{}
	call.Err = nil
	call.Number = 0

	var asked bool
	switch goal.kind {
	case givenBatch:
		// The batch is known already, so the round of first answers is skipped.
		read.hedged = true
		read.pinning = new(pinning)
		asked = c.pin(read, goal.at)
	case latestBatch:
		// A voucher does not say which batch it reflects, so the replicas must be asked directly.
		asked = c.askReplicas(read, c.quorum())
	default:
		asked = c.askThrough(read) || c.askReplicas(read, c.quorum())
	}

	if asked {
		c.reads[read.id] = read
	}
	return asked
}

// askThrough sends a read to the replica that forwards vouchers. It returns false if there is no such replica,
// or if it does not answer reads.
func (c *Client) askThrough(r *reading) bool {
	k := c.streams.through
	if k == nil || !k.up || !k.info.Reads {
		return false
	}

	// Vouchers pass through onRead, which accepts answers only from the replicas that count as asked.
	r.through = k
	r.hedged = true
	r.asked = 1 << k.index
	for _, t := range c.streams.tickets {
		r.asked |= 1 << t.Replica
	}
	k.reads = append(k.reads, wire.ReadQuery{Handle: r.s.handle, ID: r.id, Op: r.op, Vouched: true})
	return true
}

// askReplicas sends a read to count more replicas. If fewer are available, it asks none of them and returns
// false. The first replica is asked for the result and the others for its digest, but a hedged read asks all
// for the result.
func (c *Client) askReplicas(r *reading, count int) bool {
	var list []*conn
	for rank := 0; rank <= slowRank && len(list) < count; rank++ {
		for i := 0; i < len(c.members) && len(list) < count; i++ {
			k := c.conns[c.members[(int(c.spread%64)+i)%len(c.members)]]
			available := k.up && k.normal && k.info.Reads && r.asked&(1<<k.index) == 0
			if available && k.rank() == rank {
				list = append(list, k)
			}
		}
	}
	if len(list) < count {
		return false
	}

	for i, k := range list {
		r.asked |= 1 << k.index
		k.reads = append(k.reads, wire.ReadQuery{Handle: r.s.handle, ID: r.id, Op: r.op, Digest: i > 0 && !r.hedged})
		k.wakeUp()
	}
	return true
}

// Replicas are asked in order of rank. Within a rank, different clients start at different replicas.
const (
	nearRank = iota
	farRank
	slowRank
)

func (k *conn) rank() int {
	switch {
	case k.slowUntil > k.c.clock:
		return slowRank
	case k.isFar():
		return farRank
	}
	return nearRank
}

// askOthers sends a read to all available replicas that have not been asked yet.
func (c *Client) askOthers(r *reading) {
	r.hedged = true
	for c.askReplicas(r, 1) {
	}
}

// onRead counts a replica's answer.
func (c *Client) onRead(k *conn, reply *wire.ReadAnswer, ended []*Call) []*Call {
	read := c.reads[reply.ID]
	switch {
	case read == nil, reply.Pinned && read.pinning == nil:
		return ended
	case !reply.Pinned && (read.asked&(1<<k.index) == 0 || read.answered(k.index)):
		// Each replica may answer only once, or a faulty one could form a quorum by repeating itself.
		return ended
	case read.epoch != c.epoch:
		// The answers so far are from the voters of an earlier epoch, whose quorums the client no longer knows.
		read.pinning = nil
		return c.order(read, ended)
	case reply.Pinned:
		return c.onPinned(k, read, reply, ended)
	}

	// Quorums of different epochs need not overlap, so an answer from another epoch counts as a refusal. The client
	// hashes a full result itself, which ties that result to the digests of the other replicas.
	answer := readAnswer{
		replica: k.index,
		digest:  reply.Digest,
		result:  reply.Result,
		order:   reply.Order || reply.Epoch != read.epoch,
	}
	answer.full = reply.Digest.IsZero() && !answer.order
	answer.n = reply.N
	answer.hasN = !answer.order && read.through == nil && k.info.ReadsAt
	if answer.full {
		answer.digest = c.cluster.ValueDigest(answer.result)
	}

	c.pace.readWait.current = max(c.pace.readWait.current, read.queued)
	read.answers = append(read.answers, answer)
	most, full := read.agreed()
	switch need := c.quorum(); {
	case most >= need && full != nil && !read.goal.namesBatch():
		// Unlike a write, a read needs a quorum. Only that is sure to include a correct replica that has seen any given
		// earlier write.
		return c.finishRead(read, 0, full.result, ended)
	case read.through == k:
		// This replica sends its own answer last, so no more vouchers will arrive.
		if !reply.Order {
			c.useAllStreams("a read lacks vouchers")
		}
		return c.order(read, ended)
	case read.through != nil, len(read.answers) < need:
		// It is too early to tell.
	case read.pinning != nil, c.canPin(read):
		return c.settlePinned(read, ended)
	case !read.hedged:
		c.askOthers(read)
		fallthrough
	default:
		// There is no point in waiting for a timeout if the missing answers cannot complete the read.
		unanswered := c.unanswered(read)
		quorumImpossible := most+unanswered < need
		resultWithheld := full == nil && unanswered == 0
		if quorumImpossible || resultWithheld {
			ended = c.order(read, ended)
		}
	}
	return ended
}

// finishRead ends a read with its result. n is the batch that the result reflects, and is reported only if the caller
// asked for it.
func (c *Client) finishRead(r *reading, n uint64, result []byte, ended []*Call) []*Call {
	delete(c.reads, r.id)
	defer r.release()
	c.judgeRead(r)

	r.call.Result = Result{View: c.view, Value: result}
	if r.goal.namesBatch() {
		r.call.Result.N = n
	}
	return append(ended, r.call)
}

func (r *reading) answered(replica int) bool {
	return slices.ContainsFunc(r.answers, func(a readAnswer) bool { return a.replica == replica })
}

// agreed returns the size of the largest set of matching answers. It also returns an answer from that set that
// includes the result, or nil if there is none.
func (r *reading) agreed() (most int, full *readAnswer) {
	for i := range r.answers {
		a := &r.answers[i]
		equal := 0
		withResult := (*readAnswer)(nil)
		for j := range r.answers {
			if other := &r.answers[j]; !a.order && !other.order && other.digest == a.digest {
				equal++
				if other.full {
					withResult = other
				}
			}
		}

		if equal > most {
			most = equal
			full = withResult
		}
	}
	return most, full
}

// unanswered returns the number of replicas that were asked and may still answer.
func (c *Client) unanswered(r *reading) (count int) {
	for _, i := range c.members {
		if r.asked&(1<<i) != 0 && c.conns[i].up && !r.answered(i) {
			count++
		}
	}
	return count
}

// isOwedAnswer reports whether a connected replica has yet to answer a read, or the read's latest pinned query.
func (c *Client) isOwedAnswer(r *reading) bool {
	return c.unanswered(r) > 0 || (r.pinning != nil && c.awaited(r.pinning, false) != 0)
}

// order falls back on ordering a read, or ends it if its goal forbids that. Ordering happens on a new goroutine,
// because it may have to wait for room in the window.
func (c *Client) order(r *reading, ended []*Call) []*Call {
	delete(c.reads, r.id)
	if r.goal.kind != orOrder {
		r.call.Err = c.failure(r)
		return append(ended, r.call)
	}

	c.wg.Go(func() { finished(r.s.orderReads(r.ctx, []*Call{r.call}, r.goal.hint)) })
	return ended
}

// giveUpRead ends a read whose context has ended. The next read's deadline may be just as short, so the
// replicas that did not answer are marked as slow.
func (c *Client) giveUpRead(r *reading, cause error) *Call {
	delete(c.reads, r.id)
	if !r.hedged {
		c.markSlow(r, c.now())
	}

	c.countLost(r.begun)
	r.call.Err = fmt.Errorf("%w: %w (%s)", ErrNotSent, cause, c.state())
	return r.call
}

// abandonRead ends a read whose caller has stopped waiting. It returns nil if call is not a pending read.
func (c *Client) abandonRead(call *Call, cause error) []*Call {
	for _, r := range c.reads {
		if r.call == call {
			return []*Call{c.giveUpRead(r, cause)}
		}
	}
	return nil
}
