package sim

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// executed checks a batch that a replica or learner has executed. It must be the next batch in order, and
// have the same results as on every other replica.
func (k *checker) executed(h *host, x *consensus.Exec, out *execution.Output) {
	if h.liar != nil {
		return
	}
	s := &k.replicas[h.id]
	if x.N != s.executed+1 {
		k.fail("I2", "replica %d executed batch %d directly after batch %d", h.id, x.N, s.executed)
		return
	}
	s.executed = x.N
	k.checkAgreement(h, x.N, x.Digest, "executes")
	hist := &k.history
	switch size := uint64(len(hist.entries)); {
	case x.N == size+1:
		k.appendBatch(h, x, out)
	case x.N > size+1:
		k.fail("I2", "replica %d executed batch %d, but no replica has executed batch %d", h.id, x.N, size+1)
		return
	}
	e := &hist.entries[x.N-1]
	if next := out.Executed.Next; next != nil {
		k.ordered(h, next)
	}
	k.checkTimers(h, x, out.Fired, e.fired)
	if x.TimeUS != e.timeUS {
		k.fail("I19", "replica %d executed batch %d with time %d, but other replicas used %d", h.id, x.N, x.TimeUS, e.timeUS)
	}
	if got := h.engine.ExecutedRequests(); s.complete && got != e.total {
		k.fail("I3", "replica %d has executed %d operations up to batch %d, but the model has executed %d",
			h.id, got, x.N, e.total)
	}
	if digestsOf(out.Blocks) != e.blocks {
		k.fail("I12", "replica %d disagrees with the other replicas about the results of batch %d", h.id, x.N)
	}
	if got := fmt.Sprint(out.Executed.Windows); got != e.windows {
		k.fail("I13", "replica %d has client windows %s at batch %d, but other replicas have %s", h.id, got, x.N, e.windows)
	}
}

// appendBatch adds a batch to the history, and compares its first execution with the model.
func (k *checker) appendBatch(h *host, x *consensus.Exec, out *execution.Output) {
	hist := &k.history
	k.countBatch(x)
	if len(out.Executed.Skipped) > 0 {
		k.w.cover.add("batches with skipped groups")
	}
	k.checkTime(h, x)
	k.checkExpiry(x)
	k.checkPrepared(h, x)
	results, forged := hist.run(x, func(g *request.GroupView, r *request.Request) bool {
		return k.verdictOn(x, out, g, r) != 0
	})
	k.checkKeyMemory(h)
	if forged != "" {
		k.fail("I4", "batch %d executes an operation that client %s did not issue", x.N, forged)
	}
	hist.entries = append(hist.entries, executedBatch{
		timeUS: x.TimeUS, total: hist.total, blocks: digestsOf(out.Blocks), windows: fmt.Sprint(out.Executed.Windows),
		fired: hist.fired, view: x.View,
	})
	k.countTimers(x)
	k.compareResults(h, x, out, results)
	k.checkApprovals(x, out)
	for i := range out.Executed.Windows {
		w := &out.Executed.Windows[i]
		if w.Gone && hist.rights.retired[w.Client] {
			continue
		}
		if w.Gone || !hist.client(w.Client).sameWindow(w, hist.window) {
			k.fail("I13", "replica %d: the window of client %s at batch %d differs from the model's", h.id, w.Client, x.N)
		}
	}
}

func (k *checker) countBatch(x *consensus.Exec) {
	switch {
	case x.Batch == nil:
		k.w.cover.add("null batches executed")
	case x.Batch.Header.Count == 0:
		k.w.cover.add("empty batches executed")
	default:
		k.w.cover.add("batches executed")
	}
}

// digestsOf lists the digests of a batch's blocks.
func digestsOf(blocks []execution.Block) (s string) {
	for i := range blocks {
		s += fmt.Sprintln(blocks[i].Client, blocks[i].Session, blocks[i].Digest.Hex())
	}
	return s
}

// checkTime checks that the agreed time increases, and is not too far ahead of all correct clocks (I19).
func (k *checker) checkTime(h *host, x *consensus.Exec) {
	last := k.history.lastUS
	if !k.history.advancesTime(x) {
		if x.TimeUS != last {
			k.fail("I19", "batch %d has no requests, but its time is %d and that of the previous batch is %d",
				x.N, x.TimeUS, last)
		}
		return
	}
	if x.TimeUS <= last {
		k.fail("I19", "batch %d has time %d, but the previous batch has time %d", x.N, x.TimeUS, last)
	}
	k.maxClock = max(k.maxClock, h.clock())
	if ahead := x.TimeUS - k.maxClock - k.w.plan.MaxDrift; ahead > int64(x.N) {
		k.fail("I19", "the time of batch %d is %d us ahead of every clock", x.N, ahead)
	}
	k.history.lastUS = x.TimeUS
}

// compareResults compares the engine's answers with those of the model (I3, I18).
func (k *checker) compareResults(h *host, x *consensus.Exec, out *execution.Output, want []modelResult) {
	compared := make([]int, len(out.Blocks)) // compared counts the results compared so far in each block.
	for _, m := range want {
		b := slices.IndexFunc(out.Blocks, func(b execution.Block) bool {
			return b.Client == m.client && b.Session == m.session
		})
		if b < 0 || compared[b] == len(out.Blocks[b].Results) || !m.same(&out.Blocks[b].Results[compared[b]]) {
			k.fail("I3", "replica %d answers request %d of %s in batch %d differently from the model",
				h.id, m.number, m.client, x.N)
			return
		}
		compared[b]++
	}
}

// same reports whether an engine's result matches the model's.
func (m *modelResult) same(r *request.Result) bool {
	if r.Number != m.number || r.Status != m.status {
		return false
	}
	switch m.status {
	case request.StatusExpired:
		return r.N == 0
	case request.StatusRejected:
		return r.N == m.outcome.n
	}
	return m.outcome.is(r)
}

// installed checks a state that came from other replicas (I12).
func (k *checker) installed(h *host, st *message.State) {
	if h.liar != nil {
		return
	}
	s := &k.replicas[h.id]
	if d := message.CheckpointDigest(clusterID, st); k.states[st.N] != d {
		k.fail("I12", "replica %d installed state %s at batch %d, but other replicas have %s", h.id, d, st.N, k.states[st.N])
	}
	if st.N > s.executed {
		s.executed = st.N
		s.complete = false
	}
	if err := h.checkPieces(st.N); err != nil {
		k.fail("I12", "replica %d installed a state at batch %d that does not match its digest: %v", h.id, st.N, err)
	}
}

// checkPieces rehashes the state of checkpoint n, if the replica has it, and compares the result with its digest.
func (h *host) checkPieces(n uint64) error {
	r := h.engine.OpenSnapshot(n)
	if r == nil {
		return nil
	}
	defer r.Release()
	k, err := execution.NewPieceChecker(clusterID, h.w.plan.ClientWindow, r.State())
	for done := false; !done && err == nil; {
		var list []execution.Piece
		list, done, err = r.Next()
		for i := 0; i < len(list) && err == nil; i++ {
			err = k.Add(&list[i])
		}
	}
	if err != nil {
		return err
	}
	return k.Done()
}

// issued records a request of a client (I4, I42).
func (k *checker) issued(c *client, r *operation, session uint64) {
	key := requestKey{client: c.name, number: r.number}
	k.history.issued[key] = issuedRequest{op: string(r.op), session: session}
	k.noteSent(key)
}

// answered checks an outcome that a client has accepted. If gateway is negative, senders is the number of
// replicas that sent the outcome. Otherwise gateway is the replica that collected the replies for the client.
func (k *checker) answered(c *client, r *operation, res *request.Result, senders, gateway int) {
	k.w.trace.line(k.w, "client %d: #%d is %s at n%d", c.index, r.number, res.Status, res.N)
	if gateway >= 0 && k.w.hosts[gateway].liar != nil {
		k.w.cover.add("answers of lying gateways")
		return // A caller has no choice but to trust its gateway.
	}
	if gateway < 0 && senders <= k.w.plan.maxF() {
		k.fail("I22", "client %d accepts the answer of %d replicas to #%d", c.index, senders, r.number)
	}
	k.w.cover.add("answers: " + c.plan.Mode.String())
	if res.Tombstone {
		k.w.cover.add("answers without a result")
	}
	o := k.history.answers[requestKey{client: c.name, number: r.number}]
	if o != nil && o.spent && res.Status == request.StatusRejected {
		return
	}
	if res.Status != request.StatusOK || o == nil {
		k.fail("I16", "client %d accepted that #%d is %s at batch %d, but the history does not contain it",
			c.index, r.number, res.Status, res.N)
		return
	}
	if r.group.Session != o.session || !o.is(res) {
		k.fail("I18", "client %d accepted the result %q for #%d at batch %d, but the history has %q at batch %d",
			c.index, res.Value, r.number, res.N, o.value, o.n)
	}
	// The request must be ordered after every request, from any client, that was answered before it was issued.
	if o.position <= r.after {
		k.fail("I18", "client %d: #%d was ordered in batch %d, although it was issued after an answer from batch %d",
			c.index, r.number, o.n, r.after>>20)
	}
	k.answeredUpTo = max(k.answeredUpTo, o.position)
	k.countOrderedRead(r, o)
	k.checkReceipts(c, r, o)
	k.w.readAtOnce(c, r.op)
}
