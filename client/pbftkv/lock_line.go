package pbftkv

import (
	"context"
	"reflect"
	"runtime"
	"sync"
	"time"
	"weak"

	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	// longestRun is how long a client may keep taking one lock before it makes way for other clients.
	longestRun = 5 * time.Second
	// makeWayFor is how long it then leaves the lock free. Every other client's waiter reads within that time.
	makeWayFor = time.Second
	// lately is how long an answer that shows a holder counts as the reason why a wait has failed.
	lately = 3 * time.Second
)

// A line is what the calls of one client that want or hold one lock have in common.
type line struct {
	// front admits one waiter at a time, in order. The reads of many would delay the holder's own writes.
	front chan struct{}
	// freed wakes that waiter when the client has released the lock.
	freed chan struct{}

	mu       sync.Mutex
	seen     time.Time // seen is when an answer last showed a holder.
	label    string    // label is that of the holder's token, if the answer has shown one.
	began    time.Time // began is when the client took the lock after it had left it alone for a while.
	released time.Time
}

type lineID struct {
	owner any
	key   string
}

// lines maps a lineID to a weak.Pointer[line]. It is not part of a Store, because programs call New for single calls.
var lines sync.Map

// line returns the line for a key, which lasts as long as anything refers to it.
func (s *Store) line(key string) *line {
	id := lineID{owner: s.client, key: key}
	if !reflect.ValueOf(s.client).Comparable() {
		id.owner = s
	}

	fresh := &line{front: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
	pointer := weak.Make(fresh)
	for {
		stored, loaded := lines.LoadOrStore(id, pointer)
		if !loaded {
			runtime.AddCleanup(fresh, func(id lineID) { lines.CompareAndDelete(id, pointer) }, id)
			return fresh
		}

		other, _ := stored.(weak.Pointer[line])
		if l := other.Value(); l != nil {
			return l
		}
		lines.CompareAndDelete(id, stored)
	}
}

func (l *line) noteHolder(label string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = time.Now()
	l.label = label
}

func (l *line) holderLabel() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.label
}

func (l *line) heldLately() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.seen) < lately
}

func (l *line) noteTaken(label string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = time.Now()
	l.label = label
	if l.seen.Sub(l.released) >= makeWayFor {
		l.began = l.seen
	}
}

// release runs a function that frees the lock, and then wakes the first waiter.
func (l *line) release(free func() error) error {
	l.noteRelease() // A waiter may find the lock free before the answer arrives.
	err := free()
	l.noteRelease()

	select {
	case l.freed <- struct{}{}:
	default:
	}
	time.AfterFunc(makeWayFor, func() { runtime.KeepAlive(l) }) // The client's next call may continue the run.
	return err
}

func (l *line) noteRelease() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.released = time.Now()
}

// makeWay leaves the lock free for a while if the client has had it for long. Other clients' waiters write nothing, so
// it cannot know whether there are any. It uses at most half of the time that ctx has left.
func (l *line) makeWay(ctx context.Context) {
	l.mu.Lock()
	rest := makeWayFor - time.Since(l.released)
	due := rest > 0 && l.released.Sub(l.began) >= longestRun
	l.mu.Unlock()
	if !due {
		return
	}

	if deadline, ok := ctx.Deadline(); ok {
		rest = min(rest, time.Until(deadline)/2)
	}
	if wait.Sleep(ctx, rest) {
		l.mu.Lock()
		l.began = time.Now()
		l.mu.Unlock()
	}
}

// pause waits for some time, or until the client releases the lock. It reports false if ctx has ended.
func (l *line) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-l.freed:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
