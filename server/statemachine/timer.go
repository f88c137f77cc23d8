package statemachine

import "errors"

// A Timer lets an application act at an agreed time, even if no client sends a request.
//
// Timers are part of the replicated state. A timer fires exactly once: the replica removes it, and passes it to Apply
// in Batch.Timers. It fires in the first batch whose time is at least AtUS, but never in the batch that set it. It
// may be delayed if more than [MaxTimersPerBatch] timers are due, if the timers have used up their budget, or while
// disks are low (docs/production.md#clocks). In an idle cluster, the primary proposes a batch just to fire it. A timer
// is never early in agreed time, but it is late if the cluster is unable to order batches.
type Timer struct {
	// Key identifies the timer. The keys of timers are separate from the keys of entries.
	Key []byte
	// AtUS is the agreed time for which the timer was set, in microseconds since the Unix epoch.
	AtUS int64
}

const (
	// MaxTimerKey is the maximum length of a timer's key, in bytes.
	MaxTimerKey = 256
	// MaxTimersPerBatch is the maximum number of timers that fire in one batch. A batch with more operations than that
	// may fire one timer per operation. If more timers are due, the earliest ones fire, and further batches follow.
	// An operation that must not succeed after a deadline should therefore compare the deadline with Batch.TimeUS,
	// rather than rely on the timer having fired.
	MaxTimersPerBatch = 256
)

var (
	// ErrNoTimers means that the cluster's rules are too old for timers, or that a test's state does not support them.
	ErrNoTimers = errors.New("timers need rules_version 2 or later")
	// ErrTimerKey means that the key of a timer is longer than MaxTimerKey.
	ErrTimerKey = errors.New("the key of a timer must not be longer than 256 bytes")
)

// Scheduler is implemented by states that hold timers. Applications call the functions of the same names.
type Scheduler interface {
	SetTimer(key []byte, atUS int64) error
	CancelTimer(key []byte)
	TimerAt(key []byte) (atUS int64, ok bool)
}

// SetTimer sets the [Timer] with the given key to fire at the agreed time atUS, replacing any timer with that key.
// If the time has already passed, the timer is due in the next batch. Only Apply may set timers. When you renew a
// timer, never set it earlier than Batch.TimeUS, or it overtakes those that are waiting.
//
// If SetTimer returns an error, it has changed nothing. The error is [ErrFull], [ErrTimerKey] or [ErrNoTimers], and it
// is the same on every replica. The texts of these errors never change, so they may be used in results.
func SetTimer(st State, key []byte, atUS int64) error {
	if s, ok := find[Scheduler](st); ok {
		return s.SetTimer(key, atUS)
	}
	return ErrNoTimers
}

// CancelTimer removes the timer with the given key, if there is one. It has no effect on the timers in Batch.Timers,
// which have already fired. Only Apply may cancel timers.
func CancelTimer(st State, key []byte) {
	if s, ok := find[Scheduler](st); ok {
		s.CancelTimer(key)
	}
}

// TimerAt returns the time at which the timer with the given key is due, and reports whether there is such a timer.
func TimerAt(st View, key []byte) (atUS int64, ok bool) {
	// kv asks this for every put, and the runtime caches the result of this type assertion, but not of the generic one.
	if s, direct := st.(Scheduler); direct {
		return s.TimerAt(key)
	}

	if s, found := find[Scheduler](st); found {
		return s.TimerAt(key)
	}
	return 0, false
}
