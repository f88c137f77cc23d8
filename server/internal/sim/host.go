package sim

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/internal/auth"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/monitor"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// host runs one replica's core and engine as package replica does, but with scheduled events instead of
// goroutines. A host lasts for the whole run. Each start replaces its core, its engine and its process, while
// its disk survives.
type host struct {
	w    *world
	id   int
	name string // name identifies the replica in traces.
	liar *Liar  // liar is nil unless the replica lies.
	twin bool   // twin marks the second copy of a liar (B38).

	file    settings // file holds the settings in the replica's configuration file.
	key     byte     // key is the number of the key that the replica presents to its peers.
	leaving bool     // leaving means that the replica was removed, and runs only to hand over the proof.

	// boot counts the replica's starts. Events scheduled during an earlier boot are dropped.
	boot   int
	core   *consensus.Replica
	engine *execution.Engine
	auth   *auth.Auth // auth is nil if clients have no keys.
	status message.ReplicaStatus

	// disk is nil if the replica has no disk, and so loses everything when it stops.
	disk *disk
	// lostAll means that the replica has lost all its data. It counts as faulty until it rejoins.
	lostAll bool
	// lostPart means that the replica has lost part of its durable data. It counts as faulty until it rejoins.
	lostPart bool
	down     bool
	// gone means that the replica is down and will not restart.
	gone  bool
	power power
	// pauses is the number of faults that currently suspend the replica.
	pauses int
	// slowdown multiplies the time that everything takes.
	slowdown int64
	// clockError is the offset that faults add to the replica's clock, in microseconds.
	clockError int64

	// diskError is the error that a fault injects into writes, or nil. ENOSPC affects only writes that need new space.
	diskError error
	// diskSlowdown multiplies the time that disk operations take.
	diskSlowdown int64

	votedAfterLoss bool       // votedAfterLoss means that the replica has at some time voted although it had lost data.
	blamedBy       quorum.Set // blamedBy holds the replicas that have reported dissent from this one.

	process
}

// process is the part of a host's state that is discarded when the replica restarts.
type process struct {
	startedAt int64

	inbox        *driver.Inbox
	spare        []driver.Item // spare is the previous iteration's buffer, kept for reuse.
	tickQueued   bool          // tickQueued means that a tick is waiting in the inbox.
	iterating    bool
	iterationDue bool // iterationDue means that the next iteration is scheduled.
	loop         *driver.Loop
	detector     *monitor.DissentDetector
	relaysFrom   []int64 // relaysFrom holds, for each peer, the time until which its relays are dropped.
	epochToldAt  []int64 // epochToldAt holds when each peer was last told about a later epoch.
	unlinked     uint64  // unlinked has a bit for each peer whose link the core believes to be down.
	coreClock    int64   // coreClock is the last reading of the wall clock that the core has been given.
	recordsSeen  int     // recordsSeen is how many of this iteration's records the coverage has counted.

	exec          *driver.Executor
	queue         *driver.Queue // queue holds the executor's tasks and queries.
	stepDue       bool          // stepDue means that the executor's next step is scheduled.
	lastStateTick uint64        // lastStateTick is the last tick that was passed to the executor.

	follower epochproof.Follower
	askedAll uint64 // askedAll has a bit for each peer that has answered a request for its whole chain.

	callers  []*caller // callers holds the calls that are waiting for f+1 replies.
	readFrom consensus.ReadFloor
}

func newHost(w *world, id int) *host {
	return &host{
		w: w, id: id, name: fmt.Sprint("r", id), file: w.plan.firstSettings(), key: 1, slowdown: 1, diskSlowdown: 1,
	}
}

// correct reports whether the replica follows the protocol and has all its data.
func (h *host) correct() bool { return h.liar == nil && !h.lostAll && !h.lostPart }

// start starts the replica from its disk, or without data if it has no disk. In the latter case, fresh makes
// it ask its peers whether it is new.
func (h *host) start(fresh bool) {
	w := h.w
	h.boot++
	h.down = false
	h.leaving = false
	h.process = process{
		startedAt: w.now, inbox: driver.NewInbox(w.plan.slots()),
		relaysFrom: make([]int64, w.plan.slots()), epochToldAt: make([]int64, w.plan.slots()),
	}
	var loaded *message.State
	if h.disk == nil {
		h.startEmpty(fresh)
	} else {
		h.armNextFailure()
		c, err := h.disk.open()
		if err != nil {
			h.handleDiskError(err)
			return
		}
		loaded = h.startFrom(&c)
	}
	h.queue = driver.NewQueue(w.plan.slots(), h.id)
	h.exec = &driver.Executor{
		Engine: h.engine, Out: h, Self: h.id, Replicas: w.plan.slots(), Members: h.core.Info().Members,
		Cluster: clusterID,
	}
	h.loop = &driver.Loop{Core: h.core, Env: loopEnv{h}, Filter: h.checkInput, Stepped: h.afterStep}
	h.detector = monitor.NewDissentDetector(h.core, h.blame)
	h.auth = w.newAuth()
	h.loadRights()
	h.loadProofs()
	h.status = h.core.Info().Status
	h.trace("starts: %s, view %d, executed %d", h.status, h.core.View(), h.engine.LastExecuted())
	if h.stopIfRemoved(h.core.EpochStart()) {
		h.w.cover.add("starts of a removed replica")
		return
	}
	h.tick()
	h.enqueueInput(consensus.Input{Kind: consensus.InStart})
	if loaded != nil {
		w.check.state(h, loaded)
		h.enqueueInput(consensus.Input{Kind: consensus.InCheckpointReady, State: loaded})
	}
	h.later(w.rnd.Int64N(tick), h.runClock)
	h.followProofs()
}

// startEmpty creates a core and an engine without data.
func (h *host) startEmpty(fresh bool) {
	h.core = must(consensus.New(h.config(fresh), h.w.keys.signer(h.id)))
	h.engine = must(execution.New(h.w.engineConfig(h.id), h.w.plan.application()))
	h.w.check.started(h)
}

// startFrom starts the replica from the contents of its disk, and returns the saved state.
func (h *host) startFrom(c *contents) *message.State {
	h.core = c.core
	h.engine = c.engine
	if h.disk.corrupted && h.liar == nil {
		h.w.check.fail("I17", "replica %d starts from a damaged log", h.id)
	}
	h.w.check.restored(h, c)
	if c.loaded.Fetched > 0 {
		h.w.cover.add("starts with a part of another state")
	}
	return c.loaded.State
}

// later calls f after a delay, unless the replica has stopped or restarted in the meantime.
func (h *host) later(d int64, f func()) {
	boot := h.boot
	h.w.after(d, func() {
		if h.boot == boot && !h.down {
			f()
		}
	})
}

func (h *host) trace(format string, args ...any) {
	h.w.trace.line(h.w, "%s "+format, append([]any{h.name}, args...)...)
}

// params returns the parameters that all replicas share.
func (w *world) params() message.Params {
	p := w.plan
	keys := make([]crypto.PublicKey, p.slots())
	for i := range p.N {
		s := w.keys.replica(i)
		keys[i] = s[:]
	}
	admins, quorum := w.admins()
	return message.Params{
		Cluster: clusterID, N: p.slots(), Keys: keys, Settle: w.settle,
		Interval: p.Interval, Window: p.Window, Limits: p.Limits,
		WindowBytes: p.WindowBytes, ClientWindow: p.ClientWindow,
		MaxCachedResult: p.MaxCachedResult, ReplyBytes: p.ReplyBytes,
		MaxClients: 1000 + execution.AdminIDs, MaxStateBytes: p.StateBytes,
		Admins: admins, AdminQuorum: quorum, ConfigDigest: crypto.Digest{1},
		RejoinPauseUS: p.End / 20, RulesVersion: p.rulesVersion(),
		IdempotencySeconds: int(p.keys.limits.Retention.Seconds()), IdempotencyMemory: p.keys.limits.Memory,
	}
}

// config returns the configuration of the replica's core.
func (h *host) config(fresh bool) consensus.Config {
	p := h.w.plan
	return consensus.Config{
		Params: h.w.params(), Self: message.ReplicaID(h.id), Incarnation: message.FirstIncarnation,
		Pipeline: p.Pipeline, Depth: p.Depth, AutoDepth: p.AutoDepth, ClassicCommit: p.isClassic(h.id),
		MaxPending: p.MaxPending, MaxPendingBytes: p.MaxPending * 256,
		ClientPendingBytes: max(64<<10, 4*p.Limits.MaxBatchBytes),
		MaxDriftUS:         p.MaxDrift, Timeout: p.Timeout, MaxTimeout: p.MaxTimeout, Term: p.term,
		SyncInterval: p.SyncInterval, RetryFirst: p.RetryFirst, StatusBudget: p.StatusBudget, Fresh: fresh,
		Nonce:     uint64(h.id+1)<<32 | uint64(h.boot),
		SignGroup: h.w.keys.groupSigner(h.w.keys.replica(h.id)), Reconfigure: h.reconfigure,
		Invited: !h.mayFound(), File: p.firstSettings(),
	}
}

// engineConfig returns the configuration of a replica's engine.
func (w *world) engineConfig(id int) execution.Config {
	p := w.plan
	return execution.Config{
		Params: w.params(), Self: message.ReplicaID(id),
		HistoryBytes: p.HistoryKB << 10, ResultCache: p.Result, SaveBytes: p.SaveBytes, HistoryKeep: p.HistoryKeep,
		CheckRejoin: w.keys.rejoinSigned,
	}
}

func (p *Plan) application() statemachine.StateMachine {
	if p.Application == "log" {
		return strictLog{}
	}
	if p.hasTimers() {
		return timedKV{strictKV: strictKV{new(kv.WithPast)}, plan: p.Timers}
	}
	return strictKV{new(kv.WithPast)}
}

func (h *host) runClock() {
	h.tick()
	h.later(tick, h.runClock)
}

// tick passes the current time to the liar, the executor and the core. The core is skipped if its previous
// tick is still queued.
func (h *host) tick() {
	if h.pauses > 0 {
		return
	}
	if h.liar != nil && !h.twin {
		h.liar.tick()
	}
	if k := h.ticks(); k >= h.lastStateTick+driver.StateTicks {
		h.lastStateTick = k
		h.enqueueFunc(func() {
			h.exec.Tick(k)
			h.exec.Refill()
		})
	}
	if h.tickQueued {
		return
	}
	h.tickQueued = true
	h.enqueueInput(consensus.Input{Kind: consensus.InTick, Tick: h.ticks(), WallUS: h.clock()})
}

// ticks returns the number of ticks since the last start.
func (h *host) ticks() uint64 { return uint64(h.w.now-h.startedAt) / tick }

// clock returns the replica's wall-clock time, in microseconds since 1970.
func (h *host) clock() int64 {
	c := ClockPlan{}
	if all := h.w.plan.Clocks; h.id < len(all) { // A replica that was added later has an exact clock.
		c = all[h.id]
	}
	return epochUS + h.w.now + c.OffsetUS + h.w.now*c.DriftPPM/1_000_000 + h.clockError
}

// resume lets the replica continue after a pause.
func (h *host) resume() {
	if h.down {
		return
	}
	h.iterationDue = false
	h.stepDue = false
	h.tick()
	h.scheduleIteration()
	h.scheduleStep()
}

// reconnect reports a new connection to both ends of each of the replica's links.
func (h *host) reconnect() {
	for _, o := range h.w.hosts {
		if o != h && !o.down && !h.w.net.cut(h.id, o.id) {
			h.noteLink(o.id)
			o.noteLink(h.id)
		}
	}
}

// receive verifies a message as package transport does, so that invalid messages do not reach the core.
func (h *host) receive(from int, sent message.Message) {
	if h.unlinked&(1<<from) != 0 && !h.w.hosts[from].down { // The peer restarted while the two were cut off.
		h.noteLink(from)
	}

	m, err := h.w.open(sent, h.core.Epoch())
	if err != nil {
		h.w.check.refused(h, from, err)
		switch sent.(type) {
		case *message.Checkpoint, *message.StableCertificate, *message.ViewChange, *message.NewView:
			h.blame(from, evidence.Messages, nil)
		}
	}
	if m == nil {
		return
	}
	if h.liar == nil {
		h.accept(from, m)
		return
	}
	for _, m := range h.liar.receive(from, m) {
		h.accept(from, m)
	}
}

// accept routes a valid message to the event loop, the executor or the waiting callers.
func (h *host) accept(from int, m message.Message) {
	if h.w.trace.out != nil {
		h.trace("<- %d: %s", from, describe(m))
	}
	switch m := m.(type) {
	case *message.Reply:
		h.deliverReply(from, m)
	case *message.FetchReply:
		h.enqueueQuery(from, 0, func() { h.exec.Reply(from, m.Client, m.Session, m.Number) })
	case *message.Relay:
		if h.w.now < h.relaysFrom[from] {
			h.w.cover.add("relays dropped unread")
			return
		}
		if own := h.admitRelay(m); own != nil {
			h.enqueueMessage(from, own)
		}
	case *message.FetchManifest, *message.FetchNodes, *message.FetchPieces, *message.FetchHistory:
		if !h.down && h.queue.AskState(from, func() { h.exec.ServeState(message.ReplicaID(from), m) }) {
			h.scheduleStep()
		}
	case *message.HistoryAnswer:
		h.enqueueQuery(from, 0, func() { h.exec.ReceiveHistory(message.ReplicaID(from), m, h.ticks()) })
	case *message.Manifest, *message.Nodes, *message.Piece:
		h.enqueueQuery(from, 0, func() { h.exec.ReceiveState(message.ReplicaID(from), m) })
	default:
		h.enqueueMessage(from, m)
	}
}
