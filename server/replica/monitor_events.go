package replica

import (
	"log/slog"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// eventLog counts and logs the core's events. Except for changes of status, it logs at most one line per logInterval
// for each eventKey, and that line says how many events it stands for.
type eventLog struct {
	r    *Replica
	mu   sync.Mutex
	seen map[eventKey]*eventCount

	refused map[consensus.Reason]uint64 // refused counts the clients' groups that were not admitted.

	// Only New and the event loop use the remaining fields.
	turn         turn
	warnedOfLoss bool // warnedOfLoss is set from the warning about lost data until the replica votes again.
}

// eventKey identifies events that are counted together. The number of distinct keys is bounded.
type eventKey struct {
	kind    consensus.EventKind
	replica message.ReplicaID
	reason  consensus.Reason
	cause   consensus.Cause
}

type eventCount struct {
	total, unlogged uint64
	logged          time.Time
	level           slog.Level // level is that of the last line, which never suppresses a more severe one.
}

const logInterval = 10 * time.Second

// refuse counts a client's group that was not admitted.
func (l *eventLog) refuse(why consensus.Reason) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused[why]++
}

// take counts and logs one event. Only the event loop calls it.
func (l *eventLog) take(event *consensus.Event) {
	l.r.traceEvent(event)

	l.mu.Lock()
	k := eventKey{kind: event.Kind, replica: event.Replica, reason: event.Reason, cause: event.Cause}
	count := l.seen[k]
	if count == nil {
		count = &eventCount{}
		l.seen[k] = count
	}
	count.total++
	count.unlogged++
	l.mu.Unlock()

	// The level of a view change depends on the primary that is being given up, so it is chosen before the turn moves.
	level := l.level(event)
	if event.Kind == consensus.EvViewChange {
		l.turn.view = event.N
		l.turn.met = time.Time{}
	}

	if event.Kind == consensus.EvStatus {
		if event.Status == message.Learner && l.r.disk != nil {
			event.Text += "; its data directory is " + l.r.disk.dir
		}

		text := event.Text
		select {
		case <-l.r.halted: // The core does not know that the replica has halted, and must not overwrite the reason.
		default:
			l.r.reason.Store(&text)
			l.r.status.Store(uint32(event.Status))
		}
		l.r.gateway.Changed()
	}

	if !l.r.log.Enabled(nil, level) { //nolint:staticcheck // slog's handlers take no context here
		return
	}
	now := time.Now()
	recentlyLogged := now.Sub(count.logged) < logInterval && level <= count.level
	if event.Kind != consensus.EvStatus && recentlyLogged {
		return
	}

	l.r.log.Log(nil, level, event.Describe(), eventAttrs(event, count.unlogged)...) //nolint:staticcheck // as above
	count.logged = now
	count.level = level
	count.unlogged = 0
}

// eventAttrs returns the attributes of an event's log line. They name a peer only if the event concerns one.
func eventAttrs(e *consensus.Event, times uint64) []any {
	switch e.Kind {
	case consensus.EvRejected, consensus.EvEquivocation, consensus.EvClockSkew:
		return []any{"peer", int(e.Replica), "times", times}
	case consensus.EvAccused:
		return []any{"peer", int(e.Replica), "cause", e.Cause.String(), "times", times}
	default:
		return []any{"times", times}
	}
}

// counterNames maps events to the names of their counters in GetStatus. A name that ends in a colon is followed by the
// reason or cause.
var counterNames = map[consensus.EventKind]string{
	consensus.EvRejected: "rejected:", consensus.EvEquivocation: "equivocations", consensus.EvClockSkew: "clock_skew",
	consensus.EvStable: "stable_checkpoints", consensus.EvDiverged: "diverged", consensus.EvSplit: "splits",
	consensus.EvInstalled: "states_installed",
	consensus.EvStalled:   "soft_expiries", consensus.EvViewChange: "view_changes:", consensus.EvNewView: "new_views",
}

// counters returns the totals by name and, for each peer, the numbers of rejected messages and of equivocations.
func (l *eventLog) counters() (totals map[string]uint64, rejected, equivocations map[int]uint64) {
	totals = make(map[string]uint64)
	rejected = make(map[int]uint64)
	equivocations = make(map[int]uint64)

	l.mu.Lock()
	defer l.mu.Unlock()
	for why, count := range l.refused {
		totals["refused:"+why.String()] = count
	}

	for k, c := range l.seen {
		name, ok := counterNames[k.kind]
		if !ok {
			continue
		}

		switch k.kind {
		case consensus.EvRejected:
			name += k.reason.String()
			rejected[int(k.replica)] += c.total
		case consensus.EvEquivocation:
			equivocations[int(k.replica)] += c.total
		case consensus.EvViewChange:
			name += k.cause.String()
		}
		totals[name] += c.total
	}

	return totals, rejected, equivocations
}
