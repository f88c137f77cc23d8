package monitor

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A Tracer records when a replica sends and receives the messages of its recent batches and of its last view change, so
// that "pbft ui" can draw them. It watches the consensus core's inputs and effects from the outside, and has no
// influence on them.
//
// The trace is always on, so it must be cheap. It takes no locks, allocates nothing once its buffers have grown,
// reads the clock at most twice in an iteration of the event loop, and leaves out most batches while they follow each
// other very quickly. Its size is bounded whatever the peers send, and a faulty peer cannot displace what was recorded
// about the others.
//
// Executed is called by the executor, and all other methods by the event loop.
type Tracer struct {
	start time.Time     // start is the origin of all recorded times.
	now   time.Duration // now is the last reading of the clock, which was taken during phase.
	phase phase

	batches batches
	views   views

	// executedAt passes execution times from the executor to the event loop. Batch n uses index n modulo the array's
	// length.
	executedAt [keptBatches]atomic.Int64
}

// NewTracer returns an empty trace.
func NewTracer() *Tracer { return &Tracer{start: time.Now()} }

// A phase is a part of an iteration of the event loop. All events in one phase share one reading of the clock.
type phase uint8

const (
	between    phase = iota // The clock has not been read in the current phase.
	taking                  // The event loop is passing inputs to the core.
	performing              // The event loop is performing the core's effects.
)

func (r *Tracer) clock(p phase) time.Duration {
	if r.phase != p {
		r.phase = p
		r.now = time.Since(r.start)
	}
	return r.now
}

// roughClock is like clock, except that a busy replica makes do with its last reading, which is a few batches old.
func (r *Tracer) roughClock() time.Duration {
	if r.batches.busy > 0 {
		return r.now
	}
	return r.clock(taking)
}

// An event is the compact form of a pbftv1.TraceEvent.
type event struct {
	at          time.Duration
	view, value uint64
	kind        pbftv1.TraceKind
	peer        int16
	sent        bool
	cause       consensus.Cause
}

// nobody is the peer of an event that does not concern one particular replica.
const nobody = consensus.Everyone

// These are short names for the kinds of events.
const (
	kindRequest    = pbftv1.TraceKind_TRACE_KIND_REQUEST
	kindPrePrepare = pbftv1.TraceKind_TRACE_KIND_PRE_PREPARE
	kindPrepare    = pbftv1.TraceKind_TRACE_KIND_PREPARE
	kindCommit     = pbftv1.TraceKind_TRACE_KIND_COMMIT
	kindPrepared   = pbftv1.TraceKind_TRACE_KIND_PREPARED
	kindCommitted  = pbftv1.TraceKind_TRACE_KIND_COMMITTED
	kindExecuted   = pbftv1.TraceKind_TRACE_KIND_EXECUTED
	kindLastHeard  = pbftv1.TraceKind_TRACE_KIND_LAST_HEARD
	kindAsked      = pbftv1.TraceKind_TRACE_KIND_ASKED
	kindViewChange = pbftv1.TraceKind_TRACE_KIND_VIEW_CHANGE
	kindNewView    = pbftv1.TraceKind_TRACE_KIND_NEW_VIEW
	kindInstalled  = pbftv1.TraceKind_TRACE_KIND_INSTALLED
	kindAccusation = pbftv1.TraceKind_TRACE_KIND_ACCUSATION
)

func prefix(d *crypto.Digest) uint64 { return binary.BigEndian.Uint64(d[:]) }

// Stepped records an input that the core has processed. It has the signature of driver.Loop.Stepped.
func (r *Tracer) Stepped(in *consensus.Input, _ *consensus.Effects) {
	switch in.Kind {
	case consensus.InFlush:
		r.phase = between
	case consensus.InRequest:
		now := r.clock(taking)
		r.batches.arrived(&in.Group, nobody, now)
		r.views.requested(now)
	case consensus.InMessage:
		r.message(in.Msg, int(in.From), false)
		if int(in.From) == r.views.position.Primary {
			r.views.lastHeard = r.roughClock()
		}
	case consensus.InExecuted:
		n := in.Executed.N
		at := time.Duration(r.executedAt[n%keptBatches].Load())
		r.batches.executed(n, at)
		r.views.executed(n, at, r.batches.find(n))
	case consensus.InStateInstalled, consensus.InCheckpointReady:
		if in.State != nil {
			r.batches.reach(in.State.N)
		}
	default:
	}
}

// Sent records a message to one replica, or to consensus.Everyone.
func (r *Tracer) Sent(to int, m message.Message) { r.message(m, to, true) }

func (r *Tracer) message(m message.Message, peer int, sent bool) {
	p := taking
	if sent {
		p = performing
	}
	of := func(kind pbftv1.TraceKind, view, value uint64) event {
		return event{at: r.clock(p), kind: kind, peer: int16(peer), sent: sent, view: view, value: value}
	}
	ordering := func(kind pbftv1.TraceKind, view, n uint64, d *crypto.Digest) {
		if !r.batches.skips(n) {
			r.batches.add(n, of(kind, view, prefix(d)))
		}
	}
	switch m := m.(type) {
	case *message.Prepare:
		ordering(kindPrepare, m.View, m.N, &m.Digest)
	case *message.Commit:
		ordering(kindCommit, m.View, m.N, &m.Digest)
	case *message.PrePrepare:
		if m.Batch != nil {
			ordering(kindPrePrepare, m.View, m.Batch.Header.N, &m.Batch.Digest)
			r.views.requested(r.now)
		}
	case *message.Relay:
		if !sent {
			r.batches.arrived(&m.Group, peer, r.clock(p))
			r.views.requested(r.now)
		}
	case *message.Pace:
		if m.Slow {
			r.views.add(of(kindAccusation, m.View+1, 0))
		} else if len(m.Padding) == 0 { // The core, too, ignores the opinion in a padded message.
			r.views.withdraw(int16(peer), sent, m.View+1)
		}
	case *message.ViewChange:
		r.views.add(of(kindViewChange, m.NewView, 0))
	case *message.NewView:
		r.views.add(of(kindNewView, m.View, 0))
	}
}

// Persisted records the steps that the core has written to its log.
func (r *Tracer) Persisted(records []consensus.Record) {
	for i := range records {
		rec := &records[i]
		step := func(kind pbftv1.TraceKind) event {
			return event{at: r.clock(performing), kind: kind, peer: nobody, view: rec.View, value: prefix(&rec.Digest)}
		}
		switch {
		case rec.Kind == consensus.RecAccept:
			r.batches.accepted(rec.N, rec.View, rec.Batch)
		case r.batches.skips(rec.N):
		case rec.Kind == consensus.RecPrepared:
			r.batches.add(rec.N, step(kindPrepared))
		case rec.Kind == consensus.RecCommitted:
			r.batches.add(rec.N, step(kindCommitted))
		}
	}
}

// Executed records that batch n has been executed. The executor calls it before it tells the event loop.
func (r *Tracer) Executed(n uint64) {
	r.executedAt[n%keptBatches].Store(int64(time.Since(r.start)))
}

// A TracePosition is a replica's place in the sequence of epochs and views.
type TracePosition struct {
	Epoch, View uint64
	Primary     int
}

// Tick tells the recorder where the replica stands. The event loop calls it at every tick.
func (r *Tracer) Tick(p TracePosition) {
	r.batches.tick()
	r.views.moveTo(p)
}

// Asked records that the replica has asked for a view.
func (r *Tracer) Asked(view uint64, why consensus.Cause) {
	e := event{at: r.clock(performing), kind: kindAsked, peer: nobody, view: view, cause: why}
	r.views.asked(e, r.batches.find(r.views.lastExecuted+1))
}

// Installed records that the replica has entered a new view.
func (r *Tracer) Installed(p TracePosition) { r.views.installed(p, r.clock(performing)) }

// Report returns a copy of the requested parts of the trace.
func (r *Tracer) Report(in *pbftv1.GetTraceRequest) *pbftv1.GetTraceResponse {
	b := &r.batches
	out := &pbftv1.GetTraceResponse{
		NowUs: r.micros(time.Since(r.start)), LatestBatch: b.latest,
		TimedBatches: b.timed, TimedUs: uint64(b.took.Microseconds()),
	}

	if s := b.find(in.GetBatch()); s != nil {
		out.Batch = &pbftv1.BatchTrace{N: s.n, View: s.view, Requests: s.requests, Events: r.report(s.events)}
	}
	if in.GetViewChanges() {
		out.LastViewChange = r.reportChange(&r.views.last)
		out.OpenViewChange = r.reportChange(&r.views.open)
	}
	return out
}

func (r *Tracer) reportChange(c *change) *pbftv1.ViewChangeTrace {
	if !c.begun {
		return nil
	}
	return &pbftv1.ViewChangeTrace{
		Epoch: c.from.Epoch, OldView: c.from.View, OldPrimary: uint32(c.from.Primary),
		NewView: c.to.View, NewPrimary: uint32(c.to.Primary), Events: r.report(c.events), UnfinishedBatch: c.batch,
	}
}

func (r *Tracer) report(events []event) []*pbftv1.TraceEvent {
	out := make([]*pbftv1.TraceEvent, len(events))
	for i, e := range events {
		out[i] = &pbftv1.TraceEvent{
			Kind: e.kind, TimeUs: r.micros(e.at), Sent: e.sent, Peer: int64(e.peer), View: e.view, Value: e.value,
		}
		if e.kind == kindAsked {
			out[i].Cause = e.cause.String()
		}
	}
	return out
}

func (r *Tracer) micros(at time.Duration) int64 { return r.start.Add(at).UnixMicro() }
