package main

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/message"
)

// This file exceeds the limits in flow-control.md.

func TestRealProcessesKeepTheirLimitsOnFlow(t *testing.T) {
	if !longtest.Enabled() {
		t.Skip("this test takes over a minute; run: make long")
	}
	// These settings keep other limits from hiding those under test. Each rig's first trial needs an unused primary.
	const roomy = "depth: 48\npipeline: 48\nmax_pending_bytes: 128 MiB\nclient_pending_bytes: 128 MiB"
	t.Run("long timeout", func(t *testing.T) {
		r := newFlowRig(t, roomy)
		r.run(t, "budget for relays", "bob", r.retriesMany)
		r.run(t, "window", "bob", r.fillsTheWindow)
		r.run(t, "requests in flight", "carol", r.burstsUnderAnOldName)
		r.run(t, "floods", "carol", r.floods)
		r.run(t, "budget for queries", "bob", r.asksTooOften)
		r.run(t, "budgets for bodies", "bob", r.asksForTooMuch)
		r.run(t, "queries of callers", "bob", r.queuesQueries)
		r.run(t, "queries of a peer", "bob", r.queuesPeerQueries)
		r.run(t, "reads that wait for a batch", "carol", r.readsAhead)
		r.run(t, "send queue for votes", "bob", r.ignoresEchoes)
		r.run(t, "send queue for vouchers", "bob", r.ignoresVouchers)
		r.run(t, "send queue for replies", "bob", r.ignoresReplies)
		r.run(t, "send queue for bodies", "bob", r.ignoresBodies)
		r.run(t, "send queue for proposals", "bob", r.ignoresProposals)
		r.run(t, "large requests in flight", "carol", r.burstsLarge)
	})
	t.Run("short timeout", func(t *testing.T) {
		r := newFlowRig(t, roomy, "view_change_timeout: 2")
		r.run(t, "bytes in flight", "bob", r.fillsTheLinks)
		r.run(t, "backlogs of clients and of a peer", "bob", r.relaysABacklog)
		r.run(t, "work in flight and its backlog", "carol", r.burstsCostly)
		r.run(t, "inbox of a peer", "bob", r.fillsAPeersInbox)
		r.run(t, "inbox of clients", "bob", r.fillsTheClientsInbox)
		r.run(t, "budget for relays under load", "proxy", r.retriesAfterALoad)
		log := r.pipeLog(t)
		r.run(t, "log lines", "bob", func(x *trial) { r.ignoresTheLog(x, log) })
	})
	t.Run("backlog of a backup", func(t *testing.T) {
		l := newLab(t)
		excess{"backlog", "bob", `OVERLOADED.*retry_after_ms`, flowBacklogAtABackup}.try(t, l, l.ports["public0"])
	})
}

const flowOverloaded = pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED

// flowPut returns a put, which is exempt from the limit on requests in flight.
func flowPut(size int) []byte {
	return (&op.Op{Kind: op.KindRequest, Request: putOf("big0", size)}).Encode()
}

// costly returns an operation that compares flowKeys keys n times, and is too small to reach any limit on bytes.
func (r *flowRig) costly(x *trial, n int) []byte {
	x.succeeds(putsOf("k", flowKeys, 0))
	exist := op.Compare{Span: op.Span{Key: []byte("k"), End: []byte("l")}, Target: op.TargetVersion, Relation: op.Greater}
	all := op.Request{Kind: op.Txn, Compares: slices.Repeat([]op.Compare{exist}, n)}
	return (&op.Op{Kind: op.KindRequest, Request: all}).Encode()
}

// flowIntervals returns the largest number of busy intervals that can have overlapped the time since began.
func flowIntervals(began time.Time) int { return 2 + int(time.Since(began)/(500*time.Millisecond)) }

func flowWithin(x *trial, what string, got, least, most int) {
	x.Helper()
	if x.Logf("%s: %d", what, got); got < least || got > most {
		x.Fatalf("want between %d and %d", least, most)
	}
}

// retriesMany has the primary relay to three peers. It has executed next to nothing, so it has the smallest budget:
// 64 KiB at once, which one group may overdraw, and a quarter of that in each interval.
func (r *flowRig) retriesMany(x *trial) {
	var relayed atomic.Int64
	r.asker.watch(func(m message.Message) {
		if m, ok := m.(*message.Relay); ok {
			relayed.Add(int64(3 * len(m.Group.Raw)))
		}
	})
	r.hold()
	c, began := r.client(x), time.Now()
	c.retry = true
	c.admit(500, 1, flowPut(3*kib))
	testport.Until(x, "the budget has been refilled", func() bool { return relayed.Load() > 64*kib })
	time.Sleep(500 * time.Millisecond)
	flowWithin(x, "relayed bytes", int(relayed.Load()), 1, (64+10+16*flowIntervals(began))*kib)
}

// retriesAfterALoad expects the budget to be 1/16 of the rate of execution, which the primary remembers while nothing
// commits. It may need several attempts, because the test and the primary measure different rates if either is held up.
func (r *flowRig) retriesAfterALoad(x *trial) {
	const rounds, size, smallestBudget = 5, 2000 * kib, 32 * kib
	var charged atomic.Int64
	r.asker.watch(func(m message.Message) {
		if m, ok := m.(*message.Relay); ok {
			charged.Add(int64(6 * len(m.Group.Raw))) // Each of the three receivers is expected to forward its copy.
		}
	})
	bulk, retrying := r.client(x), r.client(x.as("dave", r.name("public")))
	retrying.retry = true
	var want float64
	testport.Until(x, "the relays take 1/16 of the rate of execution", func() bool {
		r.drain(x)
		began := time.Now()
		for range rounds {
			r.hold()
			bulk.admit(1, 1, make([]byte, size))
			time.Sleep(400 * time.Millisecond) // The backups seem to be behind links of 40 Mbit/s.
			r.drain(x)
		}
		want = max(rounds*size/time.Since(began).Seconds()/16, smallestBudget)
		r.hold()
		retrying.admit(200, 1, flowPut(3*kib))
		r.asker.sync(x) // The saved credit has now been spent.
		before, began := charged.Load(), time.Now()
		time.Sleep(time.Second)
		r.asker.sync(x)
		got := float64(charged.Load()-before) / time.Since(began).Seconds()
		x.Logf("the relays take %.0f KiB per second, and should take %.0f", got/kib, want/kib)
		return got > want*3/4 && got < want*3/2
	})
	if want < 2*smallestBudget {
		x.Skip("this machine executes too slowly to raise the budget clearly above its minimum")
	}
}

func (r *flowRig) fillsTheWindow(x *trial) {
	c := r.client(x)
	c.retire(c.order(nil))
	r.update(func() { r.frozen = true })
	high := x.metric("pbft_low_watermark") + uint64(r.config.Window())
	for range 2 * r.config.Window() {
		c.admit(1, 1, nil)
		testport.Until(x, "the request is executed, or the window is full", func() bool {
			return x.metric("pbft_pending_requests") == 0 || x.metric("pbft_last_executed") >= high
		})
	}
	flowWithin(x, "last proposal", int(r.voters[0].sync(x)), int(high), int(high))
	flowWithin(x, "waiting requests", int(x.metric("pbft_pending_requests")), r.config.Window(), 2*r.config.Window())
}

// burstsUnderAnOldName repeats its burst until the name has had far more requests executed than its limit allows.
func (r *flowRig) burstsUnderAnOldName(x *trial) {
	clients, rounds := []*flowClient{r.client(x), r.client(x), r.client(x), r.client(x)}, 0
	testport.Until(x, "the name has 1,024 requests in flight", func() bool {
		r.drain(x)
		began := time.Now()
		clients[0].order(nil)
		ticks := 3 + int(time.Since(began)/(10*time.Millisecond)) // The primary rounds the latency up.
		r.hold()
		for _, c := range clients {
			c.submit(4, 256, readOf("none"))
		}
		flying := r.inFlight(x).requests
		flowWithin(x, "requests in flight", flying, 0, max(1024, 256*ticks))
		rounds++
		return rounds > 2 && flying >= 1024
	})
}

// burstsLarge must follow a trial that has raised the limit on the bytes in flight of all names together.
func (r *flowRig) burstsLarge(x *trial) {
	c, began := r.client(x), time.Now()
	c.order(nil)
	ticks := 3 + int(time.Since(began)/(10*time.Millisecond))
	r.hold()
	c.admit(30, 1, make([]byte, 200*kib))
	flowWithin(x, "bytes in flight", r.inFlight(x).bytes, 1, 512*max(1024, 256*ticks)+201*kib)
}

// floods may need several attempts, because a light client that the machine holds up no longer counts as active.
// Slow rounds make that rarer, since the primary then waits longer for it.
func (r *flowRig) floods(x *trial) {
	const burst = 200 // This covers the 20 ms of work that a name may do ahead of its share.
	clients := []*flowClient{r.client(x), r.client(x), r.client(x), r.client(x)}
	light := r.client(x.as("dave", r.name("public")))
	var proposed atomic.Int64
	r.asker.watch(func(m message.Message) {
		if m, ok := m.(*message.PrePrepare); ok {
			for _, g := range m.Batch.Groups {
				if string(g.Client) != light.id {
					proposed.Add(1)
				}
			}
		}
	})
	rate := func(meanwhile func()) float64 {
		r.drain(x)
		r.hold()
		for _, c := range clients {
			c.submit(1000, 1, readOf("none"))
		}
		waiting := int64(x.metric("pbft_pending_requests")) - int64(r.inFlight(x).requests)
		meanwhile()
		proposed.Store(0)
		began := time.Now()
		for proposed.Load() < waiting-1000 && time.Since(began) < 10*time.Second {
			r.update(func() { r.vote(len(r.held)) })
			for round := time.Now(); time.Since(round) < 150*time.Millisecond; time.Sleep(20 * time.Millisecond) {
				meanwhile()
			}
		}
		return float64(proposed.Load()-burst) / time.Since(began).Seconds()
	}
	alone := rate(func() {})
	testport.Until(x, "the flood is paced", func() bool {
		paced := rate(func() { light.submit(1, 1, nil) })
		x.Logf("the flood gets %.0f groups per second alone, and %.0f beside a light client", alone, paced)
		return paced > 0 && paced <= 770
	})
}

func (r *flowRig) asksTooOften(x *trial) {
	c := r.client(x)
	c.retire(c.order(nil))
	var answers atomic.Int64
	began := time.Now()
	r.asker.sync(x)
	r.asker.watch(func(m message.Message) {
		if _, ok := m.(*message.StableCertificate); ok {
			answers.Add(1)
		}
	})
	r.asker.repeat(5000, &message.FetchCertificate{Epoch: r.config.Epoch})
	r.asker.sync(x)
	flowWithin(x, "answers", int(answers.Load()), 128, 256*flowIntervals(began)) // A Status is a query too.
}

func flowFetch(b *message.Batch) message.Message {
	return &message.FetchBody{Digests: []crypto.Digest{b.Digest}}
}

// asksForTooMuch asks for a body while it is in the log, and again once it is in the history. Bodies arrive in order,
// so an older one marks the end of the answers.
func (r *flowRig) asksForTooMuch(x *trial) {
	c := r.client(x)
	marker := c.order(nil)
	c.retire(marker)
	large := c.order(flowPut(256 * kib))
	ask := func(what string, budget int) {
		var received atomic.Int64
		var ended atomic.Bool
		r.asker.watch(func(m message.Message) {
			if m, ok := m.(*message.Body); ok && m.Batch.Digest == large.Digest {
				received.Add(int64(len(large.Body)))
			} else if ok && received.Load() > 0 {
				ended.Store(true)
			}
		})
		time.Sleep(time.Second) // The budget is renewed meanwhile.
		began := time.Now()
		r.asker.sync(x)
		r.asker.repeat(200, flowFetch(large))
		r.asker.sync(x)
		most := (budget + len(large.Body)) * flowIntervals(began)
		testport.Until(x, "all answers have arrived", func() bool {
			r.asker.tell(flowFetch(marker))
			return ended.Load()
		})
		flowWithin(x, what, int(received.Load()), budget-len(large.Body), most)
	}
	ask("bytes from the log", r.config.StatusBudget)
	c.retire(large)
	ask("bytes from the history", 4*r.config.StatusBudget)
}

// fillsTheLinks allows for the last batch, which is proposed just below the limit.
func (r *flowRig) fillsTheLinks(x *trial) {
	r.hold()
	r.client(x).admit(250, 1, flowPut(4*kib))
	first := r.inFlight(x)
	flowWithin(x, "bytes of the first round", first.bytes, 64*kib, (128+32)*kib)
	flowWithin(x, "bytes of its largest batch", first.largest, 1, 32*kib)
	last := r.voters[0].sync(x)
	r.update(func() { r.vote(first.batches) })
	testport.Until(x, "the first round is executed", func() bool { return x.metric("pbft_last_executed") >= last })
	flowWithin(x, "bytes of the second round", r.inFlight(x).bytes, 1, (128*kib+first.bytes)*5/4)
}

// burstsCostly cannot know what the primary expects a request to cost. But the primary admits 500 ms of them and
// proposes 50 ms, so the ratio is the same on any machine.
func (r *flowRig) burstsCostly(x *trial) {
	c, costly := r.client(x), r.costly(x.as("bob", r.name("public")), 4)
	testport.Until(x, "the excess is refused, and about a tenth of the rest is in flight", func() bool {
		r.drain(x)
		for range 100 { // This also lifts the limit on the number of requests in flight.
			c.order(costly)
		}
		r.hold()
		refused := c.submit(500, 2, costly)
		admitted, flying := 2*(500-len(refused)), r.inFlight(x).requests
		x.Logf("%d requests were admitted, and %d are in flight", admitted, flying)
		return len(refused) > 0 && refused[0].GetReason() == flowOverloaded &&
			flying >= admitted/11 && flying <= admitted/7+2
	})
}

// trickle commits one batch after a pause, as backups behind slow links would.
func (r *flowRig) trickle() {
	time.Sleep(200 * time.Millisecond)
	r.update(func() { r.vote(1) })
}

// buildsABacklog stays far below the quotas for pending requests, which are refused for the same reason.
func (r *flowRig) buildsABacklog(x *trial) {
	c, put := r.client(x), flowPut(15*kib)
	r.hold()
	c.admit(400, 1, put) // No queue has formed yet.
	var refused []*pbftv1.Refusal
	for i := 0; i < 100 && len(refused) == 0; i++ {
		r.trickle()
		refused = c.submit(1, 1, put)
	}
	if len(refused) == 0 || refused[0].GetReason() != flowOverloaded || refused[0].GetRetryAfterMs() == 0 {
		x.Fatalf("got the refusals %v, want one for overload with a hint", refused)
	}
	r.client(x.as("dave", r.name("public"))).admit(2, 1, put) // This owner has less than its share.
}

// relaysABacklog stays below the peer's quarter of max_pending_bytes. Its slow batches also shrink the bytes in flight.
func (r *flowRig) relaysABacklog(x *trial) {
	const rejected = `pbft_rejected_messages_total{reason="peer_quota"}`
	c, began := r.client(x), time.Now()
	relay := func() {
		r.asker.tell(&message.Relay{Group: must(request.ParseGroup(new(c.group(1, flowPut(15*kib))).Append(nil)))})
	}
	r.buildsABacklog(x) // Draining one backlog before the other would raise the limit on bytes in flight too far.
	for range 700 {
		relay()
	}
	for r.level(x, rejected) == 0 {
		if c.next == 1000 {
			x.Fatal("the primary has dropped no relay")
		}
		r.trickle()
		relay()
	}
	if took := time.Since(began); took < 7900*time.Millisecond {
		x.Fatalf("the primary dropped a relay after %v, want four timeouts", took)
	}
	flowWithin(x, "pending bytes", r.level(x, "pbft_pending_bytes"), 2*r.config.MaxBatchBytes, 24*mib)
	testport.Until(x, "the limit on bytes in flight has shrunk to 64 KiB", func() bool {
		r.trickle()
		return r.inFlight(x).bytes <= (64+16)*kib && r.level(x, "pbft_pending_bytes") > mib
	})
}

// flowBacklogAtABackup leaves 120 KiB waiting, which a primary would always admit, and executes only tiny requests.
func flowBacklogAtABackup(x *trial) {
	p, c := x.playPrimary(), &flowClient{x: x, id: x.who, stream: x.session(x.who, 1, 1)}
	send := func(op []byte) { must(0, c.stream.Send(&pbftv1.SessionRequest{Groups: onStream(0, c.group(1, op))})) }
	for range 8 {
		send(flowPut(15 * kib))
	}
	testport.Until(x, "the burst is admitted", func() bool { return x.metric("pbft_pending_requests") == 8 })
	execute := func(pause time.Duration, g request.Group) {
		send(nil)
		x.settle(c.stream)
		time.Sleep(pause)
		n := p.propose(x, g).Batch.Header.N
		testport.Until(x, "the batch is executed", func() bool { return x.metric("pbft_last_executed") >= n })
	}
	execute(2*time.Second, x.group(c.id, c.next, nil)) // The backup measures its rate only by its own clients' requests.
	x.repeat(40, func() { execute(500*time.Millisecond, x.as("carol", "").group("carol", c.next, nil)) })
}
