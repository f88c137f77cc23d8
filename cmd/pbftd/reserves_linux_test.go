package main

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

// This file fills queues and budgets, and checks what they still let through.

func TestRealProcessesKeepTheirReservesAndLimitsOnFlow(t *testing.T) {
	if !longtest.Enabled() {
		t.Skip("this test starts two clusters; run: make long")
	}
	t.Run("queues", func(t *testing.T) {
		r := newFlowRig(t)
		r.run(t, "bytes of a peer's queries", "bob", r.queuesLargePeerQueries)
		r.run(t, "number of a peer's queries", "bob", r.asksBesideAFlood)
		r.run(t, "reads that wait for a batch", "bob", func(x *trial) {
			r.distance.Store(200) // Reads may wait for longer if the backups are far away.
			defer r.distance.Store(0)
			r.waitsBesideAFlood(x, 10_000, &pbftv1.ReadQuery{Op: readOf("none"), Pinned: true, At: 1 << 40})
		})
		r.run(t, "reads that wait for a quorum", "bob", func(x *trial) {
			r.waitsBesideAFlood(x, 8192, &pbftv1.ReadQuery{Op: readOf("none"), Vouched: true})
		})
		r.run(t, "groups in the inbox", "bob", r.fillsTheInboxWithSmallGroups)
	})
	t.Run("budgets", func(t *testing.T) {
		r := newFlowRig(t, "max_batch_bytes: 260 KiB", "status_budget: 260 KiB", "window_bytes: 8320 KiB")
		r.run(t, "votes", "bob", r.asksForVotesAfterBodies)
		r.run(t, "bodies before an overdue checkpoint", "bob", r.asksWhileACheckpointIsOverdue)
		r.run(t, "bodies of a new view", "bob", r.asksForASelectedBody)
	})
}

// peerReads sends the asker's reads, and records the answers. An owner's reads leave the queue in order, even if they
// time out, so one that is answered before an earlier one has found no room.
type peerReads struct {
	x        *trial
	peer     *flowPeer
	last     uint64
	outcomes sync.Map // outcomes maps the id of each answered read to whether it has a result.
	open     atomic.Int64
}

func (r *flowRig) peerReads(x *trial) *peerReads {
	base := r.nonces.Add(1) << 32 // The answers to an earlier trial's reads may still be arriving.
	p := &peerReads{x: x, peer: r.asker, last: base}
	r.asker.watch(func(m message.Message) {
		if v, ok := m.(*message.Voucher); ok && v.ID > base {
			p.outcomes.Store(v.ID, !v.Digest.IsZero())
			p.open.Add(-1)
		}
	})
	return p
}

// send sends n reads for each owner in turn, and returns the id of the first.
func (p *peerReads) send(n int, op []byte, owners ...string) uint64 {
	var all []message.Message
	for _, owner := range slices.Repeat(owners, n) {
		p.last++
		all = append(all, &message.Read{ID: p.last, Op: op, Owner: owner})
	}
	p.open.Add(int64(len(all)))
	p.peer.tell(all...)
	return p.last + 1 - uint64(len(all))
}

func (p *peerReads) waiting(id uint64) bool {
	_, answered := p.outcomes.Load(id)
	return !answered
}

// served waits for the answer to a read, and reports whether it has a result.
func (p *peerReads) served(id uint64) bool {
	testport.Until(p.x, "a read is answered", func() bool { return !p.waiting(id) })
	ok, _ := p.outcomes.Load(id)
	return ok.(bool)
}

func (p *peerReads) drain() {
	testport.Until(p.x, "all reads are answered", func() bool { return p.open.Load() == 0 })
}

// queuesLargePeerQueries expects one name to get seven eighths of a peer's sixth of 128 MiB, and another name to find
// room after that. Up to 32 consecutive reads share a query, so they stay far below the limit on the number of queries.
func (r *flowRig) queuesLargePeerQueries(x *trial) {
	const share, overhead, blockers = 128 * mib / 6 * 7 / 8, 256, 1000
	p, costly, large := r.peerReads(x), r.costly(x, 4), readOf(strings.Repeat("k", 4000))
	testport.Until(x, "costly reads hold up the large ones for long enough", func() bool {
		p.drain()
		first := p.send(blockers, costly, "alice") + blockers
		for range 5 {
			p.send(1000, large, "alice")
			p.served(p.send(1, readOf("none"), "carol")) // The test's own send queue would overflow otherwise.
		}
		for range 150 { // Single reads fill the room that was too small for 32.
			p.send(1, large, "alice")
			p.send(1, readOf("none"), "carol")
		}
		end, served, waiting := p.send(32, large, "dave"), 0, 0
		for id := end; id <= p.last; id++ {
			if p.served(id) {
				served++
			}
		}
		p.served(p.send(1, readOf("none"), "carol"))
		for id := first; id < end; id++ {
			if p.waiting(id) {
				waiting += overhead + len(large)
			}
		}
		if !p.waiting(first - 1) {
			return false
		}
		flowWithin(x, "bytes of large reads", waiting, share-blockers*(overhead+len(costly))-64*kib, share)
		flowWithin(x, "served reads of another name", served, 32, 32)
		return true
	})
	p.drain()
}

// asksBesideAFlood ends a flood with reads of a light and a flooding name in turn. Without a reserve, the light name
// could have the luck to get a place that has just become free, but not every time.
func (r *flowRig) asksBesideAFlood(x *trial) {
	const pairs = 16
	p, costly := r.peerReads(x), r.costly(x, 4)
	testport.Until(x, "the light name is served while the flood is refused", func() bool {
		p.drain()
		blocker := p.send(1500, costly, "alice", "carol") + 2000
		first := p.send(pairs, readOf("none"), "alice", "dave")
		for id := first; id < p.last; id += 2 {
			if !p.served(id+1) || p.waiting(id) {
				return false
			}
		}
		return p.waiting(blocker)
	})
	p.drain()
}

// waitsBesideAFlood sends reads that can only time out. After one name has taken seven eighths of the places, another
// may take more until it holds a sixteenth as many as remain free.
func (r *flowRig) waitsBesideAFlood(x *trial, limit int, q *pbftv1.ReadQuery) {
	fill := func(who string, steps int) (admitted int, expire func()) {
		c := &flowClient{stream: x.as(who, r.name("public")).session(who, 1, 1, tickets()...)}
		var t flowTally
		for step := range steps {
			c.read(1+1000*step, 1000, q)
			c.read(0, 1, &pbftv1.ReadQuery{Op: readOf("none")}) // All refusals precede the answer to this read.
			c.count(&t, 0, 1)
		}
		return 1000*steps - t.answers, func() { c.count(&t, 1000*steps, 0) }
	}
	testport.Until(x, "both names get their shares before any read times out", func() bool {
		first, expireFirst := fill("bob", 9)
		second, expireSecond := fill("dave", 1)
		if x.Logf("%d and %d reads are waiting", first, second); first == limit*7/8 && second == limit/8/17+1 {
			return true
		}
		expireFirst()
		expireSecond()
		return false
	})
}

// fillsTheInboxWithSmallGroups sends bursts that are too small for the inbox's limit on bytes. It repeats a request
// that has been executed, so nothing else can refuse them for overload.
func (r *flowRig) fillsTheInboxWithSmallGroups(x *trial) {
	const streams, each, limit = 48, 4096, 65536
	g := r.client(x).group(1, nil)
	x.order(g)
	in := &wire.Raw{Data: must(proto.Marshal(&pbftv1.SessionRequest{
		Opens:  []*pbftv1.Open{{Client: g.Client, Session: 1}},
		Groups: slices.Repeat(onStream(0, g), each),
		Closes: []uint32{0},
	}))}
	var clients []*flowClient
	for range streams {
		clients = append(clients, &flowClient{stream: x.session("", 0, 0)})
	}
	testport.Until(x, "groups are refused", func() bool {
		for _, c := range clients {
			must(0, c.stream.SendMsg(in))
		}
		flowWithin(x, "waiting groups", r.level(x, `pbft_inbox_items{class="clients"}`), 0, limit)
		refused := 0
		for _, c := range clients {
			for _, refusal := range c.refusals() {
				if refused++; refusal.GetReason() != flowOverloaded {
					x.Fatalf("got the refusal %v, want one for overload", refusal)
				}
			}
		}
		r.asker.sync(x) // The inbox is now empty.
		flowWithin(x, "refused groups", refused, 0, streams*each-limit)
		return refused > 0
	})
}

// emptyLog orders requests up to a checkpoint, waits until that is stable, and returns its batch.
func (c *flowClient) emptyLog() *message.Batch {
	b := c.order(nil)
	for b.Header.N%uint64(c.rig.config.CheckpointInterval) != 0 {
		b = c.order(nil)
	}
	testport.Until(c.x, "the checkpoint is stable", func() bool { return c.x.metric("pbft_low_watermark") == b.Header.N })
	return b
}

// renewBudget waits until the current busy interval is over.
func (r *flowRig) renewBudget(x *trial) {
	r.asker.sync(x)
	time.Sleep(600 * time.Millisecond)
	r.asker.sync(x)
}

// asksForVotesAfterBodies uses up its budget with ever smaller bodies, and then asks for three times as many votes as
// the reserve covers. It tries again if a new interval begins in between.
func (r *flowRig) asksForVotesAfterBodies(x *trial) {
	c := r.client(x)
	h := c.emptyLog().Header.N
	var queries []message.Message
	for _, size := range []int{32 * kib, 4 * kib, 512, 0} {
		queries = append(queries, slices.Repeat([]message.Message{flowFetch(c.order(flowPut(size)))}, 10)...)
	}
	behind := &message.Status{View: r.view, Status: message.Normal, H: h, LastExecuted: h, LastCommitted: h,
		HasBody: 1<<64 - 1}
	queries = append(queries, slices.Repeat([]message.Message{behind}, 120)...)
	var charged atomic.Int64
	r.asker.watch(func(m message.Message) {
		switch m := m.(type) {
		case *message.Prepare, *message.Commit:
			charged.Add(64)
		case *message.Committed:
			charged.Add(int64(48 * len(m.Entries)))
		}
	})
	r.renewBudget(x)
	testport.Until(x, "votes get another sixteenth of the budget", func() bool {
		charged.Store(0)
		r.asker.tell(queries...)
		r.renewBudget(x)
		got, want := int(charged.Load()), r.config.StatusBudget/16
		x.Logf("bytes of votes: %d", got)
		return got > want-kib && got < want+kib
	})
}

// fetchOften asks for a body 200 times with a fresh budget, and returns the number of bytes that it gets. Bodies arrive
// in order, so the marker ends the answers.
func (r *flowRig) fetchOften(x *trial, b, marker *message.Batch) int {
	var received atomic.Int64
	var ended atomic.Bool
	r.asker.watch(func(m message.Message) {
		if m, ok := m.(*message.Body); ok && m.Batch.Digest == b.Digest {
			received.Add(int64(len(b.Body)))
		} else if ok && received.Load() > 0 {
			ended.Store(true)
		}
	})
	r.renewBudget(x)
	r.asker.repeat(200, flowFetch(b))
	testport.Until(x, "all answers have arrived", func() bool {
		r.asker.tell(flowFetch(marker))
		return ended.Load()
	})
	x.Logf("bytes of bodies: %d", received.Load())
	return int(received.Load())
}

func (r *flowRig) asksWhileACheckpointIsOverdue(x *trial) {
	c := r.client(x)
	stable, large := c.emptyLog(), c.order(flowPut(64*kib))
	r.update(func() { r.frozen = true })
	expect := func(batches, budget int) {
		for x.metric("pbft_last_executed") < stable.Header.N+uint64(batches) {
			c.admit(1, 1, nil)
			testport.Until(x, "the request is executed", func() bool { return x.metric("pbft_pending_requests") == 0 })
		}
		testport.Until(x, "the answers within one interval match the budget", func() bool {
			got := r.fetchOften(x, large, stable)
			return got > budget-2*len(large.Body) && got <= budget
		})
	}
	expect(2*r.config.CheckpointInterval-1, r.config.StatusBudget)
	expect(2*r.config.CheckpointInterval, 32*r.config.StatusBudget)
}

// reelect moves to the next view that has the same primary. The batch must be the only one in the log.
func (r *flowRig) reelect(x *trial, b *message.Batch) {
	var stable atomic.Pointer[message.StableCertificate]
	r.asker.watch(func(m message.Message) {
		if m, ok := m.(*message.StableCertificate); ok && m.Certificate.N() == b.Header.N-1 {
			stable.Store(m)
		}
	})
	testport.Until(x, "the certificate has arrived", func() bool {
		r.asker.tell(&message.FetchCertificate{Epoch: r.config.Epoch})
		return stable.Load() != nil
	})
	prepared := []message.PQ{{N: b.Header.N, Digest: b.Digest, View: r.view}}
	r.update(func() { r.view += 4 })
	for _, p := range r.voters {
		m := &message.ViewChange{Epoch: r.config.Epoch, Replica: p.index, Incarnation: message.FirstIncarnation,
			NewView: r.view, H: b.Header.N - 1, Certificate: stable.Load().Certificate, P: prepared, Q: prepared}
		m.Signature = p.signer.Sign(r.cluster, crypto.TagViewChange, m.AppendSigned(nil))
		p.tell(m)
	}
	testport.Until(x, "the new view has begun", func() bool { return x.metric("pbft_view") == r.view })
}

// asksForASelectedBody asks for long enough to get four windows at the discount, which ends after two.
func (r *flowRig) asksForASelectedBody(x *trial) {
	c := r.client(x)
	stable, large := c.emptyLog(), c.order(flowPut(64*kib))
	r.reelect(x, large)
	got, want, began := 0, 2*r.config.WindowBytes, time.Now()
	for range 4 {
		got += r.fetchOften(x, large, stable)
	}
	flowWithin(x, "bytes in all", got, want, want+r.config.StatusBudget*flowIntervals(began))
}
