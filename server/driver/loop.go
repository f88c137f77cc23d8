// Package driver runs the consensus core and the execution engine of one replica, step by
// step. It decides in which order effects are performed, and what waits for what. It has no
// goroutine, clock, disk or socket: package replica provides real ones, and the simulator
// simulated ones, so both follow the same rules.
package driver

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// Env is what the event loop acts on. No call may wait.
type Env interface {
	// Persist queues records for the log. If it reports that they are not durable, an InDurable follows.
	Persist(k consensus.PersistID, records []consensus.Record) (durable bool)
	// Send sends a message to a replica, or to consensus.Everyone.
	Send(to int, m message.Message)

	// The executor gets these in this order: batches may lie above the state that Install
	// fetches, and the log below that state may be deleted.
	Install(c *message.Certificate)
	Execute(x *consensus.Exec)
	Resend(s *consensus.Resend)
	Serve(s *consensus.Serve)
	// Answered passes an answer to the executor's query, for Executor.Answered.
	Answered(from message.ReplicaID, m message.Message)

	// BeginEpoch moves the links to the other replicas to an epoch that began. Messages of the
	// epoch before may still arrive.
	BeginEpoch(m *message.EpochStart)

	// ReadFrom gets the state that a read needs from now on. It comes before the Commits that raise it.
	ReadFrom(p consensus.ReadFloor)
	// View gets the core's view, before Note gets the events about it.
	View(view uint64)
	Note(e *consensus.Event)
	// PauseRelays asks for a peer's relays to be dropped unread for so many ticks.
	PauseRelays(peer message.ReplicaID, ticks uint64)
	Refused(why consensus.Reason) // a client's group
	Halt(why string)
	// Dead reports whether the replica stopped during the last call: nothing more happens then.
	Dead() bool
}

// Loop is the event loop: the only caller of the core. An iteration steps all inputs that
// wait, and performs their effects once: one write to the log, one frame to each peer.
type Loop struct {
	Core *consensus.Replica
	Env  Env
	// Filter returns false for inputs that the core must not get, for tests; it may be nil.
	Filter func(*consensus.Input) bool
	// Stepped is called after each input, with the effects of this iteration so far. It may be nil.
	Stepped func(*consensus.Input, *consensus.Effects)

	in      consensus.Input
	out     consensus.Effects
	held    []consensus.Send // wait for their records
	durable consensus.PersistID
	callers []func(consensus.Reason)  // of the groups in out.Admitted
	refused map[message.ReplicaID]int // relays, by the peer with too many requests here
	awaited awaited
	standby standby
	reads   consensus.ReadFloor
}

// A peer may have a limited number of requests waiting at a replica, and relays beyond
// that are refused. But reading them costs more than refusing them, so a faulty peer could
// keep a replica busy with invented clients. After many refusals, its relays are therefore
// dropped unread for a moment. This can affect a correct peer whose clients all retry at
// once; it relays again whatever is not executed.
const (
	maxRefused = 256
	relayPause = 10 // ticks
)

// Take steps one item of the inbox. What a peer sent in an earlier epoch is void.
func (l *Loop) Take(it *Item) {
	if it.From >= 0 && it.Epoch != l.Core.Epoch() {
		return
	}
	if it.Run != nil {
		it.Run()
		return
	}
	if it.Query != nil {
		l.awaited = it.Query.answers()
		return
	}
	for _, m := range it.Messages {
		l.take(consensus.Input{Kind: consensus.InMessage, From: message.ReplicaID(it.From), Msg: m}, nil)
	}
	if len(it.Messages) == 0 {
		l.take(it.Input, it.Decided)
	}
}

// take gives the core an input. At the end of the iteration decided, if it is not nil, gets the
// core's decision about a client's group.
func (l *Loop) take(in consensus.Input, decided func(consensus.Reason)) {
	if l.Filter != nil && !l.Filter(&in) {
		return
	}
	if l.awaited.any() && l.awaited.takes(&in) {
		l.Env.Answered(in.From, in.Msg)
		return
	}
	if decided != nil {
		in.Ticket = 1
	}
	l.Step(in)
	if len(l.out.Admitted) > len(l.callers) { // each group is decided in the step that takes it
		l.callers = append(l.callers, decided)
	}
}

// Step gives the core an input.
func (l *Loop) Step(in consensus.Input) {
	if in.Kind == consensus.InDurable {
		l.durable = max(l.durable, in.K)
	}
	l.in = in
	l.observe(&l.in)
	l.Core.Step(&l.in, &l.out)
	if l.Stepped != nil {
		l.Stepped(&l.in, &l.out)
	}
}

// Perform ends the iteration: it performs the effects, in the order that the core requires,
// until the core has no more of them.
func (l *Loop) Perform() {
	for {
		l.Step(consensus.Input{Kind: consensus.InFlush})
		out := &l.out
		var durable consensus.PersistID
		if out.K != 0 && l.Env.Persist(out.K, out.Records) {
			durable, l.durable = out.K, out.K
		}
		if out.Epoch != nil {
			clear(l.held)
			l.held, l.standby = l.held[:0], standby{}
			l.Env.BeginEpoch(out.Epoch)
		}
		if p := l.Core.ReadFloor(); p != l.reads {
			l.reads = p
			l.Env.ReadFrom(p)
		}
		l.send()
		if out.Install != nil {
			l.Env.Install(out.Install)
		}
		for i := range out.Execs {
			l.standby.committed(out.Execs[i].Batch)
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
		if e.Kind != consensus.EvRejected || e.Reason != consensus.PeerQuota {
			continue
		}
		if l.refused == nil {
			l.refused = make(map[message.ReplicaID]int)
		}
		if l.refused[e.Replica]++; l.refused[e.Replica]%maxRefused == 0 {
			l.Env.PauseRelays(e.Replica, relayPause)
		}
	}
	if l.out.Halt != nil {
		l.Env.Halt(l.out.Halt.Reason)
	}
}

// send sends the messages whose records are durable, in order, but no votes of an abandoned view.
func (l *Loop) send() {
	l.release(false)
	kept := l.held[:0]
	for _, s := range l.held {
		switch {
		case l.abandoned(&s):
		case s.After > l.durable:
			kept = append(kept, s)
		default:
			l.transmit(s)
		}
	}
	clear(l.held[len(kept):])
	l.held = kept
	for _, s := range l.out.Sends {
		if s.After > l.durable {
			l.held = append(l.held, s)
		} else {
			l.transmit(s)
		}
	}
}

func (l *Loop) abandoned(s *consensus.Send) bool { return s.Gen > 0 && s.Gen < l.out.LiveGen }
