// Package driver runs the consensus core and the execution engine of one replica, step by step. It decides in which
// order effects are performed and what has to wait for what. It has no goroutines, clocks, disks or sockets of its own.
// Package replica provides real ones and the simulator provides simulated ones, so both follow the same rules.
//
// The package has two halves, which a real replica runs on separate goroutines:
//
//   - [Loop] takes inputs from an [Inbox], steps the core, and performs the effects on an [Env] (loop.go,
//     inbox.go).
//   - [Executor] takes work from a [Queue], calls the engine, and reports to an [Outlet] (executor.go, queue.go).
//     It also answers reads (read.go), transfers states (state.go) and refills the history (history.go).
//
// None of these types is safe for concurrent use, so the host must guard the two queues with locks.
package driver

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Env is the environment that the event loop acts on. No method may block.
type Env interface {
	// Persist queues records for the log, and reports whether they are already durable. If not, the host must pass an
	// InDurable input to the core when they become durable.
	Persist(k consensus.PersistID, records []consensus.Record) (durable bool)
	// Send sends a message to a replica, or to consensus.Everyone.
	Send(to int, m message.Message)

	// Install, Execute, Resend and Serve pass the core's effects to the executor, which must receive them in the order
	// of the calls. In particular, it must learn of an Install before the batches that follow, because the log below
	// the state to be installed may be deleted.
	Install(c *message.Certificate)
	Execute(x *consensus.Exec)
	Resend(s *consensus.Resend)
	Serve(s *consensus.Serve)
	// Answered is never called; see Query.
	Answered(from message.ReplicaID, m message.Message)

	// BeginEpoch moves the links to the other replicas to a new epoch. Messages from the previous epoch may still
	// arrive afterwards.
	BeginEpoch(m *message.EpochStart)

	// ReadFrom publishes the read floor: the earliest state that may answer the reads that arrive from now on. It is
	// called before the votes that raise the floor are sent.
	ReadFrom(p consensus.ReadFloor)
	// View publishes the core's view. It is called before Note receives the events about that view.
	View(view uint64)
	// Note reports an event, for logs and metrics.
	Note(e *consensus.Event)
	// PauseRelays asks for a peer's relays to be dropped unread for the given number of ticks.
	PauseRelays(peer message.ReplicaID, ticks uint64)
	// Refused reports that the core refused a client's group.
	Refused(why consensus.Reason)
	// Halt reports that the core has halted.
	Halt(why string)
	// Dead reports whether the replica stopped during the last call, in which case the loop does nothing more. This
	// lets the simulator crash a replica in the middle of an iteration.
	Dead() bool
}

// Loop is the event loop, and the only caller of the core's Step. In each iteration, the host passes all waiting items
// to Take and then calls Perform. The effects of all these items are thus performed together, so the records can share
// a write to the log, and the messages to each peer can share a frame. All methods must be called from the same
// goroutine.
type Loop struct {
	Core *consensus.Replica
	Env  Env
	// Filter, if not nil, returns false for inputs that must be withheld from the core. It is meant for tests.
	Filter func(*consensus.Input) bool
	// Stepped is called after each input, with the effects of this iteration so far. It may be nil.
	Stepped func(*consensus.Input, *consensus.Effects)
	// WallUS is the wall clock, in microseconds since 1970. The host sets it before each call of Perform, to a time
	// that is no earlier than the arrival of the items. If it is 0, batches carry the time of the last tick.
	WallUS int64

	in      consensus.Input
	out     consensus.Effects
	held    []consensus.Send          // held holds the messages that are waiting for their records to be durable.
	durable consensus.PersistID       // durable is the newest durable batch of records.
	callers []func(consensus.Reason)  // callers holds the callback for each entry in out.Admitted.
	refused map[message.ReplicaID]int // refused counts, by peer, the relays that were refused as over quota.
	reads   consensus.ReadFloor       // reads is the floor that was last passed to Env.ReadFrom.
}

// A peer may have only a limited number of requests waiting at a replica, and further relays are refused. But
// reading a relay costs more than refusing it, so a faulty peer could still keep a replica busy with invented
// clients. After every maxRefused refusals, the peer's relays are therefore dropped unread for relayPause. This can
// affect a correct peer whose clients all retry at once, but such a peer relays again whatever is not executed.
const (
	maxRefused = 256
	relayPause = 10 // relayPause is measured in ticks.
)

// Take processes one item from the inbox. It drops items that a peer sent in another epoch.
func (l *Loop) Take(it *Item) {
	// Prepares and Commits do not name their epoch, so the core would take an old one for a vote in this epoch.
	if it.From >= 0 && it.Epoch != l.Core.Epoch() {
		return
	}

	if it.Run != nil {
		it.Run()
		return
	}

	for _, m := range it.Messages {
		l.take(consensus.Input{Kind: consensus.InMessage, From: message.ReplicaID(it.From), Msg: m}, nil)
	}
	if len(it.Messages) == 0 {
		l.take(it.Input, it.Decided)
	}
}

// take passes an input to the core, unless it is filtered out. If decided is not nil, it is called at the end of the
// iteration with the core's decision on the client's group.
func (l *Loop) take(in consensus.Input, decided func(consensus.Reason)) {
	if l.Filter != nil && !l.Filter(&in) {
		return
	}

	// The core reports its decision only for a group with a ticket. The value does not matter, because decisions are
	// matched to callers by their order.
	if decided != nil {
		in.Ticket = 1
	}
	l.Step(in)

	// The core decides on each group in the step that delivers it, so a new decision belongs to this caller.
	if len(l.out.Admitted) > len(l.callers) {
		l.callers = append(l.callers, decided)
	}
}

// Step passes an input directly to the core.
func (l *Loop) Step(in consensus.Input) {
	if in.Kind == consensus.InDurable {
		l.durable = max(l.durable, in.K)
	}

	l.in = in
	l.Core.Step(&l.in, &l.out)
	if l.Stepped != nil {
		l.Stepped(&l.in, &l.out)
	}
}

// Perform ends the iteration. It performs the effects in the order that the core requires, and repeats this as long
// as records become durable immediately.
func (l *Loop) Perform() {
	for {
		// The primary proposes only now, so that all requests of this iteration can share a batch.
		l.Step(consensus.Input{Kind: consensus.InFlush, WallUS: l.WallUS})
		out := &l.out

		// Even if the records are durable at once, their votes stay held until the next round, in which the core raises
		// its read floor for them.
		var durable consensus.PersistID
		if out.K != 0 && l.Env.Persist(out.K, out.Records) {
			durable = out.K
		}

		// Whatever is still held belongs to the old epoch, and must not be sent over the links of the new one.
		if out.Epoch != nil {
			clear(l.held)
			l.held = l.held[:0]
			l.Env.BeginEpoch(out.Epoch)
		}

		// The floor is published before the votes leave. Otherwise a vote could complete a write, and a later read
		// could still be answered here from a state without that write.
		if floor := l.Core.ReadFloor(); floor != l.reads {
			l.reads = floor
			l.Env.ReadFrom(floor)
		}
		l.send()

		// The executor must learn of a state transfer before it gets the batches that follow (see Env).
		if out.Install != nil {
			l.Env.Install(out.Install)
		}
		for i := range out.Execs {
			l.Env.Execute(&out.Execs[i])
		}
		for i := range out.Resends {
			l.Env.Resend(&out.Resends[i])
		}
		for i := range out.Serves {
			l.Env.Serve(&out.Serves[i])
		}

		if l.Env.Dead() {
			return
		}
		l.report()
		out.Reset()

		if durable == 0 || l.Env.Dead() {
			return
		}
		l.Step(consensus.Input{Kind: consensus.InDurable, K: durable})
	}
}

// report performs the effects that concern this replica only.
func (l *Loop) report() {
	for i, decided := range l.callers {
		why := l.out.Admitted[i].Reason
		if why != consensus.OK {
			l.Env.Refused(why)
		}
		decided(why)
	}
	clear(l.callers)
	l.callers = l.callers[:0]

	l.Env.View(l.Core.View())
	for i := range l.out.Events {
		e := &l.out.Events[i]
		l.Env.Note(e)

		// A peer that keeps relaying beyond its quota has its relays paused (see maxRefused).
		if e.Kind != consensus.EvRejected || e.Reason != consensus.PeerQuota {
			continue
		}

		if l.refused == nil {
			l.refused = make(map[message.ReplicaID]int)
		}
		l.refused[e.Replica]++
		if l.refused[e.Replica]%maxRefused == 0 {
			l.Env.PauseRelays(e.Replica, relayPause)
		}
	}

	if l.out.Halt != nil {
		l.Env.Halt(l.out.Halt.Reason)
	}
}

// send sends, in order, the messages whose records are durable, and holds the others back. It drops held votes that
// belong to an abandoned view.
func (l *Loop) send() {
	kept := l.held[:0]
	for _, s := range l.held {
		switch {
		case l.abandoned(&s):
		case s.After > l.durable:
			kept = append(kept, s)
		default:
			l.Env.Send(s.To, s.Msg)
		}
	}
	clear(l.held[len(kept):])
	l.held = kept

	// A message that needs no sync overtakes the held ones, so a proposal does not wait for earlier votes.
	for _, s := range l.out.Sends {
		if s.After > l.durable {
			l.held = append(l.held, s)
		} else {
			l.Env.Send(s.To, s.Msg)
		}
	}
}

// abandoned reports whether s is a vote in a view that the core has given up.
func (l *Loop) abandoned(s *consensus.Send) bool { return s.Gen > 0 && s.Gen < l.out.LiveGen }
